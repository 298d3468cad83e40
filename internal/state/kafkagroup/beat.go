package kafkagroup

import (
	"slices"
	"time"
)

// The epochs with which a heartbeat joins the group, leaves it, or announces the restart of a static member.
const (
	JoinEpoch    = 0
	LeaveEpoch   = -1
	RestartEpoch = -2
)

// Under the consumer protocol, the broker sets the timing. The first two are Kafka's defaults.
const (
	beatSessionTimeout = 45 * time.Second
	beatInterval       = 5 * time.Second
	// waitingBeatInterval applies to a member that waits for partitions, which are unread from their release until its next heartbeat.
	waitingBeatInterval = 500 * time.Millisecond
	// rematchInterval has a pattern matched again at each ordinary heartbeat.
	rematchInterval = beatInterval - time.Second
)

// BeatRequest is a heartbeat of the consumer protocol. A field that is nil or negative has not changed since the last one.
type BeatRequest struct {
	// Caller has the member's epoch as its Generation.
	Caller
	Ticket                  Ticket
	ClientID, Host          string
	RebalanceTimeout        time.Duration
	Rack, Assignor, Pattern *string
	// Named lists the topics to which the member subscribes by name. Matches accompanies Pattern.
	Named, Matches []string
	Owned          []TopicPartitions
}

// Check returns an error if no group would accept the request.
func (r *BeatRequest) Check() error {
	switch {
	case r.Member == "" || max(len(r.Member), len(r.Instance)) > MaxNameBytes || r.Rack != nil && len(*r.Rack) > MaxNameBytes:
		return reject(InvalidRequest, "the member ID, group.instance.id and client.rack must have 1 to %d bytes", MaxNameBytes)
	case r.Generation < RestartEpoch:
		return reject(InvalidRequest, "the member epoch must be at least %d, got %d", RestartEpoch, r.Generation)
	case r.Generation == JoinEpoch && (!r.isFull() || len(r.Owned) > 0):
		return reject(InvalidRequest, "the first heartbeat must have a rebalance timeout, a subscription and an empty list of partitions")
	case r.Assignor != nil && *r.Assignor != uniformAssignor && *r.Assignor != rangeAssignor:
		return reject(UnsupportedAssignor, "group.remote.assignor must be %s or %s, got %.100q", uniformAssignor, rangeAssignor, *r.Assignor)
	}
	return nil
}

// isFull reports whether the request states everything, as clients do at first and after each error.
func (r *BeatRequest) isFull() bool {
	return r.RebalanceTimeout >= 0 && (r.Named != nil || r.Pattern != nil) && r.Owned != nil
}

// profile returns a member's profile after the request.
func (r *BeatRequest) profile(p Profile) Profile {
	if r.Generation == JoinEpoch {
		p = Profile{ID: r.Member, Instance: r.Instance, Identity: r.Identity, ClientID: r.ClientID, Host: r.Host, SessionTimeout: beatSessionTimeout}
	}
	if r.RebalanceTimeout >= 0 {
		p.RebalanceTimeout = min(r.RebalanceTimeout, MaxRebalanceTimeout)
	}
	if r.Rack != nil {
		p.Rack = *r.Rack
	}
	if r.Assignor != nil {
		p.Assignor = *r.Assignor
	}
	if r.Named != nil {
		p.Named = union(r.Named)
	}
	if r.Pattern != nil {
		p.Pattern, p.Matches = *r.Pattern, union(r.Matches)
	}
	if r.Named != nil || r.Pattern != nil {
		p.Topics = union(p.Named, p.Matches)
	}
	return p
}

// sameStatement reports whether two profiles of the consumer protocol agree in all that affects the group.
func (p *Profile) sameStatement(o *Profile) bool {
	return p.ID == o.ID && p.Instance == o.Instance && p.RebalanceTimeout == o.RebalanceTimeout && p.Rack == o.Rack && p.Assignor == o.Assignor &&
		p.Pattern == o.Pattern && slices.Equal(p.Named, o.Named) && slices.Equal(p.Matches, o.Matches)
}

// BeatResult is the response to a heartbeat.
type BeatResult struct {
	Epoch    int32
	Ticket   Ticket
	Interval time.Duration
	// Assigned is nil if the member knows its assignment.
	Assigned []TopicPartitions
	// Named lists the topics to which the member subscribes by name. The caller must not modify it.
	Named []string
	// Rematch is the member's pattern if it is time to call Match.
	Rematch string
}

// BrokerAssigns reports whether the group's last members have used the consumer protocol.
func (s *State) BrokerAssigns() bool { return s.brokerAssigns }

// Beat serves the only request of the consumer protocol (KIP-848), with which members join, stay and leave.
//
// Each change of the members, their subscriptions or their topics begins an epoch, in which the assignor gives every partition a target.
// The members then follow independently. A member first gives up what is not in its target, and reports that. It then enters the
// epoch, and is granted each partition of its target once that has no owner. So no partition ever has two, and the others are
// consumed throughout.
//
// A late heartbeat could report a partition as given up that the member has been granted since, or bring back an old subscription.
// It therefore needs the current Ticket for either.
func (s *State) Beat(now Time, r BeatRequest, c Catalog) (BeatResult, error) {
	if err := r.Check(); err != nil {
		return BeatResult{}, err
	}
	owned := reportOf(r.Owned)
	m, err := s.sender(&r, owned)
	if err != nil {
		return BeatResult{}, err
	}
	if r.Generation < JoinEpoch {
		return BeatResult{Epoch: r.Generation}, s.depart(now, m, r.Generation)
	}
	profile := r.profile(m.Profile)
	changed, current := m.away || !profile.sameStatement(&m.Profile), m.ID != r.Member || m.ticket == r.Ticket
	if !current {
		s.renewTicket(m) // the member's last connection may have a heartbeat in flight
	}
	if changed && !current {
		return BeatResult{}, m.ticket.challenge()
	}
	if err := s.subscribe(now, m, profile, c); err != nil {
		return BeatResult{}, err
	}
	if m.touch(now); m.surplus && !current {
		return BeatResult{}, m.ticket.challenge()
	}
	if changed {
		m.away = false
		s.renewTicket(m)
	}
	before := m.epoch
	if s.reconcile(now, m, owned); m.epoch != before && r.Generation != JoinEpoch {
		m.knownEpoch = r.Generation
	}
	if current && owned != nil {
		s.confirm(m, owned)
	}
	return s.respond(now, m, &r), nil
}

// sender returns the member that a heartbeat is from or replaces. For a new one, it returns a blank that is not in the group.
func (s *State) sender(r *BeatRequest, owned report) (*Member, error) {
	joins, holder := r.Generation == JoinEpoch, s.members.static(r.Instance)
	switch {
	case !s.brokerAssigns && !joins:
		return nil, ErrUnknownMember
	case !s.brokerAssigns && s.phase != Empty:
		return nil, reject(GroupIDNotFound, "the group's members use group.protocol=classic: use that too, or stop them all first")
	case !joins || s.members.byID[r.Member] != nil:
		m, err := s.find(r.Caller)
		if err == nil && r.Generation > JoinEpoch && !s.acceptsEpoch(m, r.Generation, owned) {
			return nil, ErrFencedEpoch
		}
		return m, err
	case holder == nil:
		return &Member{}, nil
	case !holder.away:
		return nil, reject(UnreleasedInstanceID, "another member has the group.instance.id %q: close it, or wait %v after its last heartbeat",
			r.Instance, beatSessionTimeout)
	}
	return holder, nil
}

// depart removes a member, or keeps the assignment of a static one for a session timeout.
func (s *State) depart(now Time, m *Member, epoch int32) error {
	switch {
	case epoch == LeaveEpoch:
		return s.Leave(now, m.ID, "")
	case m.Instance == "":
		return reject(InvalidRequest, "only a member with a group.instance.id can leave with the epoch %d", RestartEpoch)
	case m.revoking:
		s.freeRevoked(m, report{})
	}
	m.away, m.confirmed, m.commits = true, false, commitOrder{}
	m.touch(now)
	s.renewTicket(m)
	return nil
}

// subscribe gives a result of sender its profile, and looks its topics up. It begins an epoch if the assignor's input has changed.
func (s *State) subscribe(now Time, m *Member, p Profile, c Catalog) error {
	old := s.members.byID[m.ID]
	if err := s.checkLimits(&p, old); err != nil {
		return err
	}
	topics, growth := s.topics.changes(p.Topics, c)
	if growth > 0 && s.topics.size()+growth > MaxAssignmentBytes {
		return reject(GroupMaxSizeReached, "the assignments of a group must be at most %d bytes, at %d for each partition: "+
			"divide its topics among several groups", MaxAssignmentBytes, slotBytes)
	}
	sameInput := old != nil && len(topics) == 0 && m.Assignor == p.Assignor && slices.Equal(m.Topics, p.Topics)
	if old == nil {
		s.uninvite(func(*Member) bool { return true })
		s.brokerAssigns, s.protocolType = true, ConsumerProtocol
		m.Profile, m.knownEpoch = p, nextEpoch(s.generation)
		s.members.add(m)
	} else if !p.sameStatement(&m.Profile) {
		found := p.newMatches(&m.Profile)
		s.release(now, m)
		s.members.update(m, p)
		if len(found) > 0 && s.shareMatches(m, found) {
			sameInput = false
		}
	}
	for _, t := range topics {
		s.topics.apply(t)
	}
	if !sameInput {
		s.reassign()
	}
	return nil
}

func (s *State) respond(now Time, m *Member, r *BeatRequest) BeatResult {
	res := BeatResult{Epoch: m.epoch, Ticket: m.ticket, Interval: beatInterval, Named: m.Named}
	if m.waiting {
		res.Interval = waitingBeatInterval
	}
	if !m.confirmed || r.isFull() || r.Ticket != m.ticket {
		res.Assigned = s.topics.assignment(m)
	}
	if r.Pattern == nil && now.Elapsed >= m.rematchAt {
		res.Rematch, m.rematchAt = m.Pattern, now.Elapsed+rematchInterval
	}
	return res
}

// Match replaces the topics that a member's pattern matches, unless the pattern has changed. The group cannot find them itself,
// because they depend on the member's permissions.
func (s *State) Match(now Time, c Caller, pattern string, matches []string, catalog Catalog) error {
	m, err := s.find(c)
	if err != nil || pattern == "" || m.Pattern != pattern {
		return err
	}
	p := m.Profile
	p.Matches, p.Topics = union(matches), union(p.Named, matches)
	return s.subscribe(now, m, p, catalog)
}

// newMatches returns the topics that an unchanged pattern has begun to match since the old profile.
func (p *Profile) newMatches(old *Profile) []string {
	if p.Pattern != old.Pattern {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(p.Matches), func(topic string) bool {
		_, known := slices.BinarySearch(old.Matches, topic)
		return known
	})
}

// shareMatches adds a member's new matches to the members with the same pattern and identity, and reports whether any lacked them.
// The finder would otherwise be granted a new topic alone, and each further member that found it would move partitions again.
func (s *State) shareMatches(finder *Member, found []string) (added bool) {
	for _, m := range s.members.list {
		if m.Pattern != finder.Pattern || m.Identity != finder.Identity {
			continue
		}
		p := m.Profile
		p.Matches, p.Topics = union(p.Matches, found), union(p.Topics, found)
		if len(p.Matches) > len(m.Matches) && s.checkLimits(&p, m) == nil {
			s.members.update(m, p)
			added = true
		}
	}
	return added
}
