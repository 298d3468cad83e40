package queue

import (
	"encoding/binary"
	"slices"

	"github.com/quirelog/quire/internal/base/varint"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/ownership"
)

// LetterStore identifies a store for dead letters and redriven records.
type LetterStore uint8

// SharedLetterStore is the one store that all queues used before there were side stores.
const SharedLetterStore LetterStore = 0

// SideLetterStore returns the side store of the state store with the given number.
func SideLetterStore(number int) LetterStore { return LetterStore(number + 1) }

// Side returns the number of the state store to which a side store belongs, or false for SharedLetterStore.
func (l LetterStore) Side() (number int, ok bool) { return int(l) - 1, l != SharedLetterStore }

// LetterStores lists the stores that may hold a queue's dead letters and redriven records. The first shard decides for the
// whole queue.
type LetterStores struct {
	// Current receives all writes.
	Current LetterStore
	// Former lists the stores whose entries have yet to move to Current, in ascending order. The slice is never modified.
	Former []LetterStore
}

// SetLetterStore makes a side store the current one. It must be called on the first shard.
func (s *State) SetLetterStore(to LetterStore) {
	if to == s.Letters.Current {
		return
	}
	previous := s.Letters.Current
	s.Letters = LetterStores{Current: to, Former: without(s.Letters.Former, to)}
	s.AddLetterStore(previous)
}

// AddLetterStore records that another store may hold entries of the queue. It must be called on the first shard, and does nothing
// while the cluster has no side stores.
func (s *State) AddLetterStore(l LetterStore) {
	if l == s.Letters.Current || s.Letters.Current == SharedLetterStore {
		return
	}
	s.Letters.Former = append(without(s.Letters.Former, l), l)
	slices.Sort(s.Letters.Former)
	s.Revise()
}

// DropLetterStore records that a former store is empty, and that no shard writes to it any more. It must be called on the first
// shard.
func (s *State) DropLetterStore(empty LetterStore) {
	s.Letters.Former = without(s.Letters.Former, empty)
	s.Revise()
}

func without(list []LetterStore, l LetterStore) []LetterStore {
	return slices.DeleteFunc(slices.Clone(list), func(other LetterStore) bool { return other == l })
}

// FollowLetterStores copies the stores of the first shard to another. A sharded queue stays in state store 0, so a first
// shard that names any other side store is outdated once this shard has switched.
func (s *State) FollowLetterStores(first *State) {
	if final := SideLetterStore(0); s.Letters.Current != final || first.Letters.Current == final {
		s.Letters = first.Letters
	}
}

func appendLetterStores(b []byte, s *State, _ moment) []byte {
	if s.Letters.Current == SharedLetterStore {
		return b
	}
	b = binary.AppendUvarint(b, uint64(s.Letters.Current))
	for _, l := range s.Letters.Former {
		b = binary.AppendUvarint(b, uint64(l))
	}
	return b
}

func loadLetterStores(in *varint.Scanner, s *State, _ moment) {
	next := func() LetterStore {
		n := in.Uvarint()
		in.Bad = in.Bad || n > ownership.MaxStores
		return LetterStore(n)
	}
	l := LetterStores{Current: next()}
	for in.Bad = in.Bad || l.Current == SharedLetterStore; len(in.Rest) > 0 && !in.Bad; {
		former := next()
		in.Bad = in.Bad || former == l.Current || len(l.Former) > 0 && former <= l.Former[len(l.Former)-1]
		l.Former = append(l.Former, former)
	}
	s.Letters = l
}

// recount is a count of the stored dead letters that runs while the queue writes more of them.
type recount struct {
	found uint64
	// added holds the records that were dead-lettered during the count. The scan may or may not see their letters.
	added map[keyindex.Place]bool
}

// BeginRecount starts to determine Dead from a scan of the dead letters. None may be deleted until the count has ended.
func (s *State) BeginRecount() { s.recount = &recount{added: map[keyindex.Place]bool{}} }

// CountLetter counts a dead letter that the scan has found. One that is still being written counts when that is done.
func (s *State) CountLetter(p keyindex.Place) {
	if !s.IsDying(p) && !s.recount.added[p] {
		s.recount.found++
	}
}

// FinishRecount corrects Dead after a complete scan, and reports whether it was wrong. elsewhere is the sum of the other shards'
// counts, which must not have changed during the scan.
func (s *State) FinishRecount(elsewhere uint64) (corrected bool) {
	exact := s.recount.found + uint64(len(s.recount.added)) - elsewhere
	corrected, s.Dead, s.recount = s.Dead != exact, exact, nil
	return corrected
}

// AbortRecount ends a count without a result. It does nothing after FinishRecount.
func (s *State) AbortRecount() { s.recount = nil }
