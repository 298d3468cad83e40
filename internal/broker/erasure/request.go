package erasure

import (
	"cmp"
	"context"
	"encoding/binary"
	"slices"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/base/timeofday"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

const (
	// MaxWait limits how long a request works before it responds with its progress, and defaultWait is the default.
	MaxWait, defaultWait = 10 * time.Minute, 20 * time.Second
	// copyDelay is the time that queues and transactions get, before the sweep, to finish the writes to state stores that
	// were in flight at the deletion. The sweeps for the deadline find any that take longer.
	copyDelay = time.Second
	// stepTimeout limits one call of a node.
	stepTimeout = 15 * time.Second
	// stepPollInterval is the shortest pause between two calls for the same step.
	stepPollInterval = 100 * time.Millisecond
)

// The values of quirev1.NodeErasure.State.
const (
	StateDone    = "done"
	StateWorking = "working"
	StateDown    = "down"
)

const (
	downDetail = "its disk may still hold deleted data: start the node and erase again, or remove it from the cluster and destroy its disk"
	bucketNote = "the bucket keeps the objects and recovery manifests that hold deleted data for about a day longer"
)

// Erase removes the data that was deleted before the request from the disks of all running nodes. If that takes longer than
// the request's wait, it returns the progress, and the caller continues by passing the response's time. That time is the only
// state of an erasure, so any node can continue it.
func (e *Eraser) Erase(ctx context.Context, q *quirev1.EraseRequest) (*quirev1.EraseResponse, error) {
	wait, cutoff := cmp.Or(time.Duration(q.WaitMs)*time.Millisecond, defaultWait), ident.Timestamp(q.BeforeUs)
	if wait > MaxWait {
		return nil, status.New(status.InvalidArgument, "the wait must be at most %v, got %v", MaxWait, wait)
	}
	if now := e.cfg.Clock.Timestamp(); cutoff < 0 || cutoff > now && !timeofday.Agree(cutoff, now) {
		return nil, status.New(status.InvalidArgument, "an erasure can be continued only with the time from an earlier response, got %s",
			cutoff.Time().UTC().Format(time.RFC3339Nano))
	}
	if err := e.cfg.Control.Barrier(ctx); err != nil {
		return nil, err
	}
	r := &request{Eraser: e, cutoff: cutoff, until: time.Now().Add(wait), finished: map[ident.RangeID]bool{}}
	complete := r.run(ctx)
	if ctx.Err() != nil {
		return nil, topics.WaitError(ctx)
	}
	return r.response(complete), nil
}

// request is one call of Erase, or the same steps for some erasures of keys.
type request struct {
	*Eraser
	// forKeys leaves the users' caches and streams alone.
	forKeys bool
	// cutoff is zero until the sweep is complete.
	cutoff ident.Timestamp
	until  time.Time
	// replies holds the latest reply of each node.
	replies  []reply
	finished map[ident.RangeID]bool
	retained []*quirev1.RetainedData
}

// reply is a node's result for a step.
type reply struct {
	member
	res     *quirev1.EraseStepResponse
	payload []byte
	err     error
}

func (x *reply) down() bool { return x.err != nil && !x.Running }

// pending returns what remains to be done on a running node, or "".
func (x *reply) pending() string {
	if x.err != nil {
		return x.err.Error()
	}
	return x.res.Pending
}

// run takes the steps, and reports whether all running nodes have finished them.
func (r *request) run(ctx context.Context) bool {
	if r.cutoff == 0 {
		tasks.Pause(ctx, copyDelay)
		// The sweep deletes keys, so the cutoff must follow it on the clock of every node that may lead a state store.
		if !r.poll(ctx, quirev1.EraseStepRequest_STEP_SWEEP, r.swept) || !r.poll(ctx, quirev1.EraseStepRequest_STEP_UNSPECIFIED, r.allFinished) {
			return false
		}
		for _, x := range r.replies {
			if x.err == nil {
				r.cutoff = max(r.cutoff, ident.Timestamp(x.res.NowUs))
			}
		}
	}
	return r.poll(ctx, quirev1.EraseStepRequest_STEP_COMPACT, r.compacted) && r.poll(ctx, quirev1.EraseStepRequest_STEP_WIPE, r.allFinished)
}

// poll requests a step from all nodes until it is complete, or the request's time is over.
func (r *request) poll(ctx context.Context, step quirev1.EraseStepRequest_Step, complete func() bool) bool {
	for ctx.Err() == nil {
		began := time.Now()
		r.callAll(ctx, &quirev1.EraseStepRequest{Step: step, BeforeUs: int64(r.cutoff), ForKeys: r.forKeys})
		if complete() {
			return true
		}
		if !time.Now().Before(r.until) {
			break
		}
		tasks.Pause(ctx, min(max(stepPollInterval, time.Since(began)), workPollInterval)) // many caches make a call expensive
	}
	return false
}

var errDown = status.New(status.Unavailable, "the node is down")

func (r *request) callAll(ctx context.Context, q *quirev1.EraseStepRequest) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	members := r.members()
	r.replies = make([]reply, len(members))
	var calls sync.WaitGroup
	for i, m := range members {
		x := &r.replies[i]
		if *x = (reply{member: m, err: errDown}); m.Running {
			calls.Go(func() { x.res, x.payload, x.err = r.stepOn(ctx, m.Store, q) })
		}
	}
	calls.Wait()
	for _, x := range r.replies {
		if x.err != nil {
			continue
		}
		for _, d := range x.res.Retained {
			if d.Topic == "" && x.Name != "" {
				d.Reason = "on node " + x.Name + ", " + d.Reason
			}
			r.retain(d)
		}
	}
}

func (r *request) retain(d *quirev1.RetainedData) {
	known := func(o *quirev1.RetainedData) bool { return o.Topic == d.Topic && o.Reason == d.Reason }
	if len(r.retained) < maxRetained*len(r.replies) && !slices.ContainsFunc(r.retained, known) {
		r.retained = append(r.retained, d)
	}
}

func (r *request) swept() bool {
	return slices.ContainsFunc(r.replies, func(x reply) bool { return x.err == nil && len(x.payload) > 0 })
}

func (r *request) allFinished() bool {
	return !slices.ContainsFunc(r.replies, func(x reply) bool { return !x.down() && x.pending() != "" })
}

// compacted reports whether every range has been finished by some node. It does not suffice that no node has work left, because
// a range can move to a node that has already replied. A range whose replicas are all down is left to their nodes.
func (r *request) compacted() bool {
	running := map[ident.StoreID]bool{}
	for _, x := range r.replies {
		running[x.Store] = x.Running
		for rest := x.payload; x.err == nil && len(rest) > 0; {
			id, n := binary.Uvarint(rest)
			if n <= 0 {
				break
			}
			r.finished[ident.RangeID(id)], rest = true, rest[n:]
		}
	}
	var leaderless []string
	for _, t := range r.topics.list(r.cfg.Control, r.forKeys) {
		for _, cr := range unitsOf(t) {
			if r.finished[cr.ID] {
				continue
			}
			if leader, _ := r.leaderOf(cr); running[leader] {
				return false
			}
			leaderless = append(leaderless, t.Name.Short())
		}
	}
	for _, name := range leaderless {
		r.retain(&quirev1.RetainedData{Topic: name, Reason: "the nodes that could lead the topic are down: start them and erase again"})
	}
	return true
}

func (r *request) response(complete bool) *quirev1.EraseResponse {
	for _, t := range r.cfg.Control.Topics() {
		if reason := keptByLog(t); reason != "" {
			r.retain(&quirev1.RetainedData{Topic: t.Name.Short(), Reason: reason})
		}
	}
	res := &quirev1.EraseResponse{BeforeUs: int64(r.cutoff), Retained: r.retained}
	for _, x := range r.replies {
		n := &quirev1.NodeErasure{Node: x.Name, State: StateWorking, Detail: cmp.Or(x.pending(), "waiting for other nodes")}
		if x.down() {
			n.State, n.Detail = StateDown, downDetail
		} else if complete {
			n.State, n.Detail = StateDone, ""
		}
		res.Nodes = append(res.Nodes, n)
	}
	slices.SortFunc(res.Nodes, func(a, b *quirev1.NodeErasure) int { return cmp.Compare(a.Node, b.Node) })
	slices.SortStableFunc(res.Retained, func(a, b *quirev1.RetainedData) int { return cmp.Compare(a.Topic, b.Topic) })
	if r.cfg.Tier != nil {
		res.Retained = append(res.Retained, &quirev1.RetainedData{Reason: bucketNote})
	}
	return res
}
