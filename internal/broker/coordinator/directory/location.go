package directory

import (
	"context"
	"errors"
	"time"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/state/ownership"
	"github.com/quirelog/quire/status"
)

// LookUp reads the directory entry of a group or queue, and the value that it points to. It updates the hint, so that
// the caller can go on to ask the coordinator.
func (d *Directory) LookUp(ctx context.Context, key []byte) (ownership.Location, error) {
	entry, err := d.Read(ctx, 0, key)
	if err != nil {
		return ownership.Location{}, err
	}
	return d.Follow(ctx, key, entry)
}

// Follow is like LookUp, for a directory entry that the caller has read.
func (d *Directory) Follow(ctx context.Context, key []byte, entry ownership.Stored) (ownership.Location, error) {
	l, err := d.follow(ctx, key, entry)
	if err == nil {
		d.rememberEntry(key, &l.Entry)
	}
	return l, err
}

func (d *Directory) follow(ctx context.Context, key []byte, entry ownership.Stored) (l ownership.Location, err error) {
	for l.Entry = entry; l.Entry.Role == ownership.Pointer; l = (ownership.Location{Entry: entry}) {
		if l.Hosted, err = d.Read(ctx, l.Entry.Store, statestore.HostedKey(key)); err != nil || l.Arrived() || len(l.Entry.State) > 0 {
			return l, err
		}
		// The hosted value does not match the pointer. Either the pointer has changed since it was read, or the two
		// were restored from a backup that copied them at different times.
		if entry, err = d.Read(ctx, 0, key); err != nil {
			return l, err
		}
		if entry.Version == l.Entry.Version {
			// While the backup was taken, the state was deleted, or it came back to the same store through the
			// directory and so got a new lineage. In the latter case the hosted value is the newer state.
			if l.Hosted.Found() {
				l.Entry.Lineage, l.Entry.Generation = l.Hosted.Lineage, l.Hosted.Generation
			}
			return l, nil
		}
	}
	return l, nil
}

// finishTransition completes an interrupted move or deletion of a group or queue that is hosted outside the directory,
// and reports whether one was pending. Any broker may call it, even concurrently or with a stale location, because each
// write is conditional on a version.
func (d *Directory) finishTransition(ctx context.Context, key []byte, l *ownership.Location) (bool, error) {
	if l.Deleting() {
		return true, d.finishDeletion(ctx, key, l)
	}
	if next, moving := l.NextEntry(); moving {
		return true, d.replaceEntry(ctx, key, &l.Entry, &next)
	}
	return false, nil
}

// finishDeletion deletes the directory's pointer to a group or queue, and then the hosted value. In the opposite order,
// a delayed takeover write of an earlier coordinator could recreate the state.
func (d *Directory) finishDeletion(ctx context.Context, key []byte, l *ownership.Location) error {
	main, err := d.Main(ctx)
	if err != nil {
		return err
	}
	if err := main.DeleteVersion(key, l.Entry.Version); err != nil || !l.Arrived() {
		return err
	}
	if store, err := d.Store(ctx, l.Entry.Store); err == nil {
		_ = store.DeleteVersion(statestore.HostedKey(key), l.Hosted.Version) // else RemoveLeftovers deletes it
	}
	return nil
}

// replaceEntry replaces a directory entry, unless it has changed since it was read.
func (d *Directory) replaceEntry(ctx context.Context, key []byte, entry *ownership.Stored, next *ownership.Value) error {
	main, err := d.Main(ctx)
	if err == nil {
		_, err = main.Put(ctx, key, next.Append(nil), entry.Version)
	}
	return err
}

// Settle is like LookUp, but first completes any interrupted move or deletion.
func (d *Directory) Settle(ctx context.Context, key []byte) (ownership.Location, error) {
	for {
		l, err := d.LookUp(ctx, key)
		if err != nil {
			return l, err
		}
		switch pending, err := d.finishTransition(ctx, key, &l); {
		case !pending:
			return l, nil
		case err != nil && !errors.Is(err, statestore.ErrDeposed):
			// The caller's request has had no effect and can be retried, even if this write's outcome is unknown.
			return l, status.New(status.Unavailable, "the group or queue is being moved or deleted: %w", err)
		case ctx.Err() != nil:
			return l, coord.ErrNotCoordinator
		}
	}
}

// Delete deletes the state of a group or queue, wherever it is stored. Before each attempt it calls prepare with the
// state that the attempt would delete, and gives up if that fails.
//
// The deletion is conditional on the version. Otherwise a delayed deletion could remove a newer directory pointer while
// a coordinator keeps serving the hosted state.
func (d *Directory) Delete(ctx context.Context, key []byte, prepare func(*ownership.Location) error) error {
	for {
		l, err := d.Settle(ctx, key)
		if err == nil && l.Entry.Found() {
			if err := prepare(&l); err != nil {
				return err
			}
			err = d.deleteAt(ctx, key, &l)
		}
		if err == nil && l.Entry.Base|l.Hosted.Base != 0 {
			d.RemoveBases(ctx, l.Entry.Store, key, statestore.HostedKey(key))
		}
		switch code := status.CodeOf(err); {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return status.New(status.Unknown, "outcome of the deletion is unknown: %w", err)
		case errors.Is(err, statestore.ErrDeposed): // a concurrent write has prevented the deletion
		case !status.Lookup(code).Retryable || code == status.DiskFull:
			return err
		case d.env.Await(ctx, nil, coord.PollInterval) != nil:
			return status.New(status.Unknown, "outcome of the deletion is unknown: %w", err)
		}
	}
}

func (d *Directory) deleteAt(ctx context.Context, key []byte, l *ownership.Location) error {
	store, err := d.Store(ctx, l.Entry.Store)
	if err != nil {
		return err
	}
	if l.Entry.Role == ownership.Resident {
		return store.DeleteVersion(key, l.Entry.Version)
	}
	l.Hosted.Value = ownership.Value{Serial: RandomSerial(), Role: ownership.Deleting, Placement: l.Entry.Placement}
	if l.Hosted.Version, err = store.Put(ctx, statestore.HostedKey(key), l.Hosted.Append(nil), l.Hosted.Version); err != nil {
		return err
	}
	return d.finishDeletion(ctx, key, l)
}

// DeleteCorrupt deletes a group or queue from the directory without decoding its value.
func (d *Directory) DeleteCorrupt(ctx context.Context, key []byte) error {
	main, err := d.Main(ctx)
	if err != nil {
		return err
	}
	v, err := main.Get(ctx, key)
	if err != nil || !v.Found {
		return err
	}
	return coord.Unavailable(main.DeleteVersion(key, v.Version))
}

const (
	// moveCheckTimeout limits the check that the stores of a move are available.
	moveCheckTimeout = 2 * time.Second
)

// CheckStores returns an error unless the given state stores respond, so that a healthy group or queue is not moved to
// an unavailable store.
func (d *Directory) CheckStores(ctx context.Context, key []byte, numbers ...int) error {
	ctx, cancel := context.WithTimeout(ctx, moveCheckTimeout)
	defer cancel()
	for _, number := range numbers {
		if _, err := d.Read(ctx, number, statestore.HostedKey(key)); err != nil {
			return status.New(status.Unavailable, "state store %d does not respond: %w", number, err)
		}
	}
	return nil
}

// ConfirmArrival completes a move by removing the copy of the state from the directory's pointer. It runs after the
// first write of the state to the destination store. That write may have been delayed until after the state moved again
// or was deleted, so ConfirmArrival returns coord.ErrNotCoordinator if the pointer's placement has changed.
func (d *Directory) ConfirmArrival(ctx context.Context, key []byte, entry ownership.Stored) error {
	for len(entry.State) > 0 {
		pointer := entry.Value
		pointer.Serial, pointer.State = RandomSerial(), nil
		err := d.replaceEntry(ctx, key, &entry, &pointer)
		if err == nil {
			return nil
		}
		if errors.Is(err, statestore.ErrDeposed) {
			entry, err = d.Read(ctx, 0, key)
		}
		if err != nil || entry.Placement != pointer.Placement {
			return coord.ErrNotCoordinator
		}
	}
	return nil
}
