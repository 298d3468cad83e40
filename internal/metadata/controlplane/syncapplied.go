package controlplane

import (
	"context"
	"maps"
	"slices"

	"github.com/quirelog/quire/internal/metadata/multiraft"
	"github.com/quirelog/quire/status"
)

// appliedSync is a waiting call of SyncApplied.
type appliedSync struct {
	// missing holds the applied index of each group whose durable commit index is still lower.
	missing map[multiraft.GroupID]uint64
	done    chan error
}

// SyncApplied waits until a restart of this store would begin with at least the catalog that it has now. Otherwise a
// crash can take the local catalog back by the last second, until the store hears from a leader again.
func (c *Control) SyncApplied(ctx context.Context) error {
	d, s := c.driver, appliedSync{map[multiraft.GroupID]uint64{}, make(chan error, 1)}
	posted := d.inbox.post(func() {
		for id, p := range d.replicas {
			s.missing[id] = p.meta.Index
		}
		if d.syncs = append(d.syncs, s); d.err != nil {
			d.failSyncs(d.err)
		}
	})
	if !posted {
		return errClosed
	}
	select {
	case err := <-s.done:
		return err
	case <-ctx.Done():
		return status.New(status.Unavailable, "timed out waiting for the control plane log to be synced: %w", ctx.Err())
	}
}

// advanceSyncs requests the writes that the calls of SyncApplied wait for, and completes the calls that need no more.
func (d *Driver) advanceSyncs() {
	d.syncs = slices.DeleteFunc(d.syncs, func(s appliedSync) bool {
		for _, id := range slices.Sorted(maps.Keys(s.missing)) {
			if d.host.SyncCommit(id, s.missing[id]) {
				delete(s.missing, id)
			}
		}
		if len(s.missing) == 0 {
			s.done <- nil
		}
		return len(s.missing) == 0
	})
}

func (d *Driver) failSyncs(err error) {
	for _, s := range d.syncs {
		s.done <- err
	}
	d.syncs = nil
}
