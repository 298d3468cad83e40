package control

import "time"

// transferTimeout limits how long a closing driver waits for other members to take over its leaderships.
const farewell = time.Second

// transferLeaderships hands over the groups that a closing driver leads, so that the other members need not
// wait for an election timeout. It skips a group until its in-flight proposals have completed, because their
// outcome would otherwise be unknown.
func (d *Driver) leave() {
	if d.err != nil || d.refused != nil {
		return
	}
	for _, id := range d.order {
		if p := d.replicas[id]; p.leading && p.accompanied() && len(p.waiting) == 0 {
			p.left = true
			_ = d.host.HandOver(id) // leadership may just have been lost
		}
	}
}

// transferPending reports whether a closing driver must keep running to complete a leadership transfer.
func (d *Driver) missed() bool {
	if d.err != nil || d.farewell <= 0 {
		return false
	}
	for _, p := range d.replicas {
		// The transfer target may need this store's vote, so wait until a new leader is known.
		if p.leading && p.accompanied() || p.left && p.leader.IsZero() {
			return true
		}
	}
	return false
}

// hasOtherVoters reports whether any other store votes in the group.
func (p *replica) accompanied() bool {
	m := &p.meta.Membership
	return len(m.State.Voters) > 1 || !m.Voter(p.self)
}
