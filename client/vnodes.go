package client

import (
	"context"

	"github.com/quirelog/quire/internal/wire"
	"github.com/quirelog/quire/internal/wire/quirev1"
)

// Vnode is one shard of a cluster's catalog, in an operator's view.
type Vnode struct {
	Number int
	// Parts says how much of all names of topics it has: one of so many equal parts.
	Parts          int
	Topics, Ranges int
	// Led: a majority of its voters answers, so that its topics can be created and changed.
	// Splitting: it is to be split, which goes on by itself.
	Led, Splitting bool
	// Leader and Voters are names of nodes. A broker that is alone has none.
	Leader string
	Voters []string
}

func vnodeOf(m *quirev1.Vnode) Vnode {
	return Vnode{
		Number: int(m.Number), Parts: int(m.Parts), Topics: int(m.Topics), Ranges: int(m.Ranges),
		Led: m.Led, Splitting: m.Splitting, Leader: m.Leader, Voters: m.Voters,
	}
}

// GrowVnodes splits the largest vnodes until there are so many. Those with many topics are split without it.
func (c *Client) GrowVnodes(ctx context.Context, to int) error {
	return c.plan(ctx, &quirev1.PlanRequest{Plan: quirev1.PlanRequest_PLAN_GROW_VNODES, Number: int64(to)}, "adding vnodes")
}

// SplitVnode has a new vnode take half of the topics of one.
func (c *Client) SplitVnode(ctx context.Context, number int) error {
	_, err := c.do(ctx, call{
		typ: wire.TypePlanRequest, req: &quirev1.PlanRequest{Plan: quirev1.PlanRequest_PLAN_SPLIT_VNODE, Number: int64(number)},
		want: wire.TypePlanResponse, resp: &quirev1.PlanResponse{}, level: 2, doing: "splitting a vnode",
	})
	return err
}
