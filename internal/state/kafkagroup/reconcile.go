package kafkagroup

import (
	"maps"
	"time"
)

// reconciliation is a member's progress towards its target under the consumer protocol.
type reconciliation struct {
	// epoch fences its commits. Its heartbeats may have any since knownEpoch, because responses get lost.
	epoch, knownEpoch int32
	// ticket changes whenever an earlier heartbeat of the member may have become untrue.
	ticket Ticket
	// confirmed is set once it has reported its assignment as owned. Until then, every response repeats that.
	confirmed bool
	// away is set while a static member restarts.
	away bool

	// survey derives these from the slots. The member has a surplus if it owns partitions that it must give up, is revoking once
	// its assignment lacks some, and is waiting if it does not own all of its target.
	surplus, revoking, waiting bool
	revokeBy, rematchAt        time.Duration
}

// Epoch returns the epoch of a member of the consumer protocol.
func (m *Member) Epoch() int32 {
	if m.away {
		return RestartEpoch
	}
	return m.epoch
}

// report is the set of partitions that a member says it owns. It is nil if a heartbeat does not say.
type report map[partitionID]bool

func reportOf(owned []TopicPartitions) report {
	if owned == nil {
		return nil
	}
	r := report{}
	for _, t := range owned {
		for _, number := range t.Partitions {
			r[partitionID{t.ID, number}] = true
		}
	}
	return r
}

// reassign frees the partitions of former members, and begins an epoch with new targets.
func (s *State) reassign() {
	for _, p := range s.topics.slots() {
		if p.owner != nil && s.members.byID[p.owner.ID] != p.owner {
			p.owner, p.revoked = nil, false
		}
	}
	s.generation, s.protocol = nextEpoch(s.generation), preferredAssignor(s.members.list)
	s.topics.setTargets(s.protocol, s.members.list)
	s.noteProgress()
}

// noteProgress must follow every change of the slots or epochs.
func (s *State) noteProgress() {
	s.topics.trim()
	s.phase = s.survey()
	s.revision++
}

// survey sets the members' derived fields, and returns the phase.
func (s *State) survey() Phase {
	if len(s.members.list) == 0 {
		return Empty
	}
	phase := Stable
	for _, m := range s.members.list {
		if m.surplus, m.revoking, m.waiting = false, false, false; m.epoch != s.generation {
			phase = Reconciling
		}
	}
	for _, p := range s.topics.slots() {
		if p.owner == p.target && !p.revoked {
			continue
		}
		if phase = Reconciling; p.owner != nil {
			p.owner.surplus, p.owner.revoking = true, p.owner.revoking || p.revoked
		}
		if p.target != nil {
			p.target.waiting = true
		}
	}
	return phase
}

// reconcile takes a member as far towards its target as its report allows.
func (s *State) reconcile(now Time, m *Member, owned report) {
	for m.surplus {
		if !m.revoking {
			s.revoke(now, m)
		}
		if !s.freeRevoked(m, owned) {
			return
		}
	}
	if granted := m.waiting && s.grant(m); granted || m.epoch != s.generation {
		m.epoch = s.generation
		s.noteProgress()
	}
}

// revoke removes a member's surplus from its assignment. It keeps its epoch, so that it can still commit those partitions.
func (s *State) revoke(now Time, m *Member) {
	for _, p := range s.topics.slots() {
		if p.owner == m && p.target != m {
			p.revoked = true
		}
	}
	m.revokeBy, m.confirmed = now.Elapsed+m.RebalanceTimeout, false
	s.renewTicket(m)
	s.noteProgress()
}

// freeRevoked frees a member's revoked partitions if it has given them all up, and reports whether it has.
func (s *State) freeRevoked(m *Member, owned report) bool {
	if owned == nil {
		return false
	}
	for id, p := range s.topics.slots() {
		if p.owner == m && p.revoked && owned[id] {
			return false
		}
	}
	for _, p := range s.topics.slots() {
		if p.owner == m && p.revoked {
			p.owner, p.revoked = nil, false
		}
	}
	m.epoch = nextEpoch(m.epoch) // its earlier commits must not follow those of the next owners
	s.noteProgress()
	return true
}

// grant gives a member the free partitions of its target, and reports whether there were any.
func (s *State) grant(m *Member) (granted bool) {
	for _, p := range s.topics.slots() {
		if p.target == m && p.owner == nil {
			p.owner, p.since, granted = m, s.generation, true
		}
	}
	if granted {
		m.confirmed = false
		s.renewTicket(m)
	}
	return granted
}

func (s *State) renewTicket(m *Member) {
	m.ticket = m.ticket.next(uint64(s.generation))
	s.revision++
}

// confirm notes whether a current report shows that the member knows its assignment. If not, the response makes that report obsolete.
func (s *State) confirm(m *Member, owned report) {
	if !maps.Equal(owned, reportOf(s.topics.assignment(m))) {
		m.confirmed = false
		s.renewTicket(m)
	} else if !m.confirmed {
		m.confirmed = true
		s.revision++
	}
}

// acceptsEpoch reports whether a heartbeat has the member's epoch, or an earlier one that lost responses explain.
func (s *State) acceptsEpoch(m *Member, epoch int32, owned report) bool {
	if m.away || epoch < m.knownEpoch || epoch >= m.epoch {
		return epoch == m.Epoch()
	}
	rightful := 0
	for id, p := range s.topics.slots() {
		if p.owner == m && owned[id] {
			rightful++
		}
	}
	return rightful == len(owned)
}
