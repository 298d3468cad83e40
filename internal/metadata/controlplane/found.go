package controlplane

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/status"
)

// Found creates the catalog of a new cluster, with this store as its only voter, and returns when that is durable. It
// is for a store that was opened without voters, and fails with status.ConditionFailed if the store has become a member
// of a group since.
func (c *Control) Found() error {
	d, done := c.driver, make(chan error, 1)
	if !d.inbox.post(func() { done <- d.foundLate() }) {
		return errClosed
	}
	return <-done
}

// foundLate bootstraps the configured Raft groups on a driver that was opened without any, replacing its empty
// log with a new one. It blocks the driver's goroutine on disk I/O, which is harmless while there are no
// groups. A crash leaves either the empty log or the complete new one.
func (d *Driver) foundLate() error {
	switch {
	case d.err != nil:
		return d.err
	case d.closing:
		return errClosed
	case len(d.replicas) > 0 || d.outstanding > 0 || d.rolling != nil:
		return status.New(status.ConditionFailed, "cannot found a cluster: this store is already being added to one")
	}
	err := d.found([]ident.StoreID{d.store.Identity()})
	if err == nil {
		err = d.start()
	}
	if err != nil {
		d.fail(err)
	}
	return err
}
