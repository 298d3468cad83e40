package topics

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/base/membudget"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/replication/replica"
	"github.com/quirelog/quire/internal/state/producers"
)

// Range is this broker's handle for a range that accepts appends. The embedded state machine tracks who the
// leader is and makes the leader's decisions, and Range executes them. See the package comment for the locking
// protocol.
type Range struct {
	*leader.Leader
	b        *Manager
	t        *Topic
	id       ident.RangeID
	keyRange keyspace.KeyRange

	// localReplica is this store's replica of the range, attached on first use. Its mutex is the range lock,
	// which protects the embedded state machine and the fields below that have no synchronization of their own.
	localReplica atomic.Pointer[replica.Driver]

	lastPlacementRoll time.Time // when a segment was last rolled to get a better replica set
	compaction        compaction
	purging           bool // a goroutine is removing dead keys from the index
	// stateChanged is closed at the next change of leadership state. It is nil if no goroutine is waiting.
	stateChanged chan struct{}

	// idleState is non-nil while periodic maintenance may skip the range. pendingIdle is the value that
	// idleState gets when the range lock is next released. Only markIdle sets pendingIdle, so any other use of
	// the lock makes the range non-idle again.
	idleState   atomic.Pointer[idleState]
	pendingIdle *idleState

	// highWatermark is the known committed end of the range. watchingLeader is set while a goroutine long-polls
	// the remote leader to advance it.
	highWatermark  highWatermark
	watchingLeader atomic.Bool
	// serving is set while this process leads the range, for use without the range lock.
	serving atomic.Bool
	// abdicated is the catalog's epoch at the time when another node last took over at this one's request.
	abdicated atomic.Uint64
	// load is the most recently measured load.
	load          atomic.Pointer[Load]
	followerIndex followerIndex
	// keyMemory is the estimated size of the leader's key index at the last commit or maintenance.
	keyMemory int64
	// keyAccount is charged with keyMemory and the size of the follower index.
	keyAccount *membudget.KeyAccount
	// chargedProducers is the deduplication state whose memory is charged to the broker's budget, or nil.
	chargedProducers *producers.State
	// keyQueues holds the range's queues of pending key operations. Package kv owns them, and this package only
	// stores the value.
	keyQueues     any
	keyQueuesOnce sync.Once
}

func newRange(t *Topic, info *catalog.Topic, cr *catalog.Range) *Range {
	r := &Range{b: t.b, t: t, id: cr.ID, keyRange: cr.KeyRange}
	r.keyAccount = t.openKeyAccount(info.ReadByKey())
	r.followerIndex.account = r.keyAccount
	r.Leader = leader.New(leader.Config{
		Range: cr.ID, KeyRange: cr.KeyRange, Self: t.b.owner, SingleNode: t.b.cluster == nil, Env: leaderEnv{r},
		Maps: t.b.maps, Values: topicValues{t}, Disk: rangeDisk{r}, Gate: rangeGate{r},
		QueueBudget: t.b.queueBudget, SnapshotBytes: t.b.cfg.SnapshotBytes,
	})
	return r
}

// ID returns the range's ID.
func (r *Range) ID() ident.RangeID { return r.id }

// Topic returns the topic that the range belongs to.
func (r *Range) Topic() *Topic { return r.t }

// LocalReplica returns this store's replica of the range, or nil if the range has never been locked.
func (r *Range) LocalReplica() *replica.Driver { return r.localReplica.Load() }

// lock acquires the range lock and returns the local replica, through which the caller unlocks. The first call
// attaches the leader state machine to the replica.
func (r *Range) lock() *replica.Driver {
	p := r.localReplica.Load()
	if p != nil {
		p.Lock()
		return p
	}
	p = r.b.replicas.Range(r.id)
	p.Lock()
	if r.localReplica.Load() == nil {
		p.SetPrimary(r)
		r.Attach(p)
		r.localReplica.Store(p)
	}
	return p
}

// catalogRange returns the range's entry in the topic's current catalog snapshot. It never returns nil.
func (r *Range) catalogRange() *catalog.Range {
	cr, ok := r.t.Info().Range(r.id)
	if !ok {
		// The range was sealed and has since been removed from the catalog.
		return &catalog.Range{ID: r.id, KeyRange: r.keyRange}
	}
	return cr
}

// leaderEnv implements leader.Env, the interface through which the leader state machine observes the broker.
type leaderEnv struct{ r *Range }

// Topic returns the topic's current catalog snapshot.
func (s leaderEnv) Topic() *catalog.Topic { return s.r.t.Info() }

// Present reads the range directly from the local catalog, which may be newer than the topic's snapshot.
func (s leaderEnv) Present() *catalog.Range { return s.r.b.catalogRange(s.r.t.id, s.r.id) }

// Now returns the wall-clock time.
func (s leaderEnv) Now() ident.Timestamp { return s.r.b.clock.Timestamp() }

// Elapsed returns the monotonic time.
func (s leaderEnv) Elapsed() quorum.Instant { return s.r.b.replicas.Now() }

// Alive reports whether a store's node may lead the range.
func (s leaderEnv) Alive(id ident.StoreID) bool { return s.r.b.members.MayLead(s.r.catalogRange(), id) }

// Room returns an error if the local disk's write queue is full and the range has no other live replica that could
// lead it.
func (s leaderEnv) Room(bytes int) error {
	if err := s.r.b.store.CheckQueueSpace(bytes); err != nil && !s.r.HasLiveReplica() {
		return err
	}
	return nil
}

// Outdated reports whether a local segment's fsync policy differs from the topic's current setting.
func (s leaderEnv) Outdated(id ident.SegmentID) bool {
	seg, ok := s.r.b.store.Segment(id)
	return ok && seg.Info().Durability != durabilityOf(s.r.t.Info().Settings)
}

// Level returns the cluster's feature level.
func (s leaderEnv) Level() feature.Level { return s.r.b.Level() }

// Refusal returns the reason why the local replica last rejected a write.
func (s leaderEnv) Refusal() error { return s.r.localReplica.Load().LastRejection() }

// Failure returns the error that stopped the local replica or the segment store. If neither has failed, it
// returns the error for a closed broker.
func (s leaderEnv) Failure() error {
	return cmp.Or(s.r.localReplica.Load().Failure(), s.r.b.store.Err(), error(errClosed))
}

// Limit records in the metrics that the named resource limit was reached.
func (s leaderEnv) Limit(name string) { s.r.b.metrics.Limit(name) }

// Fault logs an unexpected error of the range.
func (s leaderEnv) Fault(what string, err error) {
	s.r.b.log.Error(what, "topic", s.r.t.name, "range", s.r.id, "err", err)
}

// Release is called by the local replica, with the range lock held, just before it unlocks. It updates the idle
// state, starts the work that the leader state machine requested, and advances the high watermark. The returned
// function, if not nil, must be called after unlocking: it runs the callbacks of completed appends and wakes
// readers.
func (r *Range) Release() func() {
	if r.pendingIdle != nil || r.idleState.Load() != nil {
		r.idleState.Store(r.pendingIdle)
		r.pendingIdle = nil
	}
	if r.idleState.Load() == nil {
		r.b.needsMaintenance.add(r.t)
	}
	if w, some := r.Work(); some {
		r.dispatchWork(&w)
	}
	r.chargeProducers()
	answers := r.Completions()
	news := r.highWatermark.updateFromLeader(r.localReplica.Load())
	if news {
		r.b.written.add(r.t)
		r.measureKeys()
	}
	state := r.localReplica.Load().State()
	if serving := state == quorum.Serving || state == quorum.Frozen; serving != r.serving.Load() {
		r.serving.Store(serving)
		news = news || !serving // waiting readers must start to watch the next leader
	}
	if len(answers) == 0 && !news {
		return nil
	}
	r.t.noteWrite()
	return func() {
		now := r.b.replicas.Now()
		for i := range answers {
			r.b.completeAppend(&answers[i], now, r.t)
		}
		leader.RecycleCompletions(answers)
		if news {
			r.t.log.Notifier.Notify()
		}
	}
}

// dispatchWork starts the work that the leader state machine requested. Anything that can block runs in another
// goroutine. The caller must hold the range lock.
func (r *Range) dispatchWork(w *leader.Work) {
	if w.StateChanged && r.stateChanged != nil {
		close(r.stateChanged)
		r.stateChanged = nil
	}
	if w.Recover != 0 {
		r.recover(w.Recover)
	}
	if w.ProbeControlPlane && !r.b.Spawn(r.probeControlPlane) {
		r.OnControlPlaneProbe(false)
	}
	if w.Refresh {
		r.b.refreshLater(r.t)
	}
	if w.Retry {
		r.b.retrying.add(r)
	}
	if w.Yield {
		r.b.abdicate(r)
	}
	for i := range w.Forward {
		r.forward(w.Forward[i].To, w.Forward[i].Append)
	}
	for _, a := range w.Load {
		r.b.continueAppend(&a, func() { r.loadValues(a) })
	}
	for _, a := range w.Dropped {
		r.b.continueAppend(&a, func() { r.retryAppend(a) })
	}
}

// continueAppend runs f in a goroutine, or rejects the append if the broker is closed. The caller may hold the
// range lock, so even the rejection needs a goroutine: its callback may submit another append.
func (b *Manager) continueAppend(a *leader.Append, f func()) {
	b.SpawnOr(f, func() { go b.RejectAppend(a, errClosed) })
}

// probeControlPlane checks whether the control plane is reachable and passes the result to the leader state
// machine.
func (r *Range) probeControlPlane() {
	err := r.t.barrier(r.b.ctx)
	part := r.lock()
	defer part.FlushAndUnlock()
	r.OnControlPlaneProbe(err == nil)
}

// Confirmed is called by the local replica with the result of a quorum check for a read.
func (r *Range) Confirmed(read quorum.Read) { r.highWatermark.completeRead(read) }

// completeAppend updates the produce metrics and calls the append's callback. It does nothing if the append has
// already been completed.
//
// Pass the topic only if this broker wrote the append as the leader, and nil otherwise. That keeps a forwarded
// append from being counted in the topic's traffic on both brokers.
func (b *Manager) completeAppend(a *leader.Completion, now quorum.Instant, led *Topic) {
	m := b.metrics
	a.Err = b.ExplainNoLeader(a.Err)
	res, err, due := a.Finish()
	switch {
	case !due:
		return
	case a.Internal && a.Records == 0, a.Fences:
	case err != nil:
		m.ProduceFailed(err)
	case res.Duplicate:
		m.ProduceRepeated.Inc()
	default:
		m.Produce.Observe(time.Duration(now - a.Began).Seconds())
		records := a.Appended(&res)
		m.ProduceRecords.Add(float64(records))
		m.ProduceBytes.Add(float64(a.AppendedBytes()))
		if led != nil {
			m.Traffic.Appended(led.id, led.name, records, a.AppendedBytes())
		}
	}
	a.Done(res, err)
}

// RejectAppend completes an append that was never written, with the given error.
func (b *Manager) RejectAppend(a *leader.Append, err error) {
	refused := leader.Reject(a, err)
	b.completeAppend(&refused, b.replicas.Now(), nil)
}

// TransferLeadership hands the range to another process, and blocks until this process is no longer the leader.
func (r *Range) TransferLeadership(ctx context.Context, to catalog.Owner) error {
	for {
		part := r.lock()
		if s := part.State(); s != quorum.Serving && s != quorum.Frozen {
			part.FlushAndUnlock()
			return nil
		}
		r.Leader.TransferLeadership(to) // ignored while leadership is already changing, so the loop repeats it
		moved := r.watchState()
		part.FlushAndUnlock()
		if err := r.WaitForChange(ctx, moved); err != nil {
			return err
		}
	}
}

// end fails all outstanding and future appends, after the topic was deleted, the store failed or the broker was
// closed.
func (r *Range) end(err error) {
	part := r.lock()
	defer part.FlushAndUnlock()
	r.End(err)
	r.keyAccount.Close()
}

// close rejects queued and future appends. Appends that are already in the log complete when the store is
// closed.
func (r *Range) close(err error) {
	part := r.lock()
	defer part.FlushAndUnlock()
	r.Close(err)
}
