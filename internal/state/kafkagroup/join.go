package kafkagroup

import (
	"math"
	"slices"
	"time"
)

// The first generation of an empty group starts gatherDelay after the last arrival, and at most maxGatherDelay after the
// first. Consumers that start together then need one rebalance, and the first of them does not get every partition.
const (
	gatherDelay    = 500 * time.Millisecond
	maxGatherDelay = 3 * time.Second
)

// Arrival is how a client comes by its member ID.
type Arrival uint8

const (
	// Known means that the client has sent the ID.
	Known Arrival = iota
	// Direct means that the ID is new, and that the client learns it when the join completes.
	Direct
	// Invited means that the ID is new, and that the client must join again with it. A client that loses its connection
	// during a rebalance then leaves no member behind.
	Invited
)

// JoinRequest asks to be a member of the next generation.
type JoinRequest struct {
	Profile
	Arrival      Arrival
	ProtocolType string
}

// Check returns an error if no group would accept the request.
func (r *JoinRequest) Check() error {
	switch {
	case r.SessionTimeout < MinSessionTimeout || r.SessionTimeout > MaxSessionTimeout:
		return reject(InvalidSessionTimeout, "session.timeout.ms must be between %v and %v, got %v", MinSessionTimeout, MaxSessionTimeout, r.SessionTimeout)
	case r.ProtocolType == "" || len(r.Protocols) == 0 || len(r.Protocols) > MaxProtocols:
		return reject(InconsistentGroupProtocol, "a member needs a protocol type and 1 to %d assignment strategies, got %.100q and %d",
			MaxProtocols, r.ProtocolType, len(r.Protocols))
	case r.ID == "":
		return ErrUnknownMember
	case len(r.ProtocolType) > MaxNameBytes || len(r.Instance) > MaxNameBytes ||
		slices.ContainsFunc(r.Protocols, func(p Protocol) bool { return len(p.Name) > MaxNameBytes }):
		return reject(InvalidRequest, "group.instance.id, the protocol type and the names of strategies must be at most %d bytes", MaxNameBytes)
	case r.size() > MaxMemberBytes:
		return reject(GroupMaxSizeReached, "a subscription must be at most %d bytes, got %d", MaxMemberBytes, r.size())
	}
	return nil
}

// Joined is the generation that a member has joined.
type Joined struct {
	Generation       int32
	Protocol, Leader string
	// Members is set for a leader that must compute the assignments. It is valid until the next change of the group.
	Members []*Member
}

// Join adds a member or takes it into the next generation. It returns nil, nil while that generation has not begun. The
// caller must then repeat the request with the arrival Known.
func (s *State) Join(now Time, r JoinRequest) (*Joined, error) {
	if err := r.Check(); err != nil {
		return nil, err
	}
	if s.brokerAssigns && s.phase != Empty {
		return nil, reject(InconsistentGroupProtocol, "the group's members use group.protocol=consumer: use that too, or stop them all first")
	}
	if r.RebalanceTimeout <= 0 { // the first version of the request has none
		r.RebalanceTimeout = r.SessionTimeout
	}
	r.RebalanceTimeout = min(r.RebalanceTimeout, MaxRebalanceTimeout)
	r.Topics = union(r.Topics)

	m, err := s.find(Caller{Member: r.ID, Instance: r.Instance, Identity: r.Identity})
	invitation := s.invited.byID[r.ID]
	switch holder := s.members.static(r.Instance); {
	case err == nil:
		err = s.rejoin(now, m, &r)
	case s.members.byID[r.ID] != nil:
	case r.Arrival != Known && holder != nil:
		return s.replace(now, holder, &r)
	case r.Arrival == Invited && r.Instance == "":
		return nil, s.invite(now, &r)
	case r.Arrival != Known, holder == nil && invitation != nil && invitation.Identity == r.Identity:
		m, err = s.admit(now, &r)
	}
	if err != nil {
		return nil, err
	}
	return s.await(now, m), nil
}

// await notes that m waits for a generation, and returns that generation if it has begun.
func (s *State) await(now Time, m *Member) *Joined {
	m.touch(now)
	if s.phase == PreparingRebalance && !m.joined {
		m.joined = true
		s.revision++
	}
	if s.advance(now); s.phase == PreparingRebalance {
		return nil
	}
	j := &Joined{Generation: s.generation, Protocol: s.protocol, Leader: s.members.list[0].ID}
	if j.Leader == m.ID {
		j.Members = s.members.list
	}
	return j
}

// checkLimits returns an error unless the group has room for a member with the given profile in place of old, which may be nil.
func (s *State) checkLimits(p *Profile, old *Member) error {
	count, size := len(s.members.list)+len(s.invited.list)+1, s.members.bytes+s.invited.bytes+p.size()
	if old != nil {
		count, size = count-1, size-old.size()
	}
	switch {
	case count > MaxMembers:
		return reject(GroupMaxSizeReached, "the group has reached the limit of %d members: run fewer consumers", MaxMembers)
	case size > MaxMemberBytes:
		return reject(GroupMaxSizeReached, "the subscriptions of the group's members would exceed %d bytes: divide its topics among several groups", MaxMemberBytes)
	}
	return nil
}

// checkFits is like checkLimits, and also requires a strategy in common with the other members.
func (s *State) checkFits(r *JoinRequest, old *Member) error {
	if err := s.checkLimits(&r.Profile, old); err != nil {
		return err
	}
	switch alone := !slices.ContainsFunc(s.members.list, func(m *Member) bool { return m != old }); {
	case alone:
		return nil
	case r.ProtocolType != s.protocolType:
		return reject(InconsistentGroupProtocol, "the group has the protocol type %q, not %q: use another group.id", s.protocolType, r.ProtocolType)
	case !slices.ContainsFunc(r.Protocols, func(p Protocol) bool { return s.allSupport(p.Name, old) }):
		return reject(InconsistentGroupProtocol, "the member supports no assignment strategy that all other members support: "+
			"check partition.assignment.strategy")
	}
	return nil
}

func (s *State) allSupport(protocol string, except *Member) bool {
	return !slices.ContainsFunc(s.members.list, func(m *Member) bool {
		_, ok := m.Metadata(protocol)
		return !ok && m != except
	})
}

// invite reserves a member ID for one session timeout.
func (s *State) invite(now Time, r *JoinRequest) error {
	if s.invited.byID[r.ID] != nil {
		return ErrMemberIDRequired
	}
	if err := s.checkFits(r, nil); err != nil {
		return err
	}
	m := &Member{Profile: Profile{ID: r.ID, Identity: r.Identity, SessionTimeout: r.SessionTimeout}}
	m.touch(now)
	s.invited.add(m)
	s.revision++
	return ErrMemberIDRequired
}

// admit adds a member, and starts a rebalance.
func (s *State) admit(now Time, r *JoinRequest) (*Member, error) {
	if err := s.checkFits(r, s.invited.byID[r.ID]); err != nil {
		return nil, err
	}
	s.uninvite(func(m *Member) bool { return m.ID == r.ID })
	if s.phase == Empty {
		s.gatherUntil = now.Elapsed + min(maxGatherDelay, r.RebalanceTimeout)
	}
	s.notBefore = min(now.Elapsed+gatherDelay, s.gatherUntil)
	m := &Member{Profile: r.Profile}
	s.members.add(m)
	s.protocolType, s.brokerAssigns = r.ProtocolType, false
	s.rebalance(now)
	return m, nil
}

// rejoin handles the join of a current member. An unchanged member has either missed the response or is still waiting for
// it, and causes no rebalance. The exception is the leader of a stable group, which joins when its topics have changed.
func (s *State) rejoin(now Time, m *Member, r *JoinRequest) error {
	r.Instance = m.Instance
	switch {
	case !m.sameInput(&r.Profile) || r.ProtocolType != s.protocolType:
		if err := s.update(now, m, r); err != nil {
			return err
		}
		s.rebalance(now)
	case s.phase == Stable && m == s.members.list[0]:
		s.rebalance(now)
	}
	return nil
}

// replace gives the place of a static member to its restarted process, and so fences the earlier one. In a stable group,
// the process inherits the assignment unless its subscription has changed.
func (s *State) replace(now Time, m *Member, r *JoinRequest) (*Joined, error) {
	_, supported := r.Metadata(s.protocol)
	inherits := s.phase == Stable && supported && r.ProtocolType == s.protocolType && slices.Equal(m.Topics, r.Topics)
	leader := s.members.list[0].ID
	if err := s.update(now, m, r); err != nil {
		return nil, err
	}
	s.uninvite(func(other *Member) bool { return other.ID == r.ID })
	m.commits = commitOrder{}
	if !inherits {
		s.rebalance(now)
		return s.await(now, m), nil
	}
	m.touch(now)
	// A restarted leader sees its old ID as the leader's, so it computes no assignments, which no member would fetch.
	return &Joined{Generation: s.generation, Protocol: s.protocol, Leader: leader}, nil
}

func (s *State) update(now Time, m *Member, r *JoinRequest) error {
	if err := s.checkFits(r, m); err != nil {
		return err
	}
	s.release(now, m)
	s.members.update(m, r.Profile)
	s.protocolType = r.ProtocolType
	return nil
}

// rebalance enters PreparingRebalance. A rebalance in progress keeps its deadline, so arrivals cannot prolong it.
func (s *State) rebalance(now Time) {
	s.revision++
	if s.phase != PreparingRebalance {
		s.phase = PreparingRebalance
		s.restartDeadline(now)
	}
}

func (s *State) restartDeadline(now Time) {
	s.deadline = now.Elapsed
	for _, m := range s.members.list {
		s.deadline = max(s.deadline, now.Elapsed+m.RebalanceTimeout)
	}
}

// GatherDelay returns how much longer a new group waits for further members. A waiting Join should be repeated then.
func (s *State) GatherDelay(now Time) time.Duration { return max(s.notBefore-now.Elapsed, 0) }

// advance begins the next generation if all members have joined.
func (s *State) advance(now Time) {
	members := s.members.list
	if s.phase != PreparingRebalance ||
		len(members) > 0 && (now.Elapsed < s.notBefore || slices.ContainsFunc(members, func(m *Member) bool { return !m.joined })) {
		return
	}
	s.generation = nextEpoch(s.generation)
	s.gatherUntil, s.notBefore = 0, 0
	s.revision++
	if len(members) == 0 {
		s.phase, s.protocol = Empty, ""
		return
	}
	s.phase, s.protocol = CompletingRebalance, s.vote()
	s.restartDeadline(now)
	for _, m := range members {
		m.joined, m.Assignment = false, nil
	}
}

// nextEpoch returns the positive generation or epoch that follows n.
func nextEpoch(n int32) int32 { return n%math.MaxInt32 + 1 }

// vote returns the common strategy that most members prefer. The leader's order breaks a tie.
func (s *State) vote() string {
	var common []string
	for _, p := range s.members.list[0].Protocols {
		if s.allSupport(p.Name, nil) {
			common = append(common, p.Name)
		}
	}
	votes := map[string]int{}
	for _, m := range s.members.list {
		first := slices.IndexFunc(m.Protocols, func(p Protocol) bool { return slices.Contains(common, p.Name) })
		votes[m.Protocols[first].Name]++
	}
	return slices.MaxFunc(common, func(a, b string) int { return votes[a] - votes[b] })
}

// SyncRequest asks for a member's assignment.
type SyncRequest struct {
	Caller
	// ProtocolType and Protocol are checked unless they are empty.
	ProtocolType, Protocol string
	// Assignments is set by the leader, and indexed by member ID.
	Assignments map[string][]byte
}

// Sync stores the leader's assignments, and returns the caller's. ready is false while the leader has not sent them, and
// the caller must then repeat the request.
func (s *State) Sync(now Time, r SyncRequest) (assignment []byte, ready bool, err error) {
	m, err := s.current(now, r.Caller)
	switch {
	case err != nil:
		return nil, false, err
	case s.phase == PreparingRebalance:
		return nil, false, ErrRebalancing
	case r.ProtocolType != "" && r.ProtocolType != s.protocolType, r.Protocol != "" && r.Protocol != s.protocol:
		return nil, false, reject(InconsistentGroupProtocol, "the generation uses the strategy %q of type %q", s.protocol, s.protocolType)
	case s.phase == CompletingRebalance && m == s.members.list[0]:
		err = s.assign(now, r.Assignments)
	}
	return m.Assignment, s.phase == Stable, err
}

func (s *State) assign(now Time, assignments map[string][]byte) error {
	size := 0
	for _, m := range s.members.list {
		size += len(assignments[m.ID])
	}
	if size > MaxAssignmentBytes {
		s.evictLeader(now) // the others would otherwise wait for the rebalance timeout
		return reject(MessageTooLarge, "the assignments of a group must be at most %d bytes, got %d: divide its topics among several groups",
			MaxAssignmentBytes, size)
	}
	for _, m := range s.members.list {
		m.Assignment = assignments[m.ID]
	}
	s.phase = Stable
	s.revision++
	return nil
}
