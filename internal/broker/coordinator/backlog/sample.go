package backlog

import (
	"maps"
	"math/bits"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/base/ident"
	rq "github.com/quirelog/quire/internal/state/queue"
)

// maxSampleKeys limits the keys that a sample of an ordered queue tells apart.
const maxSampleKeys = 1024

// sample summarizes a queue's first unread records in constant space. It stays valid as time passes.
type sample struct {
	ordered bool
	// began is the origin of the histogram, and now the time at which records are being added. It is not before began.
	began, now ident.Timestamp
	// records counts all records, and due those that were due when they were added.
	records, due uint64
	// keys holds the due time of the first due record of each key in an ordered queue, and repeats counts the further ones.
	// otherSince is the earliest due time of the remaining due records. Those that have a key are in otherKeys.
	keys       map[uint64]ident.Timestamp
	repeats    uint64
	otherSince ident.Timestamp
	otherKeys  keySketch
	// later is a histogram of the other records' due times.
	later map[int]span
}

// span is a number of records with due times from first to last.
type span struct {
	first, last ident.Timestamp
	records     uint64
}

func newSample(ordered bool, now ident.Timestamp) *sample {
	return &sample{ordered: ordered, began: now, now: now, keys: map[uint64]ident.Timestamp{}, later: map[int]span{}}
}

// add adds a record. notBefore is 0 if it has no delay, and key is empty if it has none.
func (s *sample) add(appended, notBefore ident.Timestamp, key []byte) {
	if s.records++; notBefore <= max(appended, s.now) {
		s.addDue(max(appended, notBefore), key)
		return
	}
	bucket := bucketOf(uint64(notBefore - s.began))
	old := s.later[bucket]
	s.later[bucket] = span{Earlier(old.first, notBefore), max(old.last, notBefore), old.records + 1}
}

func (s *sample) addDue(due ident.Timestamp, key []byte) {
	s.due++
	chained, hash := s.ordered && len(key) > 0, uint64(0)
	if chained {
		hash = xxh3.Hash(key)
	}
	switch _, known := s.keys[hash]; {
	case chained && known:
		s.repeats++
	case chained && len(s.keys) < maxSampleKeys:
		s.keys[hash] = due
	default:
		if s.otherSince = Earlier(s.otherSince, due); chained {
			s.otherKeys.add(hash)
		}
	}
}

// bucketOf maps a wait to one of fewer than 512 buckets, eight for each power of two.
func bucketOf(wait uint64) int {
	shift := max(bits.Len64(wait)-4, 0)
	return shift<<3 + int(wait>>shift)
}

// counts classifies the sample's records.
func (s *sample) counts(now ident.Timestamp, lookUp HeldKeys) rq.Counts {
	keys := slices.Sorted(maps.Keys(s.keys))
	held, exact := lookUp(keys)
	c := rq.Counts{Blocked: s.repeats + s.otherKeys.repeats(), Since: s.otherSince, Estimated: s.otherKeys.records > 0 || !exact}
	for i, key := range keys {
		if held[i] {
			c.Blocked++
		} else {
			c.NoteDue(s.keys[key])
		}
	}
	c.Ready = s.due - c.Blocked
	for _, b := range s.later {
		due := b.dueBy(now)
		if c.Ready, c.Delayed = c.Ready+due, c.Delayed+b.records-due; due > 0 {
			c.NoteDue(b.first)
			c.Estimated = c.Estimated || s.ordered || now < b.last
		}
	}
	return c
}

// dueBy returns how many of the records are due, assuming that their times are spread evenly.
func (b span) dueBy(now ident.Timestamp) uint64 {
	switch {
	case now < b.first:
		return 0
	case now >= b.last:
		return b.records
	}
	return 1 + uint64(float64(b.records-1)*float64(now-b.first)/float64(b.last-b.first))
}

// extrapolateCounts scales the counts of a sample that has not reached the end of the topic to the given total.
func extrapolateCounts(c rq.Counts, total uint64) rq.Counts {
	seen := c.Ready + c.Delayed + c.Blocked
	rest := total - min(seen, total)
	share := func(n uint64) uint64 { return uint64(float64(rest) * (float64(n) / float64(max(seen, 1)))) }
	delayed := min(share(c.Delayed), rest)
	blocked := min(share(c.Blocked), rest-delayed)
	c.Ready, c.Delayed, c.Blocked = c.Ready+rest-delayed-blocked, c.Delayed+delayed, c.Blocked+blocked
	c.Estimated = true
	return c
}
