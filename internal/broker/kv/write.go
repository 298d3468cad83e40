package kv

import (
	"slices"
	"sync/atomic"

	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/replication/quorum"
)

// WriteBatch is a list of operations on one topic that take effect in order.
type WriteBatch struct {
	Topic string
	// Ops must not set Number or ID, the client's deduplication fields; use WriteKey for such writes. The Store
	// makes its own retries idempotent. Operations that are linked by WithNext take effect together or not at all.
	Ops []leader.KeyWrite
	// Claimant is set if Ops retries an atomic group whose keys the leader has reserved for it after a conflict. The
	// batch then bypasses the range's queued writes, which may be blocked by that reservation.
	Claimant bool
	// AnyOrder is set if operations on different keys may take effect in any order, so that several ranges can execute
	// theirs at once. Such operations must not return values or form atomic groups.
	AnyOrder bool
	// Outcomes receives the outcome of each operation that was executed. Once the returned values total
	// leader.MaxReturnedBytes, the remaining operations may be skipped, and the caller must submit them again.
	// The slice is reused.
	Outcomes []leader.KeyOutcome
	// Done is called exactly once, from any goroutine, and must not block. Until then the batch and the memory
	// of its operations must not be modified.
	Done func()

	topic *topics.Topic
	// queue is the per-range write queue to which the batch was last added. began is when the batch entered
	// that queue or last made progress in it.
	queue    *writeQueue
	began    quorum.Instant
	returned int
	// timedOut lists the range queues in which an operation of this batch has timed out. The batch's remaining
	// operations on those ranges fail immediately.
	timedOut []*writeQueue
}

// WriteKeys executes the batches without waiting for their results. Batches for the same range share log
// batches and peer messages, with each other and with those of concurrent callers. Different batches have no order.
//
// An outcome has the errors of WriteKey. An operation is executed even if an earlier one has failed.
func (k *Store) WriteKeys(batches ...*WriteBatch) {
	var wake []*writeQueue
	for _, b := range batches {
		var err error
		b.Outcomes, b.queue, b.returned, b.timedOut = b.Outcomes[:0], nil, 0, nil
		if b.topic, err = k.manager.Lookup(b.Topic); err != nil {
			b.fail(len(b.Ops), err)
		} else if b.AnyOrder {
			for _, part := range b.splitByRange() {
				wake = k.advance(part, wake)
			}
			continue
		}
		wake = k.advance(b, wake)
	}
	for _, q := range wake {
		q.send()
	}
}

// splitByRange returns a batch for each range that has operations of b. The last of them to finish completes b.
func (b *WriteBatch) splitByRange() (parts []*WriteBatch) {
	// A split during this loop could send two operations on one key to different parts, so use one view of the ranges.
	routes := leader.RoutesOf(b.topic.Info())
	indexes := make([][]int, len(routes.Ranges()))
	for i := range b.Ops {
		r := routes.Find(keyspace.PositionOf(b.Ops[i].Key))
		indexes[r] = append(indexes[r], i)
	}
	indexes = slices.DeleteFunc(indexes, func(own []int) bool { return len(own) == 0 })
	if len(indexes) <= 1 {
		return []*WriteBatch{b}
	}
	b.Outcomes = append(b.Outcomes, make([]leader.KeyOutcome, len(b.Ops))...)
	var running atomic.Int32
	running.Store(int32(len(indexes)))
	for _, own := range indexes {
		part := &WriteBatch{topic: b.topic, Ops: make([]leader.KeyWrite, len(own))}
		for n, i := range own {
			part.Ops[n] = b.Ops[i]
		}
		part.Done = func() {
			for n, i := range own {
				b.Outcomes[i] = part.Outcomes[n]
			}
			if running.Add(-1) == 0 {
				b.Done()
			}
		}
		parts = append(parts, part)
	}
	return parts
}

// advance adds b to the write queue of the range that its next operation belongs to, or completes b if no
// operation remains. It adds that queue to the set wake, and the caller must call the send method of each.
func (k *Store) advance(b *WriteBatch, wake []*writeQueue) []*writeQueue {
	for len(b.Outcomes) < len(b.Ops) && b.returned < leader.MaxReturnedBytes {
		ops := b.Ops[len(b.Outcomes):]
		ops = ops[:leader.GroupLen(ops)]
		if err := checkGroup(b.topic, ops); err != nil {
			b.fail(len(ops), err)
			continue
		}
		queues := k.queues.of(k, b.topic.ActiveRange(keyspace.PositionOf(ops[0].Key)))
		q := &queues.writes
		if b.Claimant {
			q = &queues.claimants
		}
		if slices.Contains(b.timedOut, q) {
			err := catalog.ErrReadOnly
			if !k.manager.ReadOnly() {
				err = k.manager.ExplainNoLeader(leader.ErrNoLeader)
			}
			b.fail(len(ops), err)
			continue
		}
		if q != b.queue {
			b.queue, b.began = q, k.manager.Elapsed()
		}
		if q.add(b); !slices.Contains(wake, q) {
			wake = append(wake, q)
		}
		return wake
	}
	b.Done()
	return wake
}

// fail records an error for the next n operations.
func (b *WriteBatch) fail(n int, err error) {
	for range n {
		b.Outcomes = append(b.Outcomes, leader.KeyOutcome{Err: err})
	}
}

// checkGroup is like checkWrite, for a single operation or an atomic group.
func checkGroup(t *topics.Topic, ops []leader.KeyWrite) error {
	for i := range ops {
		if err := checkWrite(t, &ops[i]); err != nil {
			return err
		}
	}
	if !ops[0].WithNext && ops[0].Change != leader.KeyCheck {
		return nil
	}
	return leader.CheckGroup(ops)
}

// checkWrite returns an error if the topic does not support an operation.
func checkWrite(t *topics.Topic, w *leader.KeyWrite) error {
	info := t.Info()
	if err := w.Check(info.Type, &info.Settings); err != nil {
		return err
	}
	return topics.CheckLogKeyWrites(info)
}

// WriteKey writes a key without waiting for the result. done is called exactly once, possibly before WriteKey
// returns, and must not block. w.Number is not accessed after done has been called.
//
// In addition to the errors of Produce, it can fail with wrong_topic_type, with condition_failed if a condition
// does not hold, with sum_overflow if a sum would overflow int64, and with key_not_found for a touch. These
// errors leave the key unchanged.
func (k *Store) WriteKey(w leader.KeyWrite, done func(KeyResult, error)) {
	t, err := k.manager.Lookup(w.Topic)
	if err != nil {
		done(KeyResult{}, err)
		return
	}
	if w.Number != nil || t.ActiveRange(keyspace.PositionOf(w.Key)).RemoteLeader().IsZero() {
		k.writeKey(t, w, done)
		return
	}
	b := &WriteBatch{Topic: w.Topic, Ops: []leader.KeyWrite{w}}
	b.Done = func() { done(resultOf(&b.Outcomes[0])) }
	k.WriteKeys(b)
}

// writeKey submits a single write directly, bypassing the range's queue. A log batch has only one producer, so
// a write that carries the client's own sequence number cannot be batched with others.
func (k *Store) writeKey(t *topics.Topic, w leader.KeyWrite, done func(KeyResult, error)) {
	if err := checkWrite(t, &w); err != nil {
		done(KeyResult{}, err)
		return
	}
	t.AppendFenced(w.Append(k.manager.Elapsed(), func(res leader.Result, err error) {
		if err != nil {
			done(KeyResult{}, err)
			return
		}
		out, _ := resultOf(&res.Keys[0])
		out.ShortWindow = res.ShortWindow
		done(out, nil)
	}))
}

func resultOf(out *leader.KeyOutcome) (KeyResult, error) {
	if out.Err != nil {
		return KeyResult{}, out.Err
	}
	return KeyResult{
		Version: out.Version.String(), Sum: out.Sum, Repeated: out.Duplicate, Stored: out.Stored, ShortWindow: out.ShortWindow,
	}, nil
}
