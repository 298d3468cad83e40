package coordinator

import (
	"context"
	"errors"

	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/status"
)

// State store 0 is the directory: it has a key for every group and queue. The key holds either the state itself or
// a pointer to the store that hosts the state (decision 054). Listing and counting therefore scan one store.
//
//	directory.go  finding a state, and the steps that change the directory
//	hint.go       caching where states are, and finding one while the directory does not respond
//	move.go       moving a group or queue to another store
//	spread.go     deciding which ones to move
//	placement.go  spreading the leadership of the stores over the brokers

// storedValue is a decoded value of a state store, with its version. The version is empty if the key is absent.
type storedValue struct {
	statestore.Value
	version string
}

func (v *storedValue) found() bool { return v.version != "" }

// parseStored decodes a value without resolving a difference; see resolveValue.
func parseStored(v *kv.KeyValue) (storedValue, error) {
	if !v.Found {
		return storedValue{}, nil
	}
	value, err := statestore.ParseValue(v.Value)
	return storedValue{value, v.Version}, err
}

// readValue reads a key of the state store with the given number.
func (c *Coordinator) readValue(ctx context.Context, number int, key []byte) (storedValue, error) {
	store, err := c.partStore(ctx, number)
	if err != nil {
		return storedValue{}, err
	}
	v, err := store.Get(ctx, key)
	if err != nil {
		return storedValue{}, err
	}
	return resolveValue(ctx, store, key, v)
}

// location holds the stored values of one group or queue: its directory entry and, if the state is in another state
// store, its value there.
type location struct {
	// entry is the value in the directory. If entry is a pointer, hosted is the value in the store that it points to.
	// hosted may be absent, or left over from an earlier move.
	entry, hosted storedValue
}

// arrived reports whether the store that the directory points to has its own copy of the state.
func (l *location) arrived() bool { return l.hosted.Continues(l.entry.Placement) }

// state returns the latest stored state, or nil if the group or queue does not exist or is being deleted.
func (l *location) state() []byte {
	state := l.entry.State
	if l.arrived() {
		state = l.hosted.State
	}
	if len(state) == 0 {
		return nil
	}
	return state
}

// lookUp reads the directory entry of a group or queue, and the value that it points to.
func (c *Coordinator) lookUp(ctx context.Context, key []byte) (location, error) {
	entry, err := c.readValue(ctx, 0, key)
	if err != nil {
		return location{}, err
	}
	return c.follow(ctx, key, entry)
}

// follow is like lookUp, for a directory entry that the caller has read.
func (c *Coordinator) follow(ctx context.Context, key []byte, entry storedValue) (l location, err error) {
	for l.entry = entry; l.entry.Role == statestore.Pointer; l = (location{entry: entry}) {
		if l.hosted, err = c.readValue(ctx, l.entry.Store, statestore.HostedKey(key)); err != nil || l.arrived() || len(l.entry.State) > 0 {
			return l, err
		}
		// The hosted value does not match the pointer. Either the pointer has changed since it was read, or the two
		// were restored from a backup that copied them at different times.
		if entry, err = c.readValue(ctx, 0, key); err != nil {
			return l, err
		}
		if entry.version == l.entry.version {
			// While the backup was taken, the state was deleted, or it came back to the same store through the
			// directory and so got a new lineage. In the latter case the hosted value is the newer state.
			if l.hosted.found() {
				l.entry.Lineage, l.entry.Generation = l.hosted.Lineage, l.hosted.Generation
			}
			return l, nil
		}
	}
	return l, nil
}

// finishTransition completes an interrupted move or deletion of a group or queue that is hosted outside the directory,
// and reports whether one was pending. Any broker may call it, even concurrently or with a stale location, because each
// write is conditional on a version.
func (c *Coordinator) finishTransition(ctx context.Context, key []byte, l *location) (bool, error) {
	switch {
	case l.entry.Role != statestore.Pointer:
		return false, nil
	case l.state() == nil:
		return true, c.finishDeletion(ctx, key, l)
	case l.arrived() && l.hosted.Role == statestore.Leaving:
		next := l.hosted.Value
		if next.Role = statestore.Pointer; next.Store == 0 {
			next.Role = statestore.Resident
		}
		return true, c.replaceEntry(ctx, key, &l.entry, &next)
	}
	return false, nil
}

// finishDeletion deletes the directory's pointer to a group or queue, and then the hosted value. In the opposite order,
// a delayed takeover write of an earlier coordinator could recreate the state.
func (c *Coordinator) finishDeletion(ctx context.Context, key []byte, l *location) error {
	directory, err := c.mainStore(ctx)
	if err != nil {
		return err
	}
	if err := directory.DeleteVersion(key, l.entry.version); err != nil || !l.arrived() {
		return err
	}
	if store, err := c.partStore(ctx, l.entry.Store); err == nil {
		_ = store.DeleteVersion(statestore.HostedKey(key), l.hosted.version) // else removeLeftovers deletes it
	}
	return nil
}

// replaceEntry replaces a directory entry, unless it has changed since it was read.
func (c *Coordinator) replaceEntry(ctx context.Context, key []byte, entry *storedValue, next *statestore.Value) error {
	directory, err := c.mainStore(ctx)
	if err == nil {
		_, err = directory.Put(ctx, key, next.Append(nil), entry.version)
	}
	return err
}

// settledLocation is like lookUp, but first completes any interrupted move or deletion.
func (c *Coordinator) settledLocation(ctx context.Context, key []byte) (location, error) {
	for {
		l, err := c.lookUp(ctx, key)
		if err != nil {
			return l, err
		}
		switch pending, err := c.finishTransition(ctx, key, &l); {
		case !pending:
			c.rememberEntry(key, &l.entry)
			return l, nil
		case err != nil && !errors.Is(err, statestore.ErrDeposed):
			// The caller's request has had no effect and can be retried, even if this write's outcome is unknown.
			return l, status.New(status.Unavailable, "the group or queue is being moved or deleted: %w", err)
		case ctx.Err() != nil:
			return l, errNotCoordinator
		}
	}
}

// deleteState deletes the state of a group or queue, wherever it is stored. It calls onConflict before it retries a
// deletion that a concurrent write has prevented.
//
// The deletion is conditional on the version. Otherwise a delayed deletion could remove a newer directory pointer while
// a coordinator keeps serving the hosted state.
func (c *Coordinator) deleteState(ctx context.Context, key []byte, onConflict func()) error {
	for {
		l, err := c.settledLocation(ctx, key)
		if err == nil && l.entry.found() {
			err = c.deleteAt(ctx, key, &l)
		}
		if err == nil && l.entry.Base|l.hosted.Base != 0 {
			c.removeBasesOf(ctx, l.entry.Store, key, statestore.HostedKey(key))
		}
		switch code := status.CodeOf(err); {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return status.New(status.Unknown, "outcome of the deletion is unknown: %w", err)
		case errors.Is(err, statestore.ErrDeposed):
			onConflict()
		case !status.Lookup(code).Retryable || code == status.DiskFull:
			return err
		case c.await(ctx, nil, pollInterval) != nil:
			return status.New(status.Unknown, "outcome of the deletion is unknown: %w", err)
		}
	}
}

func (c *Coordinator) deleteAt(ctx context.Context, key []byte, l *location) error {
	store, err := c.partStore(ctx, l.entry.Store)
	if err != nil {
		return err
	}
	if l.entry.Role == statestore.Resident {
		return store.DeleteVersion(key, l.entry.version)
	}
	l.hosted.Value = statestore.Value{Serial: randomSerial(), Role: statestore.Deleting, Placement: l.entry.Placement}
	if l.hosted.version, err = store.Put(ctx, statestore.HostedKey(key), l.hosted.Append(nil), l.hosted.version); err != nil {
		return err
	}
	return c.finishDeletion(ctx, key, l)
}
