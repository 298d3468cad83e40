package queues

import (
	"context"
	"encoding/binary"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/coordinator/session"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/queuesettings"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
)

// instance holds the state that is shared by all parts of a loaded queue or shard.
type instance struct {
	env *coord.Env
	b   Broker
	svc *Service
	// own stores the state, and fences other coordinators.
	own         *session.Session
	topic, name string
	key         []byte
	part        rq.Part

	// work is the context of all backgroundTasks. stopWork cancels it when the session closes.
	work     context.Context
	stopWork context.CancelFunc

	// These fields do not change once the state is loaded. keyed is set if the topic is read by key, and compacted if it
	// is a cache or counter. began is the origin of the queue's clock.
	keyed, compacted bool
	keys             storeKeys
	letters          letterStore
	fences           fences
	receipts         receipts
	began            time.Time
	// erased holds the erasures that were unfinished when the state was loaded, until they are finished; see keyEraser.
	erased atomic.Pointer[erasedKeys]

	// mu is the session's lock. It guards the fields below, except for the state's Part, LayoutID and Generation, which
	// are immutable.
	mu         *sync.Mutex
	state      *rq.State
	dispatcher *rq.Dispatcher
	// prefetch holds the payloads of records that were read but not yet claimed.
	prefetch prefetchBuffer
	// changed is closed and replaced by notify.
	changed chan struct{}
	// used is when a consumer last made a request.
	used time.Time
}

// now returns the queue's monotonic time, which is always positive.
func (q *instance) now() time.Duration { return time.Since(q.began) + 1 }

// wallClockMicros converts a time on the queue's clock to microseconds since the Unix epoch.
func (q *instance) wallClockMicros(at time.Duration) int64 {
	return int64(q.b.Now()) + (at - q.now()).Microseconds()
}

// readConditions returns the inputs for a decision about reading the log. The caller must hold q.mu.
func (q *instance) readConditions() rq.Conditions {
	return rq.Conditions{Now: q.now(), BufferFull: q.prefetch.full()}
}

// conditions returns the inputs for any decision of the dispatcher. The caller must hold q.mu.
func (q *instance) conditions() rq.Conditions {
	in := q.readConditions()
	if q.dispatcher.NeedsDay() { // most queues have no delayed records, and their claims need not read a second clock
		in.Day = q.b.Now()
	}
	return in
}

// notify wakes all requests that are in awaitChange, and frees the prefetch buffer if the session is closed. The caller
// must hold q.mu.
func (q *instance) notify() {
	if q.own.Err() != nil {
		q.prefetch.close()
	}
	close(q.changed)
	q.changed = make(chan struct{})
}

// wakeIfUnblocked calls notify if waiting claims may get further than at the given mark. The caller must hold q.mu.
func (q *instance) wakeIfUnblocked(since rq.Mark) {
	if q.dispatcher.Unblocked(since) {
		q.notify()
	}
}

// awaitChange waits for the next notify, or until the timeout has elapsed. It returns an error if ctx is canceled or the
// coordinator closes. The caller must hold q.mu, which is released during the wait.
func (q *instance) awaitChange(ctx context.Context, timeout time.Duration) (err error) {
	changed := q.changed
	q.unlocked(func() { err = q.env.Await(ctx, changed, timeout) })
	return err
}

// unlocked runs f without q.mu, which the caller must hold.
func (q *instance) unlocked(f func()) {
	q.mu.Unlock()
	defer q.mu.Lock()
	f()
}

// saveAfter calls change with q.mu held. Unless that fails, it then saves the state and waits until it is durable.
func (q *instance) saveAfter(ctx context.Context, change func() error) error {
	q.mu.Lock()
	if err := change(); err != nil {
		q.mu.Unlock()
		return err
	}
	done := q.own.Save()
	q.mu.Unlock()
	return q.own.AwaitSave(ctx, done)
}

// countMissed counts n records that retention or compaction removed before they were acknowledged or dead-lettered. The
// caller must hold q.mu.
func (q *instance) countMissed(n uint64) {
	q.state.Missed += n
	q.svc.records.WithLabelValues("missed").Add(float64(n))
}

// settings returns the queue's settings as strings. The caller must hold q.mu.
func (q *instance) settings() *quirev1.QueueSettings {
	return &quirev1.QueueSettings{Values: queuesettings.Shown(q.state.Settings)}
}

// recordID returns the stable ID of the record r at location p.
func (q *instance) recordID(p keyindex.Place, r *quirev1.QueueRecord) string {
	return rq.RecordID(ident.TopicID(q.key[1:]), p, ident.Timestamp(r.AppendTimeUs))
}

// keyHash returns the hash of a record's key in an ordered queue, and 0 in an unordered one.
func (q *instance) keyHash(key []byte, p keyindex.Place) uint64 {
	if !q.state.Ordered {
		return 0
	}
	return hashOf(key, p)
}

// hashOf returns the hash of key. A record without a key is hashed by its location, so it is not ordered with
// any other.
func hashOf(key []byte, p keyindex.Place) uint64 {
	if len(key) == 0 {
		return xxh3.Hash(binary.LittleEndian.AppendUint64(binary.AppendUvarint(nil, uint64(p.Range)), uint64(p.Offset)))
	}
	return xxh3.Hash(key)
}

func (q *instance) partRequest(kind peerpb.QueuePartRequest_Kind) *peerpb.QueuePartRequest {
	return partRequest(&q.own.Target, kind)
}

// requestLock is a mutex that may be held during I/O, and for which a request stops waiting when it is canceled.
type requestLock chan struct{}

func newRequestLock() requestLock { return make(requestLock, 1) }

func (l requestLock) lock(ctx context.Context) error {
	select {
	case l <- struct{}{}:
		return nil
	case <-ctx.Done():
		return coord.Canceled(ctx)
	}
}

func (l requestLock) unlock() { <-l }
