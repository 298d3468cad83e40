package queue

import (
	"math"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/state/schedule"
)

// keyGate keeps the order of a key whose earlier jobs may be parked. The queue has no list of such keys, because there can
// be millions. Instead, while any run holds keys, each record that enters memory stays blocked until the caller has looked
// its key up in the runs. That look-up rarely reads more than a cached filter.
//
// The rule is that a record is delivered only if no job with the same key and a lower turn is on disk. A record that fails
// the check is parked too, until the first such job is due. It then comes back after that job, and is checked again. The
// due time is thus only a hint, and the order does not depend on it.
type keyGate uint8

const (
	gateOpen      keyGate = iota // no earlier job of the key is on disk
	gateUnchecked                // in Schedule.unchecked
	gateChecking                 // in the check that is running
	gateClosed                   // an earlier job was on disk
)

// mayBeHeld reports whether a record that enters memory needs a check. One that has been delivered is the first of its key.
func (w *Schedule) mayBeHeld(r *record) bool {
	return w.s.Ordered && w.manifest.HoldsKeys() && r.attempts == 0 && (r.phase == ready || r.phase == blocked)
}

// awaitsParkedJob reports whether r is the first open record of its key, and an earlier job is on disk.
func (r *record) awaitsParkedJob() bool { return r.gate == gateClosed && r.prevInKey == nil }

// awaitsCheck reports whether nothing but the look-up of its key keeps r from being delivered.
func (r *record) awaitsCheck() bool {
	return r.phase == blocked && r.prevInKey == nil && (r.gate == gateUnchecked || r.gate == gateChecking)
}

// KeyQuery asks whether one job waits for a parked job of its key.
type KeyQuery struct{ key, turn uint64 }

// IsHeld answers the query. A key that cannot be looked up counts as held, as it does for a delivery.
func (q KeyQuery) IsHeld(m schedule.Manifest, src schedule.Source) bool {
	h := m.Holds(src, []uint64{q.key}, 1)[0]
	return h.Count > 0 && h.First.Seq < q.turn || h.Err != nil
}

// BlocksUnread reports whether an open record blocks the unread records of a key. If none does but a parked job may, it
// returns the query for that.
func (w *Schedule) BlocksUnread(key uint64) (bool, *KeyQuery) {
	if open := w.s.Ordered && w.s.keyChains[key].n > 0; open || !w.s.Ordered || !w.manifest.HoldsKeys() {
		return open, nil
	}
	return false, &KeyQuery{key, math.MaxUint64}
}

func (w *Schedule) requestCheck(r *record) {
	r.gate, w.unchecked = gateUnchecked, append(w.unchecked, r)
}

// recheck requests a check of r and the later records of its key, as far as their gates are closed.
func (w *Schedule) recheck(r *record) {
	for ; r != nil && r.gate == gateClosed; r = r.nextInKey {
		w.requestCheck(r)
	}
}

// closeKey closes the gates behind head, which is about to be parked. That also voids a check in progress, which has not
// seen the new run.
func (w *Schedule) closeKey(head *record) {
	for r := head.nextInKey; r != nil; r = r.nextInKey {
		r.gate = gateClosed
	}
	if w.s.lags(w.s.position(head.place, head.key)) {
		w.leaveInLog(head.key)
	}
}

// leaveInLog keeps the further records of a key in the log until one of its parked jobs is recalled. Otherwise the whole
// backlog of a hot key would be parked, and would later crowd out the jobs that fall due after it.
func (w *Schedule) leaveInLog(key uint64) {
	if w.parkedKeys == nil {
		w.parkedKeys = map[uint64]bool{}
	}
	w.parkedKeys[key] = true
}

// keyLoad returns the number of a key's records that count towards State.MaxPerKey.
func (w *Schedule) keyLoad(key uint64) int {
	if w.parkedKeys[key] {
		return max(w.s.MaxPerKey, 1)
	}
	return w.s.keyChains[key].n
}

// displaceAfter removes the open records that must follow r in its key, and appends them to list, to be added again.
func (w *Schedule) displaceAfter(list []*record, r *record) []*record {
	for {
		last := w.s.keyChains[r.key].last
		if last == nil || last.turn < r.turn || last.gate == gateOpen {
			return list
		}
		w.s.Forget(last.place)
		again := *last // a new identity, so that a run that is being written does not take it
		again.prev, again.next, again.prevInKey, again.phase, again.gate = nil, nil, nil, ready, gateOpen
		list = append(list, &again)
	}
}

// KeyCheck is a request to look up keys with schedule.Manifest.Holds.
type KeyCheck struct {
	// Keys is sorted. Limit is the number of jobs to count for each.
	Keys  []uint64
	Limit int

	records []*record
}

// StartCheck returns the keys that must be looked up in the current manifest. The caller must pass the result to
// FinishCheck before any job is recalled.
func (w *Schedule) StartCheck() KeyCheck {
	c := KeyCheck{Limit: max(w.s.MaxPerKey, 1)}
	for _, r := range w.unchecked {
		if r.gate == gateUnchecked && w.s.records[r.place] == r {
			r.gate, c.records, c.Keys = gateChecking, append(c.records, r), append(c.Keys, r.key)
		}
	}
	w.unchecked = nil
	slices.Sort(c.Keys)
	c.Keys = slices.Compact(c.Keys)
	return c
}

// FinishCheck opens or closes the gates of the checked records. holds has an element for each key.
func (w *Schedule) FinishCheck(c KeyCheck, holds []schedule.Hold, day ident.Timestamp) {
	s, failed := w.s, uint64(0)
	for _, r := range c.records {
		if r.gate != gateChecking || s.records[r.place] != r {
			continue
		}
		i, _ := slices.BinarySearch(c.Keys, r.key)
		h := &holds[i]
		switch {
		case h.Count > 0 && h.First.Seq < r.turn:
			w.closeGate(r, h.First.Due)
			if s.lags(s.position(r.place, r.key)) || h.Count >= c.Limit && len(w.parkedKeys) < maxLaggingKeys {
				w.leaveInLog(r.key)
			}
		case h.Err != nil:
			w.closeGate(r, day.Add(schedule.RetryInterval))
			failed++
			w.failedCheck.records, w.failedCheck.err, w.failedCheck.at = failed, h.Err, day
		default:
			if r.gate = gateOpen; r.prevInKey == nil {
				s.makeAvailable(r)
			}
		}
	}
}

func (w *Schedule) closeGate(r *record, recheckAt ident.Timestamp) {
	chain := w.s.keyChains[r.key]
	r.gate, chain.recheckAt = gateClosed, recheckAt
	w.s.keyChains[r.key] = chain
	w.arrivals++
}

// Unreadable returns the number of jobs that are postponed because a page cannot be read, and one of the errors. They are
// the jobs in that page, or those whose keys it may hold.
func (w *Schedule) Unreadable(day ident.Timestamp) (jobs uint64, err error) {
	jobs, err = w.manifest.Unreadable()
	if f := &w.failedCheck; f.err != nil && day.Sub(f.at) < 2*schedule.RetryInterval { // a check that fails is repeated sooner
		jobs, err = jobs+f.records, f.err
	}
	return jobs, err
}
