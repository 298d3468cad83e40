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
