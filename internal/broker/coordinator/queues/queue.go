package queues

import (
	"context"
	"crypto/rand"
	"sync"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/coordinator/session"
	"github.com/quirelog/quire/internal/broker/coordinator/txn"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
)

// queue is the in-memory instance of a queue, or of one shard of a queue, that this broker coordinates.
type queue struct {
	env         *coord.Env
	b           Broker
	svc         *Service
	own         *session.Session
	tx          *txn.Pending
	topic, name string
	key         []byte
	part        rq.Part
	// mu is the session's lock.
	mu *sync.Mutex

	began time.Time
	// nonce is included in every receipt. It is chosen at random on takeover, which invalidates earlier leases,
	// unless the previous coordinator handed it over with its leases. tag is a hash of the queue's key that
	// identifies the queue in receipts.
	nonce [8]byte
	tag   uint32

	// keyed is set if the topic is read by key, and compacted if it is a cache or counter. keyedMaintained is when
	// maintainKeyed last ran, and recoverLock is held by recoverRecords.
	keyed, compacted bool
	keyedMaintained  time.Time
	recoverLock      chan struct{}

	// state is guarded by mu, except for its Part, LayoutID and Generation, which are immutable.
	state *rq.State
	// prefetch holds the payloads of records that were read but not yet claimed.
	prefetch prefetchBuffer
	// recentRecordBytes is the size that recently read records have in a response. offer counts the ready records
	// that were too large for a claim.
	recentRecordBytes int
	offer             offer
	// changed is closed and replaced when records may have become ready.
	changed chan struct{}
	reader  reader
	// nextDue is the earliest delivery time among the delayed records that are still waiting in their store
	// (the schedule), or 0 if there are none. scanning is true while that store is being scanned for due
	// records.
	nextDue  ident.Timestamp
	scanning bool
	// retryScanAt is the earliest time at which a failed scan of the store of delayed records is retried.
	retryScanAt time.Time
	// leaving holds delayed records that have been acknowledged or dead-lettered, and which a scan of the
	// delayed-record store must therefore skip. The value is the record's delivery time if it may still be in
	// the store, or 0 if it has been deleted but the running scan may already have read it.
	leaving map[keyindex.Place]ident.Timestamp
	// overflowed marks the unacknowledged delayed records whose values are so large that they are stored under
	// a separate key; see encodeStored.
	overflowed map[keyindex.Place]bool
	used       time.Time
	// deadLetterJob writes dead letters in the background, and scheduleJob copies records with long delays to
	// the store of delayed records.
	deadLetterJob, scheduleJob moveJob
	// deadLock is held while dead letters are redriven or discarded, so that two requests cannot both redrive one.
	deadLock chan struct{}
	// resetLock is held while a reset is prepared. sweeping is true while the scheduled records that a reset has
	// removed are being deleted.
	resetLock chan struct{}
	sweeping  bool

	meter rq.Meter
	// sharding is true while the queue is being sharded. If shardCount is positive, the next write of the state
	// splits the queue into that many shards.
	sharding   bool
	shardCount int
	// resuming is true while a background goroutine propagates a settings change or a deletion to the queue's
	// other shards.
	resuming bool
}

// now returns the queue's monotonic time, which is always positive.
func (q *queue) now() time.Duration { return time.Since(q.began) + 1 }

// NewSession implements session.Service.
func (svc *Service) NewSession(own *session.Session) (session.Handler, session.Outbox) {
	q := &queue{
		env: svc.env, b: svc.b, svc: svc, own: own, topic: own.Topic, name: own.Name, key: own.Key, part: own.Part, mu: own.Mutex(),
		prefetch: prefetchBuffer{memory: &svc.ahead}, reader: reader{ahead: minReadAhead},
		began: time.Now(), used: time.Now(), changed: make(chan struct{}), deadLock: make(chan struct{}, 1),
		resetLock: make(chan struct{}, 1), recoverLock: make(chan struct{}, 1), keyedMaintained: time.Now(),
		leaving: map[keyindex.Place]ident.Timestamp{}, overflowed: map[keyindex.Place]bool{},
	}
	q.deadLetterJob = moveJob{failureMessage: "dead letters are not written yet", moveBatch: q.writeDeadLetters}
	q.scheduleJob = moveJob{failureMessage: "failed to write delayed records to the schedule", moveBatch: q.copyToSchedule}
	_, _ = rand.Read(q.nonce[:]) // never fails
	q.tx = svc.relays.NewPending(own, q)
	return q, q.tx
}

// Restore loads the stored state, or creates the state of a new queue.
func (q *queue) Restore(ctx context.Context, stored []byte) (found session.Restored, err error) {
	_, _, found.HandedOver = rq.HandoverInfo(stored, 0)
	q.tag = uint32(xxh3.Hash(q.key))
	if q.keyed, q.compacted, err = q.b.KeyedTopic(q.topic); err != nil {
		return found, err
	}
	var first *rq.State
	if q.part.Number > 0 {
		if first, stored, err = q.partState(ctx, stored); err != nil {
			return found, err
		}
	}
	if stored != nil {
		if found.Repaired, err = q.loadState(stored); err != nil {
			return found, err
		}
		q.nextDue = 1 // scan the schedule on the first claim
		if first == nil {
			first = q.state
			first.AbortReset()
		}
		return found, q.state.ApplyReset(first)
	}
	at, err := q.b.Resolve(ctx, q.topic, logreader.Start{})
	q.state = rq.New(rq.Settings{MaxAttempts: rq.DefaultAttempts}, at)
	return found, err
}

// loadState decodes a stored state, and continues the leases that were handed over with it.
func (q *queue) loadState(stored []byte) (repaired bool, err error) {
	nonce, clock, handed := rq.HandoverInfo(stored, q.b.Now())
	if handed {
		q.began = time.Now().Add(-clock)
	}
	if q.state, repaired, err = rq.LoadOrRepair(stored, q.now(), q.b.Now()); err != nil {
		return false, q.svc.dir.ExplainCorrupt(q.key, err)
	}
	if repaired {
		q.env.Log.Warn("repaired the corrupt state of a queue, which listed some jobs twice", "topic", q.topic, "queue", q.name, "part", q.part.Number)
	}
	// The original of a restored cluster has issued further receipts with the same nonce.
	if handed && !q.own.Restored() && !repaired {
		q.nonce = nonce
	}
	return repaired, nil
}

func (q *queue) Encode(b []byte) []byte {
	if q.shardCount > 0 {
		return q.encodeSharded(b)
	}
	if q.own.IsLast() && q.b.Level().Has(feature.QueueState2) {
		return q.state.HandOver(b, q.now(), q.b.Now(), q.nonce)
	}
	return q.state.Store(b, q.now(), q.b.Now(), q.b.Level())
}

// OnClose logs the loss of a queue that has leases, because their receipts become stale unless they were handed over.
// The caller must hold q.mu.
func (q *queue) OnClose(err error) {
	if !q.own.IsOpened() {
		return // the takeover failed, so this broker never served the queue
	}
	if err == coord.ErrDeleted || err == errReset || q.state.NeedsReset(q.state) || q.state.Leased() == 0 {
		return
	}
	q.env.Log.Info("stopped coordinating a queue that has leases", "topic", q.topic, "queue", q.name, "part", q.part.Number,
		"leases", q.state.Leased(), "planned", q.own.Draining() || q.own.IsLast(), "reason", err)
}

// OnDurable is called after the queue's state has been written. It unblocks the records of an ordered queue
// that were waiting for the ack of an earlier record to become durable. The caller must hold q.mu.
func (q *queue) OnDurable() {
	if q.state.MarkDurable() {
		q.Notify()
	}
	q.refillLagging()
}

// Notify wakes the waiting claims, and frees the prefetch buffer if the session is closed. The caller must hold
// q.mu.
func (q *queue) Notify() {
	if q.own.Err() != nil {
		q.prefetch.close()
	}
	close(q.changed)
	q.changed = make(chan struct{})
}

// countMissed counts n records that retention or compaction removed before they were acknowledged or dead-lettered. The
// caller must hold q.mu.
func (q *queue) countMissed(n uint64) {
	q.state.Missed += n
	q.svc.records.WithLabelValues("missed").Add(float64(n))
}

// dropMissing removes an unacknowledged record whose payload no longer exists. If the payload was in the log,
// retention removed it, and the record counts as missed. If it was in the store of delayed records, an earlier
// coordinator finished the record but did not save its state afterwards. The caller must hold q.mu.
func (q *queue) dropMissing(p keyindex.Place) {
	if due := q.state.Due(p); due == 0 {
		q.countMissed(1)
	} else if trimmed := q.b.TrimFilter(q.topic); trimmed != nil && trimmed(p) {
		q.countMissed(1)
		// The record was trimmed from the topic, so mark its copy in the delayed-record store for deletion.
		q.leaving[p], q.overflowed[p] = due, true
	}
	q.state.Forget(p)
}

// Serve dispatches a queue request.
func (q *queue) Serve(ctx context.Context, m wire.Message) (wire.Message, error) {
	switch m := m.(type) {
	case *quirev1.ClaimRequest:
		return q.claim(ctx, m)
	case *quirev1.SettleRequest:
		return q.settle(ctx, m)
	case *quirev1.CommitRequest:
		return q.commitJobs(ctx, m)
	case *quirev1.DescribeQueueRequest:
		return q.describe(ctx)
	case *quirev1.AlterQueueRequest:
		return q.alter(ctx, m)
	case *quirev1.ListDeadLettersRequest:
		return q.listDead(ctx, m)
	case *quirev1.SettleDeadLettersRequest:
		return q.settleDead(ctx, m)
	case *quirev1.PauseRequest:
		return q.pause(ctx, m)
	case *quirev1.ResetQueueRequest:
		return q.reset(ctx, m)
	case *quirev1.PreviewResetRequest:
		return q.previewReset(ctx, m)
	case *quirev1.PeekQueueRequest:
		return q.peek(ctx, m)
	case *quirev1.CountDeadReasonsRequest:
		return q.countReasons(ctx, m)
	case *quirev1.SettleDeadByReasonRequest:
		return q.settleByReason(ctx, m)
	case *peerpb.QueuePartRequest:
		return q.servePart(ctx, m)
	}
	return nil, coord.ErrUnexpectedRequest
}

// Maintain expires leases, restarts background work, saves unsaved state, and unloads the queue if it is idle.
func (q *queue) Maintain() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.own.Err() != nil {
		return
	}
	if q.resume(); q.state.Deleting {
		return
	}
	q.shardIfBusy()
	q.startSweep()
	q.state.ExpireConsumers(q.now())
	ready := q.state.Ready()
	q.state.Expire(q.now())
	q.startDeadLettering()
	// Move records with long delays to the delayed-record store, including any that the previous coordinator did
	// not finish moving.
	q.park()
	q.retryHeld(&q.deadLetterJob)
	q.retryHeld(&q.scheduleJob)
	if q.state.Ready() > ready {
		q.Notify()
	}
	q.maintainReader()
	q.maintainKeyed()
	if q.own.Unsaved() {
		_ = q.own.Save()
		return
	}
	if q.state.Leased() == 0 && !q.own.Saving() && time.Since(q.used) > coord.IdleTimeout {
		q.own.Close(coord.ErrNotCoordinator)
	}
}

// pause stops or resumes the queue's deliveries, and responds once all its shards have done so.
func (q *queue) pause(ctx context.Context, m *quirev1.PauseRequest) (*quirev1.PauseResponse, error) {
	q.mu.Lock()
	q.state.SetPaused(!m.Resume)
	q.Notify()
	q.mu.Unlock()
	return &quirev1.PauseResponse{}, q.publish(ctx)
}
