package topics

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/keyspace"
	"github.com/quirelog/quire/internal/leader"
	"github.com/quirelog/quire/internal/quorum"
	"github.com/quirelog/quire/internal/replica"
	"github.com/quirelog/quire/status"
)

// Range is a range that takes appends, as this broker serves it. What its leader decides, and who
// that is, is decided by leader.Range; this is what carries that out.
type Range struct {
	*leader.Range
	b        *Base
	t        *Topic
	id       ident.RangeID
	keyRange keyspace.KeyRange

	// part is this store's part in the range, once it is needed. Its lock is that of
	// leader.Range and of everything below.
	part atomic.Pointer[replica.Range]

	healed     time.Time // when it was last rolled for a better set of stores
	compaction compaction
	// moved, if somebody waits for it, is closed when the range becomes something else
	// for this process.
	moved chan struct{}

	// idleState says that there is nothing to maintain; settled is what it becomes when the lock is
	// given back.
	idleState atomic.Pointer[idleState]
	settled   *idleState

	// highWatermark is how far the range may be read. following: another broker, which leads it,
	// is asked what is new.
	highWatermark highWatermark
	following     atomic.Bool
	// load is what was measured of it last.
	load   atomic.Pointer[Load]
	shadow shadow
	// keyMemory is about what its index of keys takes, as of when the range was maintained last.
	keyMemory atomic.Int64
}

func newRange(t *Topic, cr *catalog.Range) *Range {
	r := &Range{b: t.b, t: t, id: cr.ID, keyRange: cr.KeyRange}
	r.shadow.all = &t.b.keyMemory
	r.Range = leader.New(leader.Config{
		Range: cr.ID, KeyRange: cr.KeyRange, Self: t.b.owner, Alone: t.b.cluster == nil, World: surroundings{r},
		Maps: t.b.maps, Waiting: t.b.waiting, SnapshotBytes: t.b.cfg.SnapshotBytes,
	})
	return r
}

// ID is the identity of the range, Topic the one that it belongs to.
func (r *Range) ID() ident.RangeID { return r.id }

// Topic is the one that the range belongs to.
func (r *Range) Topic() *Topic { return r.t }

// Part is the part that the store has in the range, nil if it was never needed.
func (r *Range) Part() *replica.Range { return r.part.Load() }

// lock takes the range's lock and gives the part that the store has in it.
func (r *Range) lock() *replica.Range {
	p := r.part.Load()
	if p != nil {
		p.Lock()
		return p
	}
	p = r.b.replicas.Range(r.id)
	p.Lock()
	if r.part.Load() == nil {
		p.Serve(r)
		r.Attach(p)
		r.part.Store(p)
	}
	return p
}

// catalogRange is the range as the topic has it.
func (r *Range) catalogRange() *catalog.Range {
	cr, ok := r.t.Info().Range(r.id)
	if !ok {
		// It has ended and is forgotten already.
		return &catalog.Range{ID: r.id, KeyRange: r.keyRange}
	}
	return cr
}

// surroundings are a broker as the leaders of its ranges see it.
type surroundings struct{ r *Range }

// Topic is of leader.World.
func (s surroundings) Topic() *catalog.Topic { return s.r.t.Info() }

// Present is of leader.World.
func (s surroundings) Present() *catalog.Range { return s.r.b.catalogRange(s.r.t.id, s.r.id) }

// Now is of leader.World.
func (s surroundings) Now() ident.Timestamp { return s.r.b.clock.Timestamp() }

// Elapsed is of leader.World.
func (s surroundings) Elapsed() quorum.Instant { return s.r.b.replicas.Now() }

// Alive is of leader.World.
func (s surroundings) Alive(id ident.StoreID) bool { return s.r.b.members.Alive(id) }

// Room refuses what this store has no room for, if it is needed: another one may lead the range, or
// come to. What a majority has no room for is refused in any case.
func (s surroundings) Room(bytes int) error {
	b := s.r.b
	if b.members.SomeFull() {
		if err := b.members.NoRoom(b.Nodes(), s.r.catalogRange().Open); err != nil {
			return err
		}
	}
	if err := b.store.Room(bytes); err != nil && !s.r.Shared() {
		return err
	}
	return nil
}

// RoomForKeys is of leader.World.
func (s surroundings) RoomForKeys() error {
	b := s.r.b
	if !b.keysFull() {
		return nil
	}
	b.metrics.Limit("key_index_bytes")
	return status.New(status.LimitReached,
		"the indexes of this broker's keys take %d bytes, which is the most: no new key is taken", b.keyMemory.Load())
}

// Outdated is of leader.World.
func (s surroundings) Outdated(id ident.SegmentID) bool {
	seg, ok := s.r.b.store.Segment(id)
	return ok && seg.Info().Durability != durabilityOf(s.r.t.Info().Settings)
}

// Level is of leader.World.
func (s surroundings) Level() int { return s.r.b.Level() }

// Refusal is of leader.World.
func (s surroundings) Refusal() error { return s.r.part.Load().Refusal() }

// Failure is of leader.World.
func (s surroundings) Failure() error {
	return cmp.Or(s.r.part.Load().Failure(), s.r.b.store.Err(), error(errClosed))
}

// Limit is of leader.World.
func (s surroundings) Limit(name string) { s.r.b.metrics.Limit(name) }

// Fault is of leader.World.
func (s surroundings) Fault(what string, err error) {
	s.r.b.log.Error(what, "topic", s.r.t.name, "range", s.r.id, "err", err)
}

// Release is of replica.Primary.
func (r *Range) Release() func() {
	if r.settled != nil || r.idleState.Load() != nil {
		r.idleState.Store(r.settled)
		r.settled = nil
	}
	if r.idleState.Load() == nil {
		r.b.restless.note(r.t)
	}
	if w, some := r.Work(); some {
		r.begin(&w)
	}
	answers := r.Answers()
	news := r.highWatermark.follow(r.part.Load())
	if news {
		r.b.written.note(r.t)
	}
	if len(answers) == 0 && !news {
		return nil
	}
	return func() {
		now := r.b.replicas.Now()
		for i := range answers {
			r.b.conclude(&answers[i], now)
		}
		leader.Told(answers)
		if news {
			r.t.log.News.Tell()
		}
	}
}

// begin begins what the leader wants done. The caller has the lock.
func (r *Range) begin(w *leader.Work) {
	if w.Changed && r.moved != nil {
		close(r.moved)
		r.moved = nil
	}
	if w.Recover != 0 {
		r.recover(w.Recover)
	}
	if w.Reach && !r.b.Spawn(r.reach) {
		r.Reached(false)
	}
	if w.Refresh {
		r.b.refreshLater(r.t)
	}
	if w.Retry {
		r.b.lookAgain(r)
	}
	if w.Leave {
		r.b.leave(r)
	}
	for i := range w.Forward {
		r.forward(w.Forward[i].To, w.Forward[i].Append)
	}
	for _, a := range w.Again {
		r.b.SpawnOr(func() { r.again(a) }, func() { r.b.Refuse(&a, errClosed) })
	}
}

// reach says whether the control plane can be reached.
func (r *Range) reach() {
	err := r.t.barrier(r.b.ctx)
	part := r.lock()
	defer part.Unlock()
	r.Reached(err == nil)
}

// Confirmed is of replica.Primary.
func (r *Range) Confirmed(read quorum.Read) { r.highWatermark.confirmed(read) }

// conclude answers an append.
func (b *Base) conclude(a *leader.Answer, now quorum.Instant) {
	m := b.metrics
	res, err, due := a.Conclude()
	switch {
	case !due:
		return
	case a.Own && a.Records == 0, a.Fences:
	case err != nil:
		m.ProduceErrors.Inc()
	case res.Repeated:
		m.ProduceRepeated.Inc()
	default:
		m.Produce.Observe(time.Duration(now - a.Began).Seconds())
		m.ProduceRecords.Add(float64(a.Records))
		m.ProduceBytes.Add(float64(len(a.Batch)))
	}
	a.Done(res, err)
}

// Refuse answers an append that was not made.
func (b *Base) Refuse(a *leader.Append, err error) {
	refused := leader.Refuse(a, err)
	b.conclude(&refused, b.replicas.Now())
}

// HandOver has another process lead the range, and returns when this one does not any more.
func (r *Range) HandOver(ctx context.Context, to catalog.Owner) error {
	for {
		part := r.lock()
		if s := part.State(); s != quorum.Serving && s != quorum.Frozen {
			part.Unlock()
			return nil
		}
		r.Range.HandOver(to) // unless it changes just now
		moved := r.whenMoved()
		part.Unlock()
		if err := r.Await(ctx, moved); err != nil {
			return err
		}
	}
}

// end ends the range: its topic was deleted, the store has failed, or the broker is closed.
func (r *Range) end(err error) {
	part := r.lock()
	defer part.Unlock()
	r.End(err)
}

// close takes no more appends, and refuses those that wait. What the log has is settled
// when the store is closed.
func (r *Range) close(err error) {
	part := r.lock()
	defer part.Unlock()
	r.Close(err)
}
