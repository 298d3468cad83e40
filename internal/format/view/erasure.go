package view

import (
	"github.com/quirelog/quire/internal/format/jsonl"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// Erasure is the JSON form of the result or the progress of erasing deleted data.
type Erasure struct {
	// Done is set if every node is done.
	Done bool `json:"done"`
	// Before is the time up to which deletions are covered. It is empty at the very start.
	Before   string         `json:"before,omitempty"`
	Nodes    []NodeErasure  `json:"nodes"`
	Retained []RetainedData `json:"retained,omitempty"`
}

// NodeErasure is the state of an erasure on one node: done, working or down.
type NodeErasure struct {
	Node   string `json:"node,omitempty"`
	State  string `json:"state"`
	Detail string `json:"detail,omitempty"`
}

// RetainedData describes deleted data that an erasure cannot remove.
type RetainedData struct {
	Topic  string `json:"topic,omitempty"`
	Reason string `json:"reason"`
}

// ErasureOf renders the response to an erasure.
func ErasureOf(m *quirev1.EraseResponse) Erasure {
	out := Erasure{Done: len(m.Nodes) > 0, Before: jsonl.Micros(m.BeforeUs)}
	for _, n := range m.Nodes {
		out.Done = out.Done && n.State == "done"
		out.Nodes = append(out.Nodes, NodeErasure{n.Node, n.State, n.Detail})
	}
	for _, d := range m.Retained {
		out.Retained = append(out.Retained, RetainedData{d.Topic, d.Reason})
	}
	return out
}

// KeyErasure is the JSON form of the progress of erasing keys from a log.
type KeyErasure struct {
	Number uint64 `json:"number"`
	Done   bool   `json:"done"`
	// Stage is log, queues, disks, bucket or done.
	Stage      string `json:"stage"`
	Keys       uint32 `json:"keys,omitempty"`
	Requested  string `json:"requested,omitempty"`
	SweptBytes uint64 `json:"swept_bytes,omitempty"`
	TotalBytes uint64 `json:"total_bytes,omitempty"`
	WaitingFor string `json:"waiting_for,omitempty"`
	NodeDown   bool   `json:"node_down,omitempty"`
}

// KeyErasureOf renders the progress of an erasure of keys.
func KeyErasureOf(m *quirev1.KeyErasure) KeyErasure {
	return KeyErasure{m.Number, m.Stage == "done", m.Stage, m.Keys, jsonl.Micros(m.RequestedUs), m.SweptBytes, m.TotalBytes, m.WaitingFor, m.NodeDown}
}

// KeyErasures is the JSON form of a topic's erasures.
type KeyErasures struct {
	Finished   uint64       `json:"finished"`
	Last       uint64       `json:"last"`
	Unfinished []KeyErasure `json:"unfinished"`
	Ticket     string       `json:"ticket,omitempty"`
}

// KeyErasuresOf renders a list of erasures.
func KeyErasuresOf(m *quirev1.KeyErasuresResponse) KeyErasures {
	return KeyErasures{m.Finished, m.Last, jsonl.NonNil(each(m.Erasures, KeyErasureOf)), m.Ticket}
}

// KeyCounts is the JSON form of the numbers of records that some keys have in a part of a log.
type KeyCounts struct {
	Records []uint64 `json:"records"`
	// Done is set at the end of the log. Otherwise Next continues the count.
	Done bool   `json:"done"`
	Next string `json:"next,omitempty"`
}

// KeyCountsOf renders the preview of an erasure of keys.
func KeyCountsOf(m *quirev1.CountKeysResponse) KeyCounts {
	return KeyCounts{m.Records, m.Next == "", m.Next}
}
