package kafkagroup

import (
	"iter"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
)

// slotBytes is an upper bound of the encoded size of a slot.
const slotBytes = 8

// Topic is a partitioned topic of the group's tenant.
type Topic struct {
	ID         ident.TopicID
	Name       string
	Partitions int
}

// Catalog is the coordinator's view of the topics. It may be older than that of an earlier coordinator.
type Catalog interface {
	Lookup(name string) (Topic, bool)
	// Deleted reports whether a topic is known to have been deleted.
	Deleted(id ident.TopicID) bool
}

// TopicPartitions lists some partitions of a topic.
type TopicPartitions struct {
	ID         ident.TopicID
	Name       string
	Partitions []int32
}

// slot is a partition under the consumer protocol.
type slot struct {
	// target is the member that should consume it, and owner the only one that may be doing so. Either may be nil.
	target, owner *Member
	// revoked is set once it has been removed from the owner's assignment.
	revoked bool
	// since is an epoch from which the owner has had it without a break. It is not stored: a load assumes the owner's current epoch.
	since int32
}

// assignee returns the member in whose assignment the partition is, or nil.
func (p *slot) assignee() *Member {
	if p.revoked {
		return nil
	}
	return p.owner
}

type assignedTopic struct {
	id      ident.TopicID
	name    string
	deleted bool
	slots   []slot
}

// topicTable holds the topics that have a subscriber or an owner. The zero value is empty.
type topicTable struct {
	list []*assignedTopic
	// live indexes those that have not been deleted, by name.
	live map[string]*assignedTopic
}

func (tt *topicTable) add(t *assignedTopic) {
	if tt.live == nil {
		tt.live = map[string]*assignedTopic{}
	}
	if tt.list = append(tt.list, t); !t.deleted {
		tt.live[t.name] = t
	}
}

func (tt *topicTable) size() (n int) {
	for _, t := range tt.list {
		n += offsetOverhead + len(t.name) + slotBytes*len(t.slots)
	}
	return n
}

func (tt *topicTable) slots() iter.Seq2[partitionID, *slot] {
	return func(yield func(partitionID, *slot) bool) {
		for _, t := range tt.list {
			for i := range t.slots {
				if !yield(partitionID{t.id, int32(i)}, &t.slots[i]) {
					return
				}
			}
		}
	}
}

// ownedSince reports whether a commit has partitions, and a member has owned them all from the given epoch on.
func (tt *topicTable) ownedSince(m *Member, epoch int32, commit []TopicOffsets) bool {
	others := map[partitionID]bool{}
	for id := range partitionsOf(commit) {
		others[id] = true
	}
	if len(others) == 0 {
		return false
	}
	for id, p := range tt.slots() {
		if p.owner == m && p.since <= epoch {
			delete(others, id)
		}
	}
	return len(others) == 0
}

// changes returns those of the named topics that are new, have grown or, without partitions, have been deleted. It also returns the bytes
// that they would add. A catalog that merely lacks a topic or some partitions is behind, and changes nothing.
func (tt *topicTable) changes(names []string, c Catalog) (list []Topic, growth int) {
	for _, name := range names {
		t, exists := c.Lookup(name)
		switch known := tt.live[name]; {
		case known != nil && exists && known.id == t.ID:
			if added := t.Partitions - len(known.slots); added > 0 {
				list, growth = append(list, t), growth+slotBytes*added
			}
		case known != nil && !c.Deleted(known.id):
		case exists:
			list, growth = append(list, t), growth+offsetOverhead+len(name)+slotBytes*t.Partitions
		case known != nil:
			list = append(list, Topic{Name: name})
		}
	}
	// A catalog that is behind may also still have a topic whose partitions are being revoked after its deletion.
	return slices.DeleteFunc(list, func(t Topic) bool {
		return slices.ContainsFunc(tt.list, func(old *assignedTopic) bool { return old.deleted && old.id == t.ID })
	}), growth
}

// apply records one result of changes.
func (tt *topicTable) apply(t Topic) {
	if known := tt.live[t.Name]; known != nil && known.id == t.ID {
		known.slots = append(known.slots, make([]slot, t.Partitions-len(known.slots))...)
		return
	} else if known != nil {
		known.deleted = true
		delete(tt.live, t.Name)
	}
	if t.Partitions > 0 {
		tt.add(&assignedTopic{id: t.ID, name: t.Name, slots: make([]slot, t.Partitions)})
	}
}

// trim drops the topics that have neither targets nor owners.
func (tt *topicTable) trim() {
	tt.list = slices.DeleteFunc(tt.list, func(t *assignedTopic) bool {
		unused := !slices.ContainsFunc(t.slots, func(p slot) bool { return p.target != nil || p.owner != nil })
		if unused && !t.deleted {
			delete(tt.live, t.name)
		}
		return unused
	})
}

// byMember groups the partitions by the result of memberOf, and omits those for which that is nil.
func (tt *topicTable) byMember(memberOf func(*slot) *Member) map[*Member][]TopicPartitions {
	all := map[*Member][]TopicPartitions{}
	for _, t := range tt.list {
		for i := range t.slots {
			m := memberOf(&t.slots[i])
			if m == nil {
				continue
			}
			if n := len(all[m]); n == 0 || all[m][n-1].ID != t.id {
				all[m] = append(all[m], TopicPartitions{ID: t.id, Name: t.name})
			}
			last := &all[m][len(all[m])-1]
			last.Partitions = append(last.Partitions, int32(i))
		}
	}
	return all
}

// assignment returns the partitions that a member may consume. The result is not nil.
func (tt *topicTable) assignment(m *Member) []TopicPartitions {
	return append([]TopicPartitions{}, tt.byMember(func(p *slot) *Member {
		if p.owner != m {
			return nil
		}
		return p.assignee()
	})[m]...)
}

// Assignments returns the current and the target assignments of the members of the consumer protocol.
func (s *State) Assignments() (current, target map[*Member][]TopicPartitions) {
	return s.topics.byMember((*slot).assignee), s.topics.byMember(func(p *slot) *Member { return p.target })
}

// PartitionsOf returns the partitions of a topic that a member of either protocol may be consuming.
func (s *State) PartitionsOf(m *Member, topic string) (list []int32) {
	t := s.topics.live[topic]
	if t == nil {
		return m.Partitions(topic)
	}
	for i, p := range t.slots {
		if p.owner == m {
			list = append(list, int32(i))
		}
	}
	return list
}
