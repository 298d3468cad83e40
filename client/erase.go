package client

import (
	"context"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// The values of [NodeErasure.State].
const (
	// ErasureDone means that the node's disk holds none of the deleted data, except for [Erasure.Retained].
	ErasureDone = "done"
	// ErasureWorking means that the node has not finished, or waits for another one.
	ErasureWorking = "working"
	// ErasureDown means that the node is not running, so its disk may hold deleted data.
	ErasureDown = "down"
)

// Erasure is the result or the progress of [Admin.Erase].
type Erasure struct {
	// Before is the time up to which deletions are covered. It is zero at the very start.
	Before time.Time
	Nodes  []NodeErasure
	// Retained lists deleted data that stays, for example because a topic's settings keep it for readers.
	Retained []RetainedData
}

// NodeErasure is the state of an erasure on one node.
type NodeErasure struct {
	// Node is empty for a single-node broker.
	Node string
	// State is [ErasureDone], [ErasureWorking] or [ErasureDown].
	State string
	// Detail describes the remaining work, or what to do about a node that is down.
	Detail string
}

// RetainedData describes deleted data that an erasure cannot remove.
type RetainedData struct {
	// Topic is empty if the data belongs to no single topic.
	Topic string
	// Reason explains why the data stays, and how to remove it.
	Reason string
}

// Done reports whether every node is done.
func (e Erasure) Done() bool {
	return len(e.Nodes) > 0 && !slices.ContainsFunc(e.Nodes, func(n NodeErasure) bool { return n.State != ErasureDone })
}

// EraseOptions holds the options of [Admin.Erase].
type EraseOptions struct {
	// Progress, if not nil, is called about every 20 seconds while nodes are working.
	Progress func(Erasure)
}

// Erase removes deleted data from the disks of all nodes now, which brokers otherwise do within a day: the records of deleted
// topics, deleted, overwritten and expired values, removed entries of Redis streams, and trimmed records. It copies the live
// data of each cache that has such values. It requires the admin role.
//
// Erase returns once all running nodes are done. A node that is down is not an error, so check [Erasure.Done]. With an error,
// it returns the last known progress.
func (a *Admin) Erase(ctx context.Context, options EraseOptions) (e Erasure, err error) {
	const wait, margin = 20 * time.Second, time.Second
	for before := int64(0); ; {
		req, m := &quirev1.EraseRequest{BeforeUs: before, WaitMs: uint32(wait.Milliseconds())}, &quirev1.EraseResponse{}
		if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) > 2*margin { // get a report before the deadline
			req.WaitMs = uint32(min(wait, time.Until(deadline)-margin).Milliseconds())
		}
		_, err := a.c.doWithRetries(ctx, new(newCall(req, m, "erasing deleted data")))
		if err != nil {
			return e, err
		}
		wire.Received(ctx, m)
		before, e = m.BeforeUs, erasureOf(m)
		if !slices.ContainsFunc(e.Nodes, func(n NodeErasure) bool { return n.State == ErasureWorking }) {
			return e, nil
		}
		if options.Progress != nil {
			options.Progress(e)
		}
	}
}

func erasureOf(m *quirev1.EraseResponse) (e Erasure) {
	if m.BeforeUs != 0 {
		e.Before = time.UnixMicro(m.BeforeUs).UTC()
	}
	for _, n := range m.Nodes {
		e.Nodes = append(e.Nodes, NodeErasure{n.Node, n.State, n.Detail})
	}
	for _, d := range m.Retained {
		e.Retained = append(e.Retained, RetainedData{d.Topic, d.Reason})
	}
	return e
}
