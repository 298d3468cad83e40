package httpfront

import (
	"math"
	"strconv"

	"github.com/quirelog/quire/internal/format/jsonl"
	"github.com/quirelog/quire/internal/format/view"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

func (q *request) describeCluster() error {
	s, err := q.session.Admin().ClusterStatus(q.Context())
	if err != nil {
		return err
	}
	out := view.ClusterOf(api.ClusterMessage(&s))
	out.Node, out.Time = s.Node, jsonl.Time(s.Time)
	out.Busiest = make([]view.TopicLoad, len(s.Busiest))
	for i, l := range s.Busiest {
		out.Busiest[i] = view.TopicLoad(l)
	}
	q.w.Header().Set("Cache-Control", "no-store")
	return q.writeJSON(out)
}

func (q *request) rebalance() error {
	stop, err := q.flag("stop")
	if err != nil {
		return err
	}
	return q.run(&quirev1.PlanRequest{Plan: quirev1.PlanRequest_PLAN_REBALANCE, Cancel: stop})
}

func (q *request) growVnodes() error {
	to, err := q.number("to", 0, math.MaxInt32)
	if err != nil {
		return err
	}
	return q.run(&quirev1.PlanRequest{Plan: quirev1.PlanRequest_PLAN_GROW_VNODES, Number: int64(to)})
}

func (q *request) splitVnode() error {
	number, err := strconv.Atoi(q.pathValue("vnode"))
	if err != nil {
		return status.New(status.InvalidArgument, "invalid vnode number %q: GET /v1/cluster lists the vnodes", q.pathValue("vnode"))
	}
	return q.run(&quirev1.PlanRequest{Plan: quirev1.PlanRequest_PLAN_SPLIT_VNODE, Number: int64(number)})
}
