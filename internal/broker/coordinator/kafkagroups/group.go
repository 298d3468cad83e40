package kafkagroups

import (
	"context"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/coordinator/session"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/state/kafkagroup"
	"github.com/quirelog/quire/internal/state/ownership"
	"github.com/quirelog/quire/status"
)

// freeBytes is the size up to which a group is exempt from the storage quota, so that a tenant that has used up its quota
// can still run consumers.
const freeBytes = 256 << 10

// group is the in-memory instance of a Kafka group that this broker coordinates.
type group struct {
	session.NoHooks
	svc    *Service
	tenant string
	own    *session.Session
	// charge is guarded by the lock of svc.memory.
	charge charge
	// progressed wakes the joins and syncs that wait for the next phase, and written the responses that wait for a write.
	progressed, written tasks.Notifier

	// mu is the session's lock. It guards the remaining fields.
	mu    *sync.Mutex
	clock coord.SessionClock
	state *kafkagroup.State
	used  time.Time
	// requested, encoded and durable are the latest revisions whose write has been scheduled, has begun and has succeeded.
	requested, encoded, durable uint64
	// size is the size of the last encoded state, and bytes the group's memory at that time.
	size  int
	bytes int64
	// requests counts the requests in flight.
	requests int
	// announced is the progress of which the waiting requests know.
	announced progress
	// deleting is set once the group has been found empty, and must stay so until it is deleted.
	deleting bool
	// resolving is set while the entries of open transactions are being read.
	resolving bool
}

type progress struct {
	phase      kafkagroup.Phase
	generation int32
}

func (g *group) now() kafkagroup.Time {
	return kafkagroup.Time{Elapsed: g.clock.Now(), Cluster: g.svc.b.Now()}
}

func (g *group) Restore(_ context.Context, stored []byte) (_ session.Restored, err error) {
	g.clock = coord.NewSessionClock(g.svc.cfg.MaintenanceEvery)
	if stored == nil {
		g.state = kafkagroup.New(g.now())
	} else {
		g.state, err = g.svc.load(g.own.Key, stored, g.now())
	}
	return session.Restored{}, err
}

// Reconcile fences the members of a restored group. It also lowers the offsets of records that a partial backup lacks, or
// consumers would skip the new records at those offsets, which may have been appended before the group is first used.
func (g *group) Reconcile(ctx context.Context) error {
	g.state.EndSessions(g.now())
	for _, t := range g.state.OffsetTopics() {
		ends, err := g.svc.b.RestoredEnds(ctx, t.ID)
		if err != nil && status.CodeOf(err) != status.TopicNotFound {
			return err
		}
		if g.state.LimitOffsets(t.ID, ends) {
			g.svc.env.Log.Warn("the backup lacks records that a Kafka group had committed", "topic", t.Name, "group", g.own.Name)
		}
	}
	return nil
}

func (g *group) Encode(b []byte) []byte {
	b = g.state.Append(b)
	g.encoded, g.size = g.state.Revision(), len(b)
	g.bytes = int64(sessionBytes + g.state.MemoryBytes() + len(b)) // the session keeps a copy as the base of its deltas
	g.account()
	return b
}

func (g *group) OnClose(error) { g.account() }

// isIdle reports whether the group can be unloaded without a loss. The caller must hold g.mu.
func (g *group) isIdle() bool {
	return g.own.IsOpened() && g.requests == 0 && !g.state.HasTimers() && !g.own.Saving() && !g.own.Draining() && !g.deleting
}

// account charges the group's memory, and reports whether its tenant must unload groups. The caller must hold g.mu.
func (g *group) account() (overfull bool) {
	switch {
	case g.own.Err() != nil:
		return g.svc.memory.set(g, 0, 0, false)
	case g.state.HasTimers():
		return g.svc.memory.set(g, 0, g.bytes, false)
	}
	return g.svc.memory.set(g, g.bytes, 0, g.isIdle())
}

// unloadIfIdle closes the session unless it has become busy. Either way, the group is no longer listed as idle.
func (g *group) unloadIfIdle() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.isIdle() {
		g.own.Close(coord.ErrNotCoordinator)
	}
	g.account()
}

// addRequests changes the number of requests in flight. If the tenant has too much loaded, it then unloads idle groups, so that
// no client can load them faster than they go.
func (g *group) addRequests(n int) {
	for {
		g.mu.Lock()
		g.requests, n = g.requests+n, 0
		overfull := g.account()
		g.mu.Unlock()
		if !overfull || !g.svc.memory.evict(g.tenant) {
			return
		}
	}
}

func (g *group) OnDurable() {
	g.durable = g.encoded
	g.written.Notify()
}

func (g *group) Notify() {
	g.progressed.Notify()
	g.written.Notify()
}

// Maintain applies the timeouts, and unloads the group if it is empty and idle.
func (g *group) Maintain() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.own.Err() != nil || g.own.Draining() || g.deleting {
		return
	}
	g.clock.Tick()
	g.state.Expire(g.now())
	g.startResolving()
	g.publish()
	if g.isIdle() && time.Since(g.used) > coord.IdleTimeout {
		g.own.Close(coord.ErrNotCoordinator)
	}
	g.account()
}

// publish schedules the write of any change, and wakes the requests that wait for a new phase. Waking them for every change
// would make a rebalance quadratic in the number of members. The caller must hold g.mu.
func (g *group) publish() {
	if revision := g.state.Revision(); revision > max(g.requested, g.encoded) {
		g.requested = revision
		_ = g.own.Save() // a failure closes the session
	}
	if now := (progress{g.state.Phase(), g.state.Generation()}); now != g.announced {
		g.announced = now
		g.progressed.Notify()
	}
}

// Serve applies a request, and responds once the state that the response reflects is durable.
func (g *group) Serve(ctx context.Context, request wire.Message) (wire.Message, error) {
	g.addRequests(1)
	defer g.addRequests(-1)
	m, ok := request.(*peerpb.KafkaGroupRequest)
	switch {
	case !ok:
		return nil, coord.ErrUnexpectedRequest
	case m.Op == peerpb.KafkaGroupRequest_OP_DELETE:
		return g.deleteIf(ctx, g.checkDeletable)
	case m.Op == peerpb.KafkaGroupRequest_OP_PRUNE:
		return g.prune(ctx)
	}
	if err := g.checkGrowth(ctx, m); err != nil {
		return nil, err
	}
	res, revision, err := g.poll(ctx, m)
	if err != nil {
		return nil, err
	}
	return res, g.awaitDurable(ctx, revision)
}

// poll applies a request, and repeats it for a limited time while it must wait. It returns the revision of its result.
func (g *group) poll(ctx context.Context, m *peerpb.KafkaGroupRequest) (*peerpb.KafkaGroupResponse, uint64, error) {
	notesConsumer := g.svc.mayNoteConsumer(ctx, m)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.used = time.Now()
	op := operation{svc: g.svc, state: g.state, m: m, arrival: kafkagroup.Arrival(m.Arrival), notesConsumer: notesConsumer}
	for began := time.Now(); ; {
		if err := g.checkServing(); err != nil {
			return nil, 0, err
		}
		res, err := op.apply(g.now())
		g.publish()
		if err != nil || !res.Waiting {
			return res, g.state.Revision(), err
		}
		// The next poll must arrive within the session timeout.
		left := min(coord.MaxLongPoll, g.state.SessionTimeout(m.Member)/3) - time.Since(began)
		if left <= 0 {
			return res, g.state.Revision(), nil
		}
		if delay := g.state.GatherDelay(g.now()); delay > 0 {
			left = min(left, delay)
		}
		if g.own.Draining() {
			return nil, 0, coord.ErrNotCoordinator
		}
		if err := g.wait(ctx, &g.progressed, left); err != nil {
			return nil, 0, err
		}
	}
}

func (g *group) checkServing() error {
	if g.deleting {
		return coord.ErrDeleted
	}
	return g.own.Err()
}

// wait releases g.mu until n is notified or the limit has passed.
func (g *group) wait(ctx context.Context, n *tasks.Notifier, limit time.Duration) error {
	wake := n.Watch()
	g.mu.Unlock()
	defer g.mu.Lock()
	return g.svc.env.Await(ctx, wake, limit)
}

// awaitDurable waits until a published revision is durable. Requests that change nothing share the writes of others.
func (g *group) awaitDurable(ctx context.Context, revision uint64) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	for g.durable < revision {
		if err := g.own.Err(); err != nil {
			return coord.Unavailable(err) // every request may be repeated
		}
		if err := g.wait(ctx, &g.written, coord.Timeout); err != nil {
			return err
		}
	}
	return nil
}

// checkGrowth returns an error if a request would add a member, a producer or offsets, and there is no memory for them, or the group is
// large and the storage quota is used up.
func (g *group) checkGrowth(ctx context.Context, m *peerpb.KafkaGroupRequest) error {
	g.mu.Lock()
	growth, newMember := growthOf(g.state, m)
	staysLoaded, large := newMember || m.Txn != nil || g.state.HasTimers(), g.size >= freeBytes
	g.mu.Unlock()
	switch {
	case growth == 0:
	case staysLoaded && !g.svc.memory.admits(g.tenant, newMember):
		g.svc.cfg.OnLimit(memoryLimit)
		return status.New(status.Overloaded, "the Kafka groups with members have filled their %d KiB of the memory budget", g.svc.memory.limit>>10)
	case large:
		return g.svc.env.Quotas.ReserveStorage(ctx, g.own.Topic, growth, true)
	}
	return nil
}

// prune drops the offsets that have expired or whose topics are gone, and deletes the group if it is unused.
func (g *group) prune(ctx context.Context) (*peerpb.KafkaGroupResponse, error) {
	g.mu.Lock()
	ids := topicIDs(g.state)
	g.mu.Unlock()
	gone, err := g.svc.deletedTopics(ids)
	if err != nil {
		return nil, err
	}
	g.mu.Lock()
	if g.deleting || !g.state.Prune(g.now(), gone) {
		g.mu.Unlock()
		return g.deleteIf(ctx, g.checkUnused)
	}
	done := g.own.SaveLast() // an ordinary write might be a delta, whose base would keep the metadata of a deleted topic
	g.mu.Unlock()
	if err := g.own.AwaitSave(ctx, done); err != nil {
		return nil, err
	}
	return nil, coord.ErrNotCoordinator // the retry loads the group again, and may find it unused
}

// checkDeletable applies the timeouts first, because a client that has waited for the last session's end does not retry.
func (g *group) checkDeletable() error {
	if g.checkServing() == nil && !g.own.Draining() {
		g.state.Expire(g.now())
		g.publish()
	}
	return g.state.CheckDeletable()
}

func (g *group) checkUnused() error {
	if !g.state.IsUnused(g.now()) {
		return kafkagroup.ErrNotEmpty
	}
	return nil
}

// deleteIf deletes the group unless check, which is called with g.mu held, returns a rejection.
func (g *group) deleteIf(ctx context.Context, check func() error) (*peerpb.KafkaGroupResponse, error) {
	g.mu.Lock()
	err := g.checkServing()
	if rejection := check(); err != nil || rejection != nil {
		g.mu.Unlock()
		return rejectionOf(rejection), err
	}
	g.deleting = true
	revision := g.state.Revision()
	g.mu.Unlock()
	if err = g.awaitDurable(ctx, revision); err == nil {
		err = g.Delete(ctx)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.own.Close(coord.ErrDeleted)
	return &peerpb.KafkaGroupResponse{}, err
}

// Delete implements session.Handler. It fails if another broker has taken over, because the group may have members there.
func (g *group) Delete(ctx context.Context) error {
	return g.svc.dir.Delete(ctx, g.own.Key, func(l *ownership.Location) error { return g.own.CheckNoSuccessor(l) })
}
