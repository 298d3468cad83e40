package controlplane

import (
	"time"

	"github.com/quirelog/quire/internal/base/ident"
)

// transferTimeout limits how long a closing driver waits for other members to take over its leaderships.
const transferTimeout = time.Second

// transferLeaderships hands over the groups that a closing driver leads, so that the other members need not
// wait for an election timeout. It skips a group until its in-flight proposals have completed, because their
// outcome would otherwise be unknown.
func (d *Driver) transferLeaderships() {
	if d.err != nil || d.rejected != nil {
		return
	}
	for _, id := range d.order {
		if p := d.replicas[id]; p.leading && p.hasOtherVoters() && len(p.waiting) == 0 {
			p.transferred = true
			_ = d.host.TransferToBestVoter(id) // leadership may just have been lost
		}
	}
}

// transferPending reports whether a closing driver must keep running to complete a leadership transfer.
func (d *Driver) transferPending() bool {
	if d.err != nil || d.transferTimeLeft <= 0 {
		return false
	}
	for _, p := range d.replicas {
		// The transfer target may need this store's vote, so wait until a new leader is known.
		if p.leading && p.hasOtherVoters() || p.transferred && p.leader.IsZero() {
			return true
		}
	}
	return false
}

// hasOtherVoters reports whether any other store votes in the group.
func (p *replica) hasOtherVoters() bool {
	m := &p.meta.Membership
	return len(m.State.Voters) > 1 || !m.Voter(p.self)
}

// Yield starts to transfer the leadership of all groups that this store leads, to any voters except the given ones. It
// does not block, and a transfer may fail, so the caller should repeat it.
func (c *Control) Yield(except ...ident.StoreID) {
	d := c.driver
	d.inbox.post(func() {
		for _, id := range d.order {
			if d.err == nil && d.replicas[id].leading {
				_ = d.host.TransferToBestVoter(id, except...) // leadership may just have been lost
			}
		}
	})
}
