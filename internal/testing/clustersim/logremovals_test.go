//go:build simruntime

package clustersim

import (
	"slices"
	"time"

	"github.com/quirelog/quire/record"
)

// removals is the part of a logModel that knows which records compaction and erasure may remove.
type removals struct {
	// byKey lists the records of each key.
	byKey map[string][]int
	// compaction is nil unless the topic is compacted.
	compaction *compactionAges
	// erasable holds, for each key, the last record that an erasure may cover.
	erasable map[string]int
	// redrivingUntil is when the last redrive ended, or in the future while one runs.
	redrivingUntil time.Time
	// erasedAt holds the time at which a record's erasure was reported done.
	erasedAt map[int]time.Time
	// quiet is set once the writers have stopped.
	quiet bool
}

// compactionAges has the ages that a value and a tombstone must reach.
type compactionAges struct{ value, tombstone time.Duration }

// numberOf returns the number of a record. A tombstone has it in a header.
func numberOf(r record.Record) int {
	for _, h := range r.Headers {
		if len(r.Value) == 0 && h.Key == traceHeader {
			return number(h.Value)
		}
	}
	return number(r.Value)
}

func (l *logModel) hasHoles() bool {
	return l.compaction != nil || len(l.erasable) > 0 || l.transactional
}

// supersedes reports whether record b, if it is stored, may follow record a of its key in one partition, and whether it must.
func (l *logModel) supersedes(b, a int) (may, must bool) {
	if p, ok := l.places[a]; ok {
		if q, ok := l.places[b]; ok {
			must = p.partition == q.partition && p.offset < q.offset
			return must, must
		}
	}
	x, y := l.writes[a], l.writes[b]
	moved := !(x.pinned && y.pinned) && l.spansGrowth(a, b)
	together := moved || x.partition == y.partition || min(x.partition, y.partition) == unknownPartition
	return a != b && together && l.rejected[b] == nil && !l.precedes(b, a), !moved && l.precedes(a, b)
}

// mayBeGone reports whether compaction or an erasure may have removed a record.
func (l *logModel) mayBeGone(n int) bool { return l.mayBeGoneFor(n, func(int) bool { return true }) }

// mayBeGoneFor is like mayBeGone, but a record counts as a successor only if it is stored, or is a tombstone that may have expired.
func (l *logModel) mayBeGoneFor(n int, stored func(int) bool) bool {
	sent := l.writes[n]
	if n <= l.erasable[sent.key] {
		return true
	}
	if l.compaction == nil || time.Since(sent.at) < l.compaction.value-clockTolerance {
		return false
	}
	for _, other := range slices.Backward(l.byKey[sent.key]) {
		if may, _ := l.supersedes(other, n); may && (stored(other) || l.mayHaveExpired(other)) {
			return true
		}
	}
	return l.mayHaveExpired(n)
}

func (l *logModel) mayHaveExpired(n int) bool {
	return l.writes[n].tombstone && time.Since(l.writes[n].at) >= l.compaction.tombstone-clockTolerance
}

// mayLack reports whether the reader need not get a record. Once the writers have stopped, it must get a successor instead. Before
// that, the successor may lie beyond the end of its read.
func (v *view) mayLack(n int) bool {
	return v.mayBeGoneFor(n, func(successor int) bool { return !v.quiet || v.resumed || v.seen[successor] })
}

// checkDeletes checks that a read of the whole log, which has lasted since began, got the tombstone of each deleted value that it got.
func (v *view) checkDeletes(acked []int, began time.Time) {
	if v.compaction == nil || time.Since(began) >= v.compaction.tombstone {
		return
	}
	for _, n := range acked {
		sent := v.writes[n]
		if !sent.tombstone || v.seen[n] || n <= v.erasable[sent.key] {
			continue
		}
		deleted, replaced := 0, false
		for _, other := range v.byKey[sent.key] {
			if _, must := v.supersedes(n, other); must && v.seen[other] && !v.writes[other].tombstone {
				deleted = other
			}
			if may, _ := v.supersedes(other, n); may && (v.seen[other] || !slices.Contains(acked, other)) {
				replaced = true
			}
		}
		if deleted != 0 && !replaced {
			v.w.failf("deleted-value", "%s got record %d of key %s, but not its tombstone %d", v.name, deleted, sent.key, n)
		}
	}
}

// checkNotErased checks a record in the response to a request that was sent at the given time.
func (l *logModel) checkNotErased(reader string, r record.Record, requested time.Time) {
	if done, ok := l.erasedAt[numberOf(r)]; ok && !requested.Before(done) {
		l.w.failf("erased-record", "%s got record %d of key %s, %v after its erasure was done", reader, numberOf(r), r.Key, time.Since(done))
	}
}
