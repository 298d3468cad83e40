// Package kafkagroup is the state machine of a Kafka consumer group. It is pure: time is an input, and it does no I/O.
//
// All members of a group use the same one of two protocols. [State.Beat] describes the consumer protocol. Under the classic one,
// the clients compute the assignments. The group only gathers its members into numbered generations, and passes their
// subscriptions to the leader and the leader's assignments back. It treats both as opaque bytes, so eager and
// cooperative rebalancing are the same to it.
//
//	Empty ──► PreparingRebalance ──► CompletingRebalance ──► Stable
//	  ▲          │    ▲  all have joined,   │    the leader     │
//	  └──────────┘    │  or the timeout     │    has synced     │
//	  no member left  └─────────────────────┴───────────────────┘
//	                    a member joins, changes or is removed
//
// Everything except the timers is stored. A driver must not send a response before the Revision that produced it is
// durable. A new coordinator then continues from any phase, and no client has seen anything that it lacks.
//
// Join and Sync never block. They report that the member must wait, and the driver repeats the call, which is
// idempotent and counts as a heartbeat.
package kafkagroup

import (
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
)

// Limits of a group. The four sizes together keep its state within one value of a state store.
const (
	// MaxMembers includes the clients that have been given a member ID and have not joined yet.
	MaxMembers = 2000
	// MaxMemberBytes limits the names and subscriptions of all members, and MaxAssignmentBytes their assignments.
	MaxMemberBytes     = 4 << 20
	MaxAssignmentBytes = 1 << 20
	// MaxOffsetBytes limits the committed and the pending offsets. Each counts as offsetOverhead bytes plus its metadata.
	MaxOffsetBytes = 2 << 20
	// MaxProducerBytes limits the transactional producers. Each counts as producerOverhead bytes plus its names.
	MaxProducerBytes = 512 << 10
	// MaxOffsetMetadata limits the metadata of one offset.
	MaxOffsetMetadata = 4096
	// MaxProtocols limits the assignment strategies of one member, and MaxNameBytes their names and the protocol type.
	MaxProtocols = 32
	MaxNameBytes = 255

	MinSessionTimeout = time.Second
	MaxSessionTimeout = time.Hour
	// MaxRebalanceTimeout replaces any longer timeout, because clients use the largest integer for "none".
	MaxRebalanceTimeout = 24 * time.Hour
)

// ConsumerProtocol is the protocol type of consumers, whose subscriptions name topics.
const ConsumerProtocol = "consumer"

// Phase is the state of a group's membership.
type Phase uint8

const (
	// Empty means that the group has no members. It may have offsets.
	Empty Phase = iota
	// PreparingRebalance means that the group waits for its members to join the next generation.
	PreparingRebalance
	// CompletingRebalance means that a generation has begun, and waits for its leader's assignments.
	CompletingRebalance
	// Stable means that the generation has its assignments.
	Stable
	// Reconciling means that some members of the consumer protocol have yet to reach their targets.
	Reconciling
)

// String returns Kafka's name for the phase.
func (p Phase) String() string {
	return [...]string{"Empty", "PreparingRebalance", "CompletingRebalance", "Stable", "Reconciling"}[p]
}

// Time is the current time on two clocks.
type Time struct {
	// Elapsed drives the timeouts, which start again at each coordinator.
	Elapsed time.Duration
	// Cluster dates the last use of offsets, which is stored.
	Cluster ident.Timestamp
}

// State is one group. The zero value is not usable; see New and Load.
type State struct {
	phase      Phase
	generation int32
	// protocolType is shared by all members. protocol is the strategy of the current generation.
	protocolType, protocol string
	// members is in order of arrival. The first is the leader.
	members roster
	// invited holds the clients that have been given a member ID, with which they have yet to join.
	invited roster
	// brokerAssigns is set if the last members have used the consumer protocol. The generation is then the group's epoch, and
	// the strategy its assignor.
	brokerAssigns bool
	topics        topicTable
	offsets       offsetTable
	producers     []*producer
	pending       pendingOffsets
	// standalone orders the commits from outside the group.
	standalone standaloneOrder
	// consumer is the identity that has last committed as a consumer of the group, or empty if that is not known.
	consumer string
	// used is the time of the last commit or removal of a member.
	used ident.Timestamp

	revision uint64
	// deadline is when the phase of a rebalance times out. The join phase does not end before notBefore.
	deadline, notBefore time.Duration
	// gatherUntil limits how far new members can postpone notBefore.
	gatherUntil time.Duration
}

// New returns an empty group.
func New(now Time) *State { return &State{used: now.Cluster} }

// Phase returns the group's phase.
func (s *State) Phase() Phase { return s.phase }

// Generation returns the number of the current generation.
func (s *State) Generation() int32 { return s.generation }

// Protocol returns the members' protocol type, and the strategy of the current generation.
func (s *State) Protocol() (protocolType, name string) { return s.protocolType, s.protocol }

// Members returns the members, which the caller must not modify.
func (s *State) Members() []*Member { return s.members.list }

// SessionTimeout returns the session timeout of a member, or 0 if there is no such member.
func (s *State) SessionTimeout(member string) time.Duration {
	if m := s.members.byID[member]; m != nil {
		return m.SessionTimeout
	}
	return 0
}

// HasTimers reports whether Expire or DueTxns has any timeout to watch.
func (s *State) HasTimers() bool {
	return len(s.members.list)+len(s.invited.list) > 0 || s.openProducer() != nil
}

// CheckDeletable returns an error if the group has members, or a transaction that might yet commit offsets.
func (s *State) CheckDeletable() error {
	if len(s.members.list) > 0 {
		return ErrNotEmpty
	}
	if p := s.openProducer(); p != nil {
		return reject(NonEmptyGroup, "the group is part of an open transaction of %q: wait for its end, or abort it", p.Txn.ID)
	}
	return nil
}

// Revision returns a number that increases whenever the result of Append changes.
func (s *State) Revision() uint64 { return s.revision }

// Subscriptions returns the sorted names of the topics to which the members subscribe.
func (s *State) Subscriptions() []string {
	var names []string
	for _, m := range s.members.list {
		names = append(names, m.Topics...)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// SubscriptionOf returns the sorted names of the topics to which a member subscribes. The caller must not modify them.
func (s *State) SubscriptionOf(member string) []string {
	if m := s.members.byID[member]; m != nil {
		return m.Topics
	}
	return nil
}

// SubscriptionGrowth returns the bytes of those names to which a member does not subscribe yet. It is 0 for an unknown member.
func (s *State) SubscriptionGrowth(member string, topics []string) (n int) {
	for _, topic := range topics {
		if m := s.members.byID[member]; m != nil && !m.subscribes(topic) {
			n += len(topic)
		}
	}
	return n
}

// MemoryBytes estimates the memory that the state holds.
func (s *State) MemoryBytes() int {
	const perMember, perPartitionOrder = 512, 96
	n := s.members.bytes + s.invited.bytes + perMember*(len(s.members.list)+len(s.invited.list))
	for _, m := range s.members.list {
		n += len(m.Assignment)
	}
	n += 2*(s.producerBytes()+s.pending.size()) + 3*s.topics.size() // these are larger decoded than encoded
	return n + s.offsets.size() + perPartitionOrder*len(s.standalone.partitions)
}

// Caller is the sender of a request, as it describes itself.
type Caller struct {
	Member string
	// Instance is the group.instance.id of a static member.
	Instance string
	// Identity is the name under which the client has logged in.
	Identity   string
	Generation int32
}

// find returns the member that sent a request. Member IDs are visible to everyone who may describe the group, so a
// member is also bound to its identity.
func (s *State) find(c Caller) (*Member, error) {
	if holder := s.members.static(c.Instance); holder != nil && holder.ID != c.Member {
		return nil, ErrFencedInstance
	}
	m := s.members.byID[c.Member]
	if m == nil || m.Identity != c.Identity || c.Instance != "" && m.Instance != c.Instance {
		return nil, ErrUnknownMember
	}
	return m, nil
}

// current is like find, but also requires the current generation of the classic protocol. It extends the member's session.
func (s *State) current(now Time, c Caller) (*Member, error) {
	if s.brokerAssigns {
		return nil, ErrUnknownMember
	}
	m, err := s.find(c)
	if err != nil {
		return nil, err
	}
	if c.Generation != s.generation {
		return nil, ErrIllegalGeneration
	}
	m.touch(now)
	return m, nil
}

// Heartbeat extends a member's session. It returns ErrRebalancing if the member must join again.
func (s *State) Heartbeat(now Time, c Caller) error {
	_, err := s.current(now, c)
	if err == nil && s.phase == PreparingRebalance {
		return ErrRebalancing
	}
	return err
}

// Leave removes a member, which is named by its ID, its instance or both. Administrators remove members too, so the
// caller must have checked the client's permission.
func (s *State) Leave(now Time, id, instance string) error {
	m := s.members.byID[id]
	if instance != "" {
		if m = s.members.static(instance); m != nil && id != "" && m.ID != id {
			return ErrFencedInstance
		}
	}
	switch {
	case m != nil:
		s.evict(now, func(other *Member) bool { return other == m })
	case s.invited.byID[id] != nil:
		s.uninvite(func(other *Member) bool { return other.ID == id })
	default:
		return ErrUnknownMember
	}
	return nil
}

// Expire removes the members whose sessions have ended or that hold up a rebalance for too long.
func (s *State) Expire(now Time) {
	expired := func(m *Member) bool { return now.Elapsed >= m.expires }
	s.uninvite(expired)
	s.evict(now, expired)
	switch {
	case s.brokerAssigns:
		s.evict(now, func(m *Member) bool { return m.revoking && now.Elapsed >= m.revokeBy })
	case now.Elapsed < s.deadline:
	case s.phase == PreparingRebalance:
		s.evict(now, func(m *Member) bool { return !m.joined })
	case s.phase == CompletingRebalance:
		s.evictLeader(now)
	}
	s.advance(now)
}

// EndSessions removes all members and restarts the retention of the offsets. It is for a state from a backup, whose
// members may have been in later generations, and whose age does not show when it was last used.
func (s *State) EndSessions(now Time) {
	all := func(*Member) bool { return true }
	s.uninvite(all)
	s.evict(now, all)
	s.offsets.touch(now.Cluster, func(string) bool { return true })
	s.used, s.standalone = now.Cluster, standaloneOrder{}
	s.revision++
}

func (s *State) uninvite(match func(*Member) bool) {
	if len(s.invited.remove(match)) > 0 {
		s.revision++
	}
}

// evict removes the matching members, and rebalances if there were any.
func (s *State) evict(now Time, match func(*Member) bool) {
	gone := s.members.remove(match)
	if len(gone) == 0 {
		return
	}
	for _, m := range gone {
		s.release(now, m)
	}
	if s.brokerAssigns {
		s.reassign()
		return
	}
	s.rebalance(now)
	s.advance(now)
}

func (s *State) evictLeader(now Time) {
	leader := s.members.list[0]
	s.evict(now, func(m *Member) bool { return m == leader })
}

// release starts the retention of the offsets that a member's subscription has kept.
func (s *State) release(now Time, m *Member) {
	s.offsets.touch(now.Cluster, func(topic string) bool { return s.Reads(m, topic) })
	s.used = now.Cluster
	s.revision++
}
