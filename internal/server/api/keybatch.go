package api

import (
	"context"
	"slices"

	"github.com/quirelog/quire/internal/broker/kv"
)

// ReadBatch is a list of keys of one topic, which are read in order. It may be reused but not copied.
type ReadBatch struct {
	kv.ReadBatch
	// Done is called if the read does not finish at once, from any goroutine. It must not block.
	Done func()

	s *Session
	// chargeAndFinish is the completion callback that charges the client's quota and calls Done. It is cached
	// here to save an allocation for each read.
	chargeAndFinish func()
}

// maxBatchReadBytes limits the total size of the values in one ReadBatch. Once it is reached, the remaining
// keys are left for the next call.
const maxBatchReadBytes = 1 << 20

// ReadBatch reads keys from the start of b, at least one, and sets b.Read to their number. If it returns false,
// the read is still running and calls b.Done later. It blocks only for the client's quota.
func (k Keys) ReadBatch(ctx context.Context, b *ReadBatch) (finished bool) {
	s := k.s
	if err := s.begin(ctx, MayRead, Read, &b.Topic); err != nil {
		for i := range b.Keys {
			b.Keys[i] = KeyLookup{Key: b.Keys[i].Key, Err: err}
		}
		b.Read = len(b.Keys)
		return true
	}
	if !s.HasQuota() {
		return s.readBatch(b)
	}
	if b.s = s; b.chargeAndFinish == nil {
		b.chargeAndFinish = func() {
			b.charge()
			b.Done()
		}
	}
	b.ReadBatch.Done, b.MaxBytes = b.chargeAndFinish, s.meter.ReadSize(maxBatchReadBytes)
	if finished = s.backend.Keys.ReadKeys(&b.ReadBatch); finished {
		b.charge()
	}
	return finished
}

// readBatch reads the keys of a batch without checking permissions or charging the client's quota.
func (s *Session) readBatch(b *ReadBatch) (finished bool) {
	b.ReadBatch.Done, b.MaxBytes = b.Done, maxBatchReadBytes
	return s.backend.Keys.ReadKeys(&b.ReadBatch)
}

func (b *ReadBatch) charge() {
	size := 0
	for i := range b.Keys[:b.Read] {
		size += len(b.Keys[i].Key) + len(b.Keys[i].Bytes)
	}
	b.s.meter.CountRead(size)
}

// WriteBatch is a list of operations on one topic that take effect in order. It may be reused but not copied.
type WriteBatch struct {
	kv.WriteBatch
	// Done is called exactly once, from any goroutine, and must not block.
	Done func()

	s               *Session
	chargeAndFinish func()
}

// WriteBatch executes operations from the start of b, at least one, and then calls b.Done. b.Outcomes then has
// one element for each executed operation. WriteBatch blocks only for the client's quota. During
// Service.Commit, the operations are held back to be committed with those of other clients.
//
// A batch may hold operations of several requests, and a write quota must reject a request either entirely or
// not at all. So the caller must first pass each request through the quota check in Redis.AdmitKeys.
func (k Keys) WriteBatch(ctx context.Context, b *WriteBatch) {
	s := k.s
	if err := s.limitBatch(ctx, b); err != nil {
		b.Outcomes = append(b.Outcomes[:0], KeyOutcome{Err: err})
		b.Done()
		return
	}
	s.conn.recordBatch(b)
	if b.WriteBatch.Done = b.Done; s.HasQuota() {
		if b.s = s; b.chargeAndFinish == nil {
			b.chargeAndFinish = func() {
				b.charge()
				b.Done()
			}
		}
		b.WriteBatch.Done = b.chargeAndFinish
	}
	if g := &s.service.commit; !addToCommit(g, &g.writes, &b.WriteBatch) {
		s.backend.Keys.WriteKeys(&b.WriteBatch)
	}
}

// limitBatch resolves the topic of b, and truncates b at the first operation that the client's permissions or
// quota do not allow now. If b's first operation is not allowed, it returns the error instead.
func (s *Session) limitBatch(ctx context.Context, b *WriteBatch) error {
	if s.isUnrestricted() {
		return nil
	}
	if err := authorizeKey(&b.Ops[0], func(p Permission) error { return s.resolve(p, &b.Topic) }); err != nil {
		return err
	}
	if b.Ops[0].ReturnsValue() {
		if err := s.admit(ctx, Read); err != nil {
			return err
		}
	}
	if len(b.Ops) == 1 {
		return nil
	}
	mayRead, mayWrite, throttled := s.allows(MayRead, b.Topic), s.allows(MayWrite, b.Topic), s.Throttled(Read)
	if mayRead && mayWrite && !throttled {
		return nil
	}
	if i := slices.IndexFunc(b.Ops[1:], func(w KeyWrite) bool {
		return needsRead(&w) && !mayRead || w.Change != KeyGet && !mayWrite || w.ReturnsValue() && throttled
	}); i >= 0 {
		b.Ops = b.Ops[:1+i]
	}
	return nil
}

func (b *WriteBatch) charge() {
	for i := range b.Outcomes {
		w, out := &b.Ops[i], &b.Outcomes[i]
		if b.s.chargeExcess(out.Stored, w.Size()); w.ReturnsValue() {
			b.s.meter.CountRead(len(w.Key) + len(out.Bytes))
		}
	}
}

// needsRead reports whether the result of w reveals stored data, so that w requires the read permission.
func needsRead(w *KeyWrite) bool {
	return w.ReturnsValue() || w.Change == KeyIncrement || w.Change == KeyIncrementFloat
}

// rewritesValue reports whether w computes its new value from the existing one, and so can store many more
// bytes than its arguments contain.
func rewritesValue(w *KeyWrite) bool {
	return w.Change == KeyTouch || w.Change == KeyAppend || w.Change == KeySetRange
}

// authorizeKey calls check with each permission that w needs, and returns the first error.
func authorizeKey(w *KeyWrite, check func(Permission) error) error {
	if w.Change != KeyGet {
		if err := check(MayWrite); err != nil {
			return err
		}
	}
	if needsRead(w) {
		return check(MayRead)
	}
	return nil
}
