package topics

import (
	"sync/atomic"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/replication/replica"
)

// Range is this broker's handle for a range that accepts appends. The leader state machine tracks who the
// leader is and makes the leader's decisions, and Range executes them. See the package comment for the locking
// protocol.
type Range struct {
	// leader is protected by the range lock.
	leader   *leader.Leader
	b        *Manager
	t        *Topic
	id       ident.RangeID
	keyRange keyspace.KeyRange

	// localReplica is this store's replica of the range, attached on first use. Its mutex is the range lock,
	// which protects the leader state machine and the fields below that have no synchronization of their own.
	localReplica atomic.Pointer[replica.Driver]

	// stateChanged is closed at the next change of leadership state. It is nil if no goroutine is waiting.
	stateChanged chan struct{}

	// serving is set while this process leads the range, for use without the range lock.
	serving atomic.Bool
	// abdicated is the catalog's epoch at the time when another node last took over at this one's request.
	abdicated atomic.Uint64
	// load is the most recently measured load.
	load atomic.Pointer[Load]
	// requests counts the appends and key operations that this process has served as the leader.
	requests atomic.Uint64
	// retired is set once the range has been split, merged or deleted.
	retired atomic.Bool

	// Each of these parts has one job, and documents how its state is protected.
	highWatermark highWatermark
	watcher       leaderWatcher
	followerIndex followerIndex
	memory        rangeMemory
	maintenance   rangeMaintenance
	placement     rangePlacement
	compaction    rangeCompaction
	erasure       rangeErasure
	view          rangeView
	resolver      rangeResolver
}

func newRange(t *Topic, info *catalog.Topic, cr *catalog.Range) *Range {
	r := &Range{b: t.b, t: t, id: cr.ID, keyRange: cr.KeyRange}
	r.highWatermark.r, r.watcher.r, r.followerIndex.r, r.memory.r = r, r, r, r
	r.maintenance.r, r.placement.r, r.compaction.r, r.erasure.r = r, r, r, r
	r.view.r, r.resolver.r = r, r
	r.memory.keyAccount = t.openKeyAccount(info.ReadByKey())
	r.followerIndex.account = r.memory.keyAccount
	r.leader = leader.New(leader.Config{
		Range: cr.ID, KeyRange: cr.KeyRange, Self: t.b.owner, SingleNode: t.b.cluster == nil, Env: leaderEnv{r},
		Maps: t.b.maps, Values: topicValues{t}, Disk: rangeDisk{r}, Gate: rangeGate{r},
		QueueBudget: t.b.queueBudget, SnapshotBytes: t.b.cfg.SnapshotBytes,
	})
	return r
}

// ID returns the range's ID.
func (r *Range) ID() ident.RangeID { return r.id }

// Retired reports whether the range was split or merged, or its topic was deleted.
func (r *Range) Retired() bool { return r.retired.Load() || r.t.Gone() }

// retire releases what only an active range needs.
func (r *Range) retire() {
	r.memory.keyAccount.Close()
	r.retired.Store(true)
	if notify := r.b.cfg.RangeRetired; notify != nil {
		notify(r)
	}
}

// Topic returns the topic that the range belongs to.
func (r *Range) Topic() *Topic { return r.t }

// Leader returns the range's state machine. The caller must hold the range lock while it uses it; see LockForRead.
func (r *Range) Leader() *leader.Leader { return r.leader }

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
		p.SetPrimary(primary{r.leader, r})
		r.leader.Attach(p)
		r.localReplica.Store(p)
	}
	return p
}

// Catalog returns the range's entry in the topic's current catalog snapshot. It never returns nil.
func (r *Range) Catalog() *catalog.Range {
	cr, ok := r.t.Info().Range(r.id)
	if !ok {
		// The range was sealed and has since been removed from the catalog.
		return &catalog.Range{ID: r.id, KeyRange: r.keyRange}
	}
	return cr
}

// end fails all outstanding and future appends, after the topic was deleted, the store failed or the broker was
// closed.
func (r *Range) end(err error) {
	part := r.lock()
	defer part.FlushAndUnlock()
	r.leader.End(err)
	r.retire()
}

// close rejects queued and future appends. Appends that are already in the log complete when the store is
// closed.
func (r *Range) close(err error) {
	part := r.lock()
	defer part.FlushAndUnlock()
	r.leader.Close(err)
}
