package kafkagroup

import (
	"bytes"
	"cmp"
	"iter"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
)

const (
	// OffsetRetention is how long a topic's offsets are kept after the last commit or subscription.
	OffsetRetention = 7 * 24 * time.Hour
	// UnusedRetention is how long a group without members and offsets is kept.
	UnusedRetention = 10 * time.Minute
	// offsetOverhead is an upper bound of the encoded size of an offset without its metadata, and of a topic without its name.
	offsetOverhead = 32
)

// Offset is the committed position in one partition.
type Offset struct {
	Partition int32
	Offset    int64
	Metadata  string
}

// TopicOffsets holds offsets of one topic. They belong to its ID, so a new topic with the same name has none.
type TopicOffsets struct {
	ID   ident.TopicID
	Name string
	// Offsets is sorted by partition in the results of a State.
	Offsets []Offset

	used ident.Timestamp
}

// Find returns the offset of a partition.
func (t *TopicOffsets) Find(partition int32) (Offset, bool) {
	if i, ok := t.search(partition); ok {
		return t.Offsets[i], true
	}
	return Offset{}, false
}

func (t *TopicOffsets) search(partition int32) (int, bool) {
	return slices.BinarySearchFunc(t.Offsets, partition, func(o Offset, p int32) int { return cmp.Compare(o.Partition, p) })
}

// offsetTable holds the offsets of a group, sorted by topic ID. No topic is empty.
type offsetTable []TopicOffsets

func (t offsetTable) search(id ident.TopicID) (int, bool) {
	return slices.BinarySearchFunc(t, id, func(o TopicOffsets, id ident.TopicID) int { return bytes.Compare(o.ID[:], id[:]) })
}

func (t offsetTable) of(id ident.TopicID) *TopicOffsets {
	if i, ok := t.search(id); ok {
		return &t[i]
	}
	return &TopicOffsets{}
}

func (t offsetTable) size() (n int) {
	for i := range t {
		n += offsetOverhead + len(t[i].Name)
		for _, o := range t[i].Offsets {
			n += offsetOverhead + len(o.Metadata)
		}
	}
	return n
}

func (t offsetTable) touch(now ident.Timestamp, match func(name string) bool) {
	for i := range t {
		if match(t[i].Name) {
			t[i].used = now
		}
	}
}

// partitionsOf yields the partitions of a commit with their new offsets.
func partitionsOf(commit []TopicOffsets) iter.Seq2[partitionID, int64] {
	return func(yield func(partitionID, int64) bool) {
		for i := range commit {
			for _, o := range commit[i].Offsets {
				if !yield(partitionID{commit[i].ID, o.Partition}, o.Offset) {
					return
				}
			}
		}
	}
}

// rewinds reports whether an offset is below the committed one of its partition.
func (t offsetTable) rewinds(p partitionID, offset int64) bool {
	old, ok := t.of(p.topic).Find(p.number)
	return ok && offset < old.Offset
}

// growth returns an upper bound of the bytes that a commit would add.
func (t offsetTable) growth(commit []TopicOffsets) (growth int) {
	for i := range commit {
		stored := t.of(commit[i].ID)
		if len(stored.Offsets) == 0 {
			growth += offsetOverhead + len(commit[i].Name)
		}
		for _, o := range commit[i].Offsets {
			if old, ok := stored.Find(o.Partition); ok {
				growth += max(len(o.Metadata)-len(old.Metadata), 0)
			} else {
				growth += offsetOverhead + len(o.Metadata)
			}
		}
	}
	return growth
}

func (t *offsetTable) put(now ident.Timestamp, commit *TopicOffsets) {
	if len(commit.Offsets) == 0 {
		return
	}
	at, ok := t.search(commit.ID)
	if !ok {
		*t = slices.Insert(*t, at, TopicOffsets{ID: commit.ID, Name: commit.Name})
	}
	topic := &(*t)[at]
	topic.used = now
	for _, o := range commit.Offsets {
		if i, ok := topic.search(o.Partition); ok {
			topic.Offsets[i] = o
		} else {
			topic.Offsets = slices.Insert(topic.Offsets, i, o)
		}
	}
}

// IsStandalone reports whether a commit comes from outside the group: from a consumer that assigns its own partitions, or
// from an administrator.
func (c Caller) IsStandalone() bool { return c.Generation < 0 }

var errOffsetsTooLarge = reject(InvalidCommitOffsetSize, "the offsets of a group must be at most %d bytes, at %d bytes plus metadata each: "+
	"delete those of unused topics, or commit less metadata", MaxOffsetBytes, offsetOverhead)

// committer returns the member that sent a commit, if its generation or epoch is the current one. A heartbeat can raise the epoch
// while a commit is in flight, so an earlier one is good for the partitions that the member has owned ever since (KIP-1251).
func (s *State) committer(now Time, c Caller, commit []TopicOffsets) (*Member, error) {
	if !s.brokerAssigns {
		return s.current(now, c)
	}
	m, err := s.find(c)
	switch {
	case err != nil:
		return nil, err
	case m.away, c.Generation > m.epoch, c.Generation < m.epoch && !s.topics.ownedSince(m, c.Generation, commit):
		return nil, ErrStaleEpoch
	}
	return m, nil
}

// CheckFetcher returns an error if a member of the consumer protocol fetches offsets with another epoch than its current one.
func (s *State) CheckFetcher(now Time, c Caller) (err error) {
	if s.brokerAssigns && c.Member != "" && !c.IsStandalone() {
		_, err = s.committer(now, c, nil)
	}
	return err
}

// Commit stores all the offsets or none. It requires a member of the current generation, or an empty group.
func (s *State) Commit(now Time, c Caller, stamp Stamp, commit []TopicOffsets) error {
	var member *Member
	if !c.IsStandalone() || s.phase != Empty {
		var err error
		if member, err = s.committer(now, c, commit); err != nil {
			return err
		}
		if s.phase == CompletingRebalance { // the member does not know its partitions yet
			return ErrRebalancing
		}
	}
	switch growth := s.offsets.growth(commit); {
	case growth > 0 && s.offsets.size()+s.pending.size()+growth > MaxOffsetBytes:
		return errOffsetsTooLarge
	case s.isOvertaken(member, stamp, commit):
		return ErrOvertaken
	case member == nil:
		s.standalone.add(now.Cluster, stamp, commit)
	default:
		member.commits.add(now.Cluster, stamp)
		s.standalone.addOfMember(commit)
	}
	for i := range commit {
		s.offsets.put(now.Cluster, &commit[i])
	}
	s.pending.supersede(commit)
	s.used = now.Cluster
	s.revision++
	return nil
}

// isOvertaken reports whether a commit would lower an offset that a later one may have set. member is nil for a commit from
// outside the group.
func (s *State) isOvertaken(member *Member, stamp Stamp, commit []TopicOffsets) bool {
	for p, offset := range partitionsOf(commit) {
		order := s.standalone.of(p).commitOrder
		if member != nil {
			order = member.commits
		}
		if !order.isLatest(stamp) && s.offsets.rewinds(p, offset) {
			return true
		}
	}
	return false
}

// Resets returns the names of the topics in which a commit would be a reset. Administrators send the same request as consumers
// that assign their own partitions, so that is every commit from outside the group, unless it moves forward from a commit of
// its own connection.
func (s *State) Resets(c Caller, stamp Stamp, commit []TopicOffsets) (topics []string) {
	for i := 0; i < len(commit) && c.IsStandalone(); i++ {
		for p, offset := range partitionsOf(commit[i : i+1]) {
			if writer := s.standalone.of(p).writer; writer == 0 || writer != stamp.Connected || s.offsets.rewinds(p, offset) {
				topics = append(topics, commit[i].Name)
				break
			}
		}
	}
	return topics
}

// Consumer returns the identity that NoteConsumer has last recorded, or "".
func (s *State) Consumer() string { return s.consumer }

// NoteConsumer records the sender of a successful commit as the group's consumer. It ignores a commit from outside a group that
// has had members, which is an administrator's. The stored state then has a format that older releases cannot read.
func (s *State) NoteConsumer(c Caller) {
	if c.Identity == "" || c.Identity == s.consumer || c.IsStandalone() && s.generation > 0 && s.consumer != "" {
		return
	}
	s.consumer = c.Identity
	s.revision++
}

// Growth returns an upper bound of the bytes that a commit would add to the group.
func (s *State) Growth(commit []TopicOffsets) int { return s.offsets.growth(commit) }

// Offsets returns the committed offsets, which are valid until the next change of the group.
func (s *State) Offsets() []TopicOffsets { return s.offsets }

// OffsetsOf is like Offsets for one topic. The result is never nil.
func (s *State) OffsetsOf(topic ident.TopicID) *TopicOffsets { return s.offsets.of(topic) }

// Reads reports whether a member may be reading a topic. Only consumers reveal that they are not.
func (s *State) Reads(m *Member, topic string) bool {
	return s.protocolType != ConsumerProtocol || m.subscribes(topic)
}

// Subscribers returns the number of members that may be reading a topic.
func (s *State) Subscribers(topic string) (n int) {
	for _, m := range s.members.list {
		if s.Reads(m, topic) {
			n++
		}
	}
	return n
}

// DeleteOffsets deletes the offsets of the given partitions, unless a member may be reading their topic. Pending offsets stay.
func (s *State) DeleteOffsets(of *TopicOffsets) error {
	if s.Subscribers(of.Name) > 0 {
		return ErrSubscribed
	}
	doomed := map[int32]bool{}
	for _, o := range of.Offsets {
		doomed[o.Partition] = true
	}
	topic := s.offsets.of(of.ID)
	topic.Offsets = slices.DeleteFunc(topic.Offsets, func(o Offset) bool { return doomed[o.Partition] })
	s.offsets = slices.DeleteFunc(s.offsets, func(t TopicOffsets) bool { return len(t.Offsets) == 0 })
	s.standalone.trim(s.offsets)
	s.revision++
	return nil
}

// OffsetTopics returns the IDs and names of the topics that have committed or pending offsets.
func (s *State) OffsetTopics() (list []Topic) {
	for _, t := range s.offsets {
		list = append(list, Topic{ID: t.ID, Name: t.Name})
	}
	seen := map[ident.TopicID]bool{}
	for _, o := range s.pending {
		if _, committed := s.offsets.search(o.topic); !committed && !seen[o.topic] {
			seen[o.topic], list = true, append(list, Topic{ID: o.topic, Name: o.name})
		}
	}
	return list
}

// LimitOffsets lowers the committed and pending offsets of a topic to the ends of its partitions, and reports whether any was higher.
func (s *State) LimitOffsets(topic ident.TopicID, ends []int64) (lowered bool) {
	limit := func(o *Offset) {
		if int(o.Partition) < len(ends) && o.Offset > ends[o.Partition] {
			o.Offset, lowered = ends[o.Partition], true
			s.revision++
		}
	}
	committed := s.offsets.of(topic).Offsets
	for i := range committed {
		limit(&committed[i])
	}
	for i := range s.pending {
		if s.pending[i].topic == topic {
			limit(&s.pending[i].Offset)
		}
	}
	return lowered
}

// Prune drops the offsets of deleted topics, and the offsets and idle producers whose retention has ended. It reports whether there were any.
func (s *State) Prune(now Time, deleted func(ident.TopicID) bool) bool {
	before := len(s.offsets) + len(s.pending) + len(s.producers)
	s.producers = slices.DeleteFunc(s.producers, func(p *producer) bool { return !p.Open && now.Cluster.Sub(p.used) >= OffsetRetention })
	s.pending = slices.DeleteFunc(s.pending, func(o pendingOffset) bool { return deleted(o.topic) })
	s.offsets = slices.DeleteFunc(s.offsets, func(t TopicOffsets) bool {
		return deleted(t.ID) || now.Cluster.Sub(t.used) >= OffsetRetention && s.Subscribers(t.Name) == 0
	})
	if len(s.offsets)+len(s.pending)+len(s.producers) == before {
		return false
	}
	s.standalone.trim(s.offsets)
	s.revision++
	return true
}

// IsUnused reports whether the group has nothing worth keeping, and should be deleted.
func (s *State) IsUnused(now Time) bool {
	return !s.HasTimers() && len(s.offsets) == 0 && now.Cluster.Sub(s.used) >= UnusedRetention
}
