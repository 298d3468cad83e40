package producers

import "math/bits"

// The states of all ranges share one part of the broker's memory. Message IDs and uploads are evictable: dropping the oldest
// shortens the duplicate window, which writers are told. Producers are fixed, because a producer cannot be told that its
// sequence numbers were forgotten. Only those that are unnamed and idle are dropped, and otherwise a range rejects new ones.
// Effects are never limited.

// Account is a State's part of the memory that the states of all ranges share.
type Account interface {
	// Set records the state's size in bytes, and reports whether it must evict.
	Set(evictable, fixed int64) (mustEvict bool)
	// Grow adds evictable bytes if they are available, and reports whether it did.
	Grow(bytes int64) bool
	// MayAddFixed reports whether there is memory for another producer.
	MayAddFixed() bool
	// Crowded reports whether producers take so much of the memory that idle ones must go.
	Crowded() bool
}

const (
	// MinProducers is how many producers, and how many uploads, a range may keep however short memory is.
	MinProducers = 64

	// idBytes is the memory of one position in an idTable.
	idBytes = 56
	// entryBytes is the size of an entry, and producerBytes the size of a producer without its entries, including its slot in
	// the map.
	entryBytes, producerBytes = 96, 112
	// sequenceStep is the precision with which the sets of sequence numbers are charged. They change with every batch.
	sequenceStep = 1 << 10
)

// charge is a State's account, and the sizes that the account has.
type charge struct {
	account          Account
	evictable, fixed int64
}

// SetAccount moves the state's memory to an account, and evicts what does not fit. With nil, the state has no limit other
// than MaxMessages, MaxUploads and MaxProducers. Set nil before dropping the state.
func (s *State) SetAccount(a Account) {
	if s.charge.account != nil {
		s.charge.account.Set(0, 0)
	}
	s.charge = charge{account: a}
	s.updateCharge()
}

// memory returns the state's approximate size in bytes.
func (s *State) memory() (evictable, fixed int64) {
	evictable = s.messages.bytes() + s.uploadBytes()
	if s.loading != nil {
		evictable += s.loading.messages.bytes()
	}
	return evictable, int64(len(s.producers)-s.uploads)*(producerBytes+entryBytes) + (s.sequenceBytes+s.Txns.Bytes())/sequenceStep*sequenceStep
}

func (s *State) uploadBytes() int64 { return int64(s.uploads) * (producerBytes + entryBytes) }

func (m *messages) bytes() int64 { return m.appends.bytes() + m.keyWrites.bytes() + m.unscoped.bytes() }

func (t *idTable) bytes() int64 { return int64(len(t.ring)) * idBytes }

// sequenceBytes returns the memory that a producer takes beyond one empty entry.
func (p *producer) sequenceBytes() int64 {
	n := (len(p.entries) - 1) * entryBytes
	for i := range p.entries {
		n += cap(p.entries[i].set)
	}
	return int64(n)
}

// updateCharge passes any change of the state's size to its account.
func (s *State) updateCharge() {
	for c := &s.charge; c.account != nil; {
		evictable, fixed := s.memory()
		if evictable == c.evictable && fixed == c.fixed {
			return
		}
		if c.evictable, c.fixed = evictable, fixed; !c.account.Set(evictable, fixed) || !s.halveLargest(0) {
			return
		}
	}
}

// Evict frees half of the largest table of message IDs, or half of the uploads if they take more memory. It reports whether
// it freed anything.
func (s *State) Evict() bool {
	defer s.updateCharge()
	return s.halveLargest(0)
}

// halveLargest is like Evict, but spares tables and uploads that take at most the given bytes.
func (s *State) halveLargest(spared int64) bool {
	largest := &s.messages.appends
	for _, t := range []*idTable{&s.messages.keyWrites, &s.messages.unscoped} {
		if t.bytes() > largest.bytes() {
			largest = t
		}
	}
	if s.uploadBytes() > max(largest.bytes(), spared) && s.dropOldestUploads(max(s.uploads/2, MinProducers)) {
		return true
	}
	if len(largest.ring) <= minRing || largest.bytes() <= spared {
		return false
	}
	largest.shrink(len(largest.ring) / 2)
	return true
}

// reserve obtains the memory for a table to hold n message IDs, as far as it is available. It returns the number of IDs that
// the table may hold. The caller must call updateCharge after adding them.
func (s *State) reserve(t *idTable, n int) (limit int) {
	c := &s.charge
	if c.account == nil {
		return MaxMessages
	}
	wanted := min(1<<bits.Len(uint(max(n, 1)-1)), MaxMessages)
	for limit = max(len(t.ring), minRing); limit < wanted; limit *= 2 {
		more := int64(limit) * idBytes
		if c.account.Grow(more) {
			c.evictable += more
		} else if !s.halveLargest(2 * more) { // one of the state's tables must not starve the others
			break
		}
	}
	return limit
}

// isCrowded reports whether the producers of all ranges leave little memory.
func (s *State) isCrowded() bool { return s.charge.account != nil && s.charge.account.Crowded() }

// hasMemoryForProducer reports whether the account allows one more producer. An optional one gets only memory that is spare.
func (s *State) hasMemoryForProducer(optional bool) bool {
	switch count := len(s.producers) - s.uploads; {
	case !s.isCrowded():
		return true
	case optional:
		return count < MinProducers/2
	default:
		return count < MinProducers || s.charge.account.MayAddFixed()
	}
}
