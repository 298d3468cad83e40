package statestore

import (
	"cmp"
	"context"
	"slices"

	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/status"
)

// Fenced is a store whose methods Write, Delete, DeleteGroups and Apply are guarded by a queue's Fence.
type Fenced struct {
	*Store
	fence    *Fence
	confirm  func(context.Context) error
	reserves bool
}

// Behind returns the store with its writes guarded by a fence. confirm is called before each write, and must return an error unless
// the caller is still responsible for the queue's keys.
func (s *Store) Behind(fence *Fence, confirm func(context.Context) error) Fenced {
	return Fenced{Store: s, fence: fence, confirm: confirm}
}

// If returns a copy of f whose writes also fail with the error of check, which is called like confirm.
func (f Fenced) If(check func() error) Fenced {
	confirm := f.confirm
	f.confirm = func(ctx context.Context) error {
		if err := check(); err != nil {
			return err
		}
		return confirm(ctx)
	}
	return f
}

// Raise stops all writes that were confirmed before the call, by any writer, and have not been applied yet.
func (f Fenced) Raise(ctx context.Context) error {
	f.fence.raised.Store(false)
	return f.StopLateWrites(ctx)
}

// StopLateWrites is like Raise, for the writes of earlier owners and the caller's own failed ones. It does nothing if they have been
// stopped already. Call it before a read whose result must stay true.
func (f Fenced) StopLateWrites(ctx context.Context) error {
	_, err := f.fence.version(ctx, f.Store, "")
	return err
}

// Write applies changes and returns once they are durable. It tries only once, and after an error any subset may have been applied.
// Changes that fit into leader.KeyedBatchBytes are applied together or not at all.
func (f Fenced) Write(ctx context.Context, changes ...kv.Change) error {
	if len(changes) == 0 {
		return nil
	}
	if err := f.StopLateWrites(ctx); err != nil { // once, or the groups would wait in turn for a store that is down
		return err
	}
	var writes []func() error
	for len(changes) > 0 {
		var ops []leader.KeyWrite
		for size := 0; len(changes) > 0; changes = changes[1:] {
			c := changes[0]
			if size += leader.AtomicSize(c.Key, c.Value); size > leader.KeyedBatchBytes && len(ops) > 0 {
				break
			}
			if ops = append(ops, leader.KeyWrite{Key: c.Key, Value: c.Value}); c.Value == nil {
				ops[len(ops)-1].Change = leader.KeyDelete
			}
		}
		writes = append(writes, func() error {
			if err := f.reservePuts(ctx, ops); err != nil {
				return err
			}
			return f.Apply(ctx, ops)[0]
		})
	}
	return writeConcurrently(writes)
}

// Delete removes keys, and retries transient errors until ctx is done or the caller is no longer responsible.
func (f Fenced) Delete(ctx context.Context, keys ...[]byte) error {
	changes := deletions(keys)
	return retryDeletion(ctx, func() error { return f.Write(ctx, changes...) }, f.confirm)
}

// DeleteGroups is like Delete, for lists of unconditional deletions that must each be applied together.
func (f Fenced) DeleteGroups(ctx context.Context, groups ...[]leader.KeyWrite) error {
	return retryDeletion(ctx, func() error { return cmp.Or(f.Apply(ctx, groups...)...) }, f.confirm)
}

// Apply executes each list of operations as one atomic group, in order, and returns the error of each. That is
// status.ConditionFailed if a condition in the list does not hold. A list must fit into leader.MaxAtomicBytes with the check of the
// fence, as any one value with some keys does.
func (f Fenced) Apply(ctx context.Context, groups ...[]leader.KeyWrite) []error {
	errs, pending := make([]error, len(groups)), make([]int, len(groups))
	for i := range pending {
		pending[i] = i
	}
	for since, attempt := "", 1; len(pending) > 0; attempt++ {
		var err error
		if since, err = f.fence.version(ctx, f.Store, since); err == nil {
			err = f.confirm(ctx)
		}
		if attempt > 2 { // a slow store must not keep a caller with a short timeout from ever writing
			err = cmp.Or(err, canceled(ctx))
		}
		if err != nil {
			for _, i := range pending {
				errs[i] = err
			}
			break
		}
		var ops []leader.KeyWrite
		for _, i := range pending {
			ops = append(ops, atomicGroup(append([]leader.KeyWrite{untouchedSince(f.fence.key, since)}, groups[i]...)...)...)
		}
		outcomes := f.WriteInOrder(ops)
		pending = slices.DeleteFunc(pending, func(i int) (finished bool) {
			own := outcomes[:1+len(groups[i])]
			if outcomes, errs[i] = outcomes[len(own):], firstError(own); isAmbiguous(errs[i]) {
				f.fence.raised.Store(false)
			}
			return own[0].Err != error(leader.ErrKeyChanged) // errors.Is would match any failed condition
		})
	}
	return errs
}

// canceled returns an error if ctx is done.
func canceled(ctx context.Context) error {
	if ctx.Err() == nil {
		return nil
	}
	return status.New(status.Canceled, "the request was canceled: %w", ctx.Err())
}
