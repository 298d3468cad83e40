package statestore

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// A Fence is one writer's view of a queue's fence in one store. It is safe for concurrent use.
//
// A write that timed out, or whose broker was paused, can be applied at any later time: after its job was finished, its queue
// has moved, or another queue has been created with the same name. The fence stops it. Every write is an atomic group that
// starts with a check that the fence has not been raised since some version of the store, and the writer confirms that it is
// responsible after it has obtained that version. A writer raises the fence before its first write and after an unknown outcome.
// So once a raise has succeeded, no write that was confirmed before it can be applied.
//
// The fence is a key that never has a value, and raising it appends a tombstone. With a value, it could not be raised on a full
// disk, and a raise that arrived after the queue's deletion would leave a key behind. A late tombstone only makes the next check
// fail. So does a raise by another shard, and compaction beyond the version. The writer then obtains a new version, confirms
// again and retries.
type Fence struct {
	key []byte
	// raised is false before the first raise, and after a write with an unknown outcome.
	raised atomic.Bool
	// renewing holds a token while a goroutine reads or renews since.
	renewing chan struct{}
	// since is the version that the checks name.
	since string
}

// NewFence returns a Fence, given the key of the queue's state. It must be used with only one store.
func NewFence(queue []byte) *Fence {
	return &Fence{key: append(QueuePrefix(queue), fenceKind), renewing: make(chan struct{}, 1)}
}

// fenceKind follows a queue's prefix in the key of its fence.
const fenceKind = 'f'

// version returns the version for the next check. It first raises the fence if that is due, and does not return the version
// outdated again.
func (f *Fence) version(ctx context.Context, s *Store, outdated string) (string, error) {
	if err := f.lock(ctx); err != nil {
		return "", err
	}
	defer func() { <-f.renewing }()
	var raise []leader.KeyWrite
	if !f.raised.Swap(true) {
		raise = atomicGroup(leader.KeyWrite{Key: f.key, Change: leader.KeyCheck}, leader.KeyWrite{Key: f.key, Change: leader.KeyDelete})
	} else if f.since != outdated {
		return f.since, nil
	}
	since, err := s.nextVersion(f.key, raise...)
	if err != nil {
		if raise != nil {
			f.raised.Store(false)
		}
		return "", err
	}
	f.since = since
	return since, nil
}

// lock takes the token of f.renewing. It fails only if it has to wait and ctx is done.
func (f *Fence) lock(ctx context.Context) error {
	select {
	case f.renewing <- struct{}{}:
		return nil
	default:
	}
	select {
	case f.renewing <- struct{}{}:
		return nil
	case <-ctx.Done():
		return canceled(ctx)
	}
}

// nextVersion executes the given operations, and then returns the version of the store's next record. absent is a key without a
// value. The operations must be safe to repeat, so an unknown outcome is reported as status.Unavailable.
func (s *Store) nextVersion(absent []byte, first ...leader.KeyWrite) (string, error) {
	outcomes := s.WriteInOrder(append(first, leader.KeyWrite{Key: absent, Change: leader.KeyCheck}))
	switch err := firstError(outcomes); {
	case isAmbiguous(err):
		return "", status.New(status.Unavailable, "the store of the queue's jobs is unavailable: %s", err.Error())
	case err != nil:
		return "", err
	}
	return outcomes[len(first)].Version.String(), nil
}

// untouchedSince returns a check that fails if key has a value, or has been written or deleted at the version or later.
func untouchedSince(key []byte, version string) leader.KeyWrite {
	return leader.KeyWrite{Key: key, Change: leader.KeyCheck, Condition: keyindex.Condition{IfAbsent: true, IfVersion: version}}
}

// atomicGroup links ops, which it modifies.
func atomicGroup(ops ...leader.KeyWrite) []leader.KeyWrite {
	for i := range ops {
		ops[i].WithNext = i < len(ops)-1
	}
	return ops
}

// firstError returns the first error that leaves the outcome unknown, or else the first error.
func firstError(outcomes []leader.KeyOutcome) error {
	i := slices.IndexFunc(outcomes, func(o leader.KeyOutcome) bool { return isAmbiguous(o.Err) })
	if i < 0 {
		i = slices.IndexFunc(outcomes, func(o leader.KeyOutcome) bool { return o.Err != nil })
	}
	if i < 0 {
		return nil
	}
	return outcomes[i].Err
}

func isAmbiguous(err error) bool {
	return err != nil && status.Lookup(status.CodeOf(err)).Outcome == status.MaybeApplied
}
