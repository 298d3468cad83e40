package coordinator

import (
	"context"
	"crypto/rand"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/peer/peerpb"
	"github.com/quirelog/quire/internal/reading/keytable"
	rq "github.com/quirelog/quire/internal/reading/queue"
	"github.com/quirelog/quire/internal/stream"
	"github.com/quirelog/quire/internal/wire"
	"github.com/quirelog/quire/internal/wire/quirev1"
)

// queue is one that this broker coordinates, or a part of one.
type queue struct {
	owned
	began time.Time
	// seal is drawn when this broker takes the queue over, so that no other receipts fit, unless the one before
	// has handed it over with its leases. tag is the same for all receipts of the queue.
	seal [8]byte
	tag  uint32

	// state is under the lock, but for its Part and its CutID, which stay as they are.
	state *rq.State
	// stock are records that were read and not claimed yet.
	stock stock
	// changed is closed and replaced when there may be something to claim.
	changed chan struct{}
	reader  reader
	// nextDue is when the first record of the schedule is due that is not open, 0 if there is
	// none; firing: somebody looks there.
	nextDue ident.Timestamp
	firing  bool
	// fireAfter is when that is tried again which has failed.
	fireAfter time.Time
	// leaving are the records of the schedule that are settled and maybe still there, with their
	// time, or 0 if they are deleted and somebody may have read them before. They do not fire again.
	leaving map[keytable.Place]ident.Timestamp
	// apart are open records of the schedule whose values are under keys of their own, see pack.
	apart map[keytable.Place]bool
	used  time.Time
	// burial makes dead letters, parking copies records into the schedule.
	burial, parking errand
	// deadLock is held while dead letters are redriven or discarded, so that two requests cannot both redrive one.
	deadLock chan struct{}

	meter rq.Meter
	// cutting: a cut is under way. cutInto is how many parts the next write makes.
	cutting bool
	cutInto int
	// resuming: the other parts are being told of a change.
	resuming bool
}

// now is the queue's time.
func (q *queue) now() time.Duration { return time.Since(q.began) + 1 }

// newQueue is a queue that is not taken over yet.
func newQueue(memory *readAhead) session {
	q := &queue{
		stock: stock{memory: memory}, reader: reader{ahead: fewAhead},
		began: time.Now(), used: time.Now(), changed: make(chan struct{}), deadLock: make(chan struct{}, 1),
		leaving: map[keytable.Place]ident.Timestamp{}, apart: map[keytable.Place]bool{},
	}
	q.burial = errand{what: "dead letters are not written yet", few: q.write}
	q.parking = errand{what: "records are not in the schedule yet", few: q.copy}
	_, _ = rand.Read(q.seal[:]) // it never fails
	return q
}

// recall reads the state, or makes that of a new queue.
func (q *queue) recall(ctx context.Context, stored []byte) (err error) {
	q.tag = uint32(xxh3.Hash(q.key))
	if q.part.Number > 0 {
		if stored, err = q.partState(ctx, stored); err != nil {
			return err
		}
	}
	if stored != nil {
		if seal, clock, handed := rq.Terms(stored, q.c.b.Now()); handed {
			q.seal, q.began = seal, time.Now().Add(-clock)
		}
		q.state, err = rq.Load(stored, q.now(), q.c.b.Now())
		q.nextDue = 1 // as soon as somebody looks
		return err
	}
	at, err := q.c.b.Resolve(ctx, q.topic, stream.Start{})
	q.state = rq.New(rq.Settings{MaxAttempts: rq.DefaultAttempts}, at)
	return err
}

func (q *queue) encode(b []byte) []byte {
	if q.cutInto > 0 {
		return q.encodeCut(b)
	}
	if q.last && q.c.b.Level() >= 2 {
		return q.state.HandOver(b, q.now(), q.c.b.Now(), q.seal)
	}
	return q.state.Store(b, q.now(), q.c.b.Now(), q.c.b.Level())
}

// stored is called when what encode gave is durable. The caller has the lock.
func (q *queue) stored() {
	if q.state.Stored() {
		q.tell()
	}
	q.feed()
}

// tell wakes those who wait for something to claim. The caller has the lock.
func (q *queue) tell() {
	if q.ended != nil {
		q.stock.drop()
	}
	close(q.changed)
	q.changed = make(chan struct{})
}

// missed counts records that retention has taken before they were settled. The caller has the
// lock.
func (q *queue) missed(n uint64) {
	q.state.Missed += n
	q.c.records.WithLabelValues("missed").Add(float64(n))
}

// miss settles a record that is not there any more. Retention has taken it, or if the schedule had it
// it was settled, and the one who coordinated then did not write that down. The caller has the lock.
func (q *queue) miss(p keytable.Place) {
	if q.state.Due(p) == 0 {
		q.missed(1)
	}
	q.state.Forget(p)
}

// serve answers a request about the queue.
func (q *queue) serve(ctx context.Context, m wire.Message) (wire.Message, error) {
	switch m := m.(type) {
	case *quirev1.ClaimRequest:
		return q.claim(ctx, m)
	case *quirev1.SettleRequest:
		return q.settle(ctx, m)
	case *quirev1.DescribeQueueRequest:
		return q.describe(ctx)
	case *quirev1.AlterQueueRequest:
		return q.alter(ctx, m)
	case *quirev1.ListDeadLettersRequest:
		return q.listDead(ctx, m)
	case *quirev1.SettleDeadLettersRequest:
		return q.settleDead(ctx, m)
	case *peerpb.QueuePartRequest:
		return q.servePart(ctx, m)
	}
	return nil, errNotCoordinated
}
