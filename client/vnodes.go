package client

import (
	"context"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// Vnode describes one shard of a cluster's catalog. It is intended for operators.
type Vnode struct {
	Number int
	// Parts is the size of this catalog shard as a denominator: if Parts is 4, the shard owns a quarter of all
	// possible topic names.
	Parts          int
	Topics, Ranges int
	// Led indicates that a majority of this catalog shard's Raft voters is reachable, so its topics can be
	// created and changed. Splitting indicates that a split of the shard is pending and will complete
	// automatically.
	Led, Splitting bool
	// Leader and Voters are node names. They are empty for a standalone broker.
	Leader string
	Voters []string
}

func vnodeOf(m *quirev1.Vnode) Vnode {
	return Vnode{
		Number: int(m.Number), Parts: int(m.Parts), Topics: int(m.Topics), Ranges: int(m.Ranges),
		Led: m.Led, Splitting: m.Splitting, Leader: m.Leader, Voters: m.Voters,
	}
}

// GrowVnodes splits the largest vnodes (shards of the catalog) until the cluster has the given number of them.
// Vnodes with many topics are also split automatically.
func (a *Admin) GrowVnodes(ctx context.Context, to int) error {
	return a.plan(ctx, &quirev1.PlanRequest{Plan: quirev1.PlanRequest_PLAN_GROW_VNODES, Number: int64(to)}, "adding vnodes")
}

// SplitVnode moves half of the topics of a vnode (a shard of the catalog) to a new vnode.
func (a *Admin) SplitVnode(ctx context.Context, number int) error {
	return a.c.request(ctx, &quirev1.PlanRequest{Plan: quirev1.PlanRequest_PLAN_SPLIT_VNODE, Number: int64(number)}, &quirev1.PlanResponse{},
		"splitting a vnode")
}
