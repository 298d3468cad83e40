package queue

import (
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// A busy queue is divided into shards, which the code calls parts, at most once in its life. Each part is an
// independent queue whose cursor covers one key range, so that each can be served by a different broker. The
// first part is stored where the unsharded queue was, and is the authority for the settings and the deletion of
// all parts.

// MaxParts is the maximum number of shards of a queue.
const MaxParts = 8

// Slot is the most significant byte of a key's position. Each shard of a queue owns a contiguous interval of these
// values, and a receipt carries one so that an ack can be routed to the right shard.
type Slot uint8

const slots, slotShift = 256, 56

// SlotOf returns the most significant byte of a position, which determines its shard.
func SlotOf(key uint64) Slot { return Slot(key >> slotShift) }

// Part returns the index of the shard that owns the keys whose position starts with the byte s, given the queue's
// number of shards.
func (s Slot) Part(of int) int { return int(s) * of / slots }

// Part identifies one shard of a queue. The zero value denotes an unsharded queue.
type Part struct {
	// Number is the zero-based index of the shard, and Of is the total number of shards.
	Number, Of int
}

// IsSharded reports whether the queue has several shards.
func (p Part) IsSharded() bool { return p.Of > 0 }

// Valid reports whether p denotes an unsharded queue, or has a shard index and a shard count within their
// limits.
func (p Part) Valid() bool {
	return p == Part{} || p.Of >= 2 && p.Of <= MaxParts && p.Number >= 0 && p.Number < p.Of
}

func (p Part) firstSlot() Slot { return Slot((p.Number*slots + p.Of - 1) / p.Of) }

// keyRanges returns the key ranges that this shard reads. For the last shard, the computation of the upper
// bound deliberately wraps around.
func (p Part) keyRanges() []keyspace.KeyRange {
	next := Part{p.Number + 1, p.Of}
	return []keyspace.KeyRange{{First: ident.Position(p.firstSlot()) << slotShift, Last: ident.Position(next.firstSlot())<<slotShift - 1}}
}

// share returns this shard's portion when n is divided evenly among all shards. The portions add up to n.
func (p Part) share(n uint64) uint64 { return (n + uint64(p.Of-1-p.Number)) / uint64(p.Of) }

// Layout describes how a queue is sharded. It is stored with each shard's state.
type Layout struct {
	Part
	// LayoutID is the same in all shards of this queue. It distinguishes them from stale shards left behind by
	// a deleted or restored queue.
	LayoutID uint64
	// ByKey is true if the records that were unacknowledged or delayed when the queue was sharded were
	// distributed to the shards by key. Otherwise they all stayed in the first shard.
	ByKey bool
	// ByPosition is true if that distribution went by the keys' positions in their partitions, and not by their hashes.
	ByPosition bool
	// Revision counts the changes, such as new settings or a pause, that the first shard must propagate to all
	// others.
	Revision uint64

	// Pending is true while some shard may not have applied the latest Revision. Deleting is true while the
	// queue is being deleted. Both are set only in the first shard.
	Pending, Deleting bool
	// Seeds, in the first shard, holds the initial states of the other shards until each has stored its own.
	Seeds [][]byte
}

// Revise records that the queue's first shard has a change, such as new settings, that must be propagated to
// the other shards.
func (l *Layout) Revise() {
	if l.IsSharded() {
		l.Revision++
		l.Pending = true
	}
}

// MarkPropagated records that all shards have stored their own state and applied the first shard's changes up
// to the given revision number.
func (l *Layout) MarkPropagated(revision uint64) {
	l.Seeds, l.Pending = nil, l.Pending && revision != l.Revision
}

// ScheduleTag returns the tag of this shard's jobs in the inbox, which all shards of a queue share. It is 0 for an
// unsharded queue.
func (l *Layout) ScheduleTag() uint32 {
	if !l.IsSharded() {
		return 0
	}
	return uint32(l.Number) + 1
}

// OwnsScheduled reports whether this shard is responsible for a job in the inbox, given the
// record's owner tag (see ScheduleTag), location and key hash.
func (s *State) OwnsScheduled(mark uint32, p keyindex.Place, key uint64) bool {
	switch {
	case !s.IsSharded():
		return true
	case mark > 0:
		return (mark-1)%uint32(s.Of) == uint32(s.Number) // a restored queue may have fewer shards than the original
	}
	return s.inherits(p, key)
}

// inherits reports whether this shard is responsible for the record at p, which has the given key hash and was
// read before the queue was sharded.
func (s *State) inherits(p keyindex.Place, key uint64) bool {
	switch {
	case s.ByPosition:
		return s.SlotOfJob(p, key).Part(s.Of) == s.Number
	case s.ByKey:
		return SlotOf(key).Part(s.Of) == s.Number
	}
	return s.Number == 0
}

// slot returns the routing byte to put in r's receipt, so that an ack reaches the shard that holds r even if
// the queue is sharded during the lease.
func (s *State) slot(r *record) Slot {
	switch {
	case s.IsSharded():
		return s.firstSlot()
	case s.Ordered:
		return s.SlotOfJob(r.place, r.key)
	}
	return 0
}

// CanShard reports whether the queue is unsharded and every outstanding receipt would still be routed to its
// record after sharding.
func (s *State) CanShard() bool {
	for _, r := range s.timed {
		if s.Ordered && r.phase == leased && !r.slotNamed {
			return false
		}
	}
	return !s.IsSharded()
}

// Shard splits the queue into the given number of shards and appends the first shard's state to b, in the
// format of HandOver. The initial states of the other shards are embedded in it, so a single write shards the
// queue atomically. s must not be used afterwards. An ordered queue on a partitioned topic needs feature.ShardPositions.
func (s *State) Shard(b []byte, now time.Duration, day ident.Timestamp, seal [8]byte, id uint64, parts int) ([]byte, error) {
	whole := s.HandOver(nil, now, day, seal)
	var first *State
	for number := range parts {
		part, err := Load(whole, now, day)
		if err != nil {
			return nil, err
		}
		part.UpdateTopic(s.topic)
		part.narrow(Layout{Part: Part{number, parts}, LayoutID: id, ByKey: s.Ordered, ByPosition: s.Ordered && s.Partitioned()})
		if number == 0 {
			first = part
		} else {
			first.Seeds = append(first.Seeds, part.HandOver(nil, now, day, seal))
		}
	}
	first.Revise()
	return first.HandOver(b, now, day, seal), nil
}

// narrow turns a copy of the unsharded queue's state into the state of one shard, by dropping the keys and
// records that belong to the other shards.
func (s *State) narrow(l Layout) {
	s.Layout, s.cursor = l, s.cursor.Share(l.keyRanges())
	for r := s.last; r != nil; r = r.prev {
		if !s.inherits(r.place, r.key) {
			if r.hasKey() {
				r.due = 0 // another shard needs the key
			}
			s.Forget(r.place)
		}
	}
	s.dropOrphans(func(o *orphan) bool { return o.blocker != nil && !s.inherits(o.place, o.blocker.key) })
	s.Schedule.narrow(l)
	s.narrowOverrides()
	switch {
	case l.ByKey:
		s.Scheduled = l.share(s.Scheduled) // an estimate, until the shard has emptied its inbox
	case l.Number > 0:
		s.Scheduled = 0
	}
	if l.Number > 0 {
		s.Missed, s.Dead = 0, 0
		s.Control = Control{Paused: s.Paused, Generation: s.Generation}
	}
}

// PartState returns the encoded state from which another shard of the queue must resume, and must be called on
// the first shard. Normally that is the state that the other shard has stored. If it has stored none, or only a
// stale one from a deleted or restored queue, the result is the initial state that was saved for it when the
// queue was sharded. PartState returns nil if that is gone too.
func (s *State) PartState(number int, stored []byte) []byte {
	// Pass malformed input through so that Load reports it.
	if l, _, ok := loadLayout(stored); !ok || l.IsSharded() && l.LayoutID == s.LayoutID {
		return stored
	}
	if len(s.Seeds) > 0 {
		return s.Seeds[number-1]
	}
	return nil
}

// ApplySettings copies the settings of the queue's first shard, unless they are older than this shard's. A
// change of Ordered is postponed until the shard holds no unacknowledged records, and no records are ingested
// in the meantime; see Reorder.
func (s *State) ApplySettings(first *State) {
	s.FollowLetterStores(first)
	if first.Revision >= s.Revision {
		s.Revision, s.MaxAttempts, s.Backoff, s.BackoffCap = first.Revision, first.MaxAttempts, first.Backoff, first.BackoffCap
		s.Paused, s.suspended = first.Paused, first.suspended
		s.Limits, s.limiter.shares = first.Limits, first.limiter.shares
		s.reordering = first.Ordered != s.Ordered
		s.Reorder()
	}
}

// Reorder applies a postponed change of the Ordered setting if the queue holds no unacknowledged records, and
// reports whether it did.
func (s *State) Reorder() bool {
	if !s.reordering || s.Open() > 0 {
		return false
	}
	s.Ordered, s.reordering = !s.Ordered, false
	return true
}

// Any shard can write dead letters, but only the first shard redrives or discards them, so its count of dead
// letters can underflow. The counts use arithmetic modulo 2^64, and only their sum over all shards is
// meaningful.

// DeadSettled records that n dead letters were redriven or discarded.
func (s *State) DeadSettled(n uint64) {
	if !s.IsSharded() {
		n = min(n, s.Dead)
	}
	s.Dead -= n
}

// DeadTotal converts the sum of all shards' dead-letter counters to a number of dead letters, treating a
// negative sum as 0.
func DeadTotal(sum uint64) uint64 { return uint64(max(int64(sum), 0)) }
