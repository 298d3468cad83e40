package queues

import (
	"bytes"
	"context"
	"maps"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

// scheduleStore reads and deletes the stored copies of a queue's delayed and redriven records. A copy stays in its store
// after the record has become due, until the record is acknowledged or dead-lettered.
type scheduleStore struct {
	q *instance
	// leaving holds the finished records that a scan must skip. The value is the record's due time if its copy may still
	// be stored, or 0 if that has been deleted but the running scan may already have read it.
	leaving map[keyindex.Place]ident.Timestamp
	// overflowed marks the records whose values may be stored under a separate key; see Service.encodeStored.
	overflowed map[keyindex.Place]bool
	// held has the records that a request about a single job is working on; see hold.
	held map[keyindex.Place]*copyHold
}

func newScheduleStore(q *instance) scheduleStore {
	return scheduleStore{
		q: q, leaving: map[keyindex.Place]ident.Timestamp{}, overflowed: map[keyindex.Place]bool{}, held: map[keyindex.Place]*copyHold{},
	}
}

// hide keeps scans from delivering a finished record again before its copy is deleted. The caller must hold q.mu.
func (ss *scheduleStore) hide(p keyindex.Place, due ident.Timestamp) { ss.leaving[p] = due }

// supersede hides copies whose jobs have moved into a run. The caller must hold q.mu.
func (ss *scheduleStore) supersede(copies []rq.KeyedCopy) {
	for _, c := range copies {
		ss.hide(c.Place, c.Due)
		ss.assumeOverflow(c.Place)
	}
}

// isHidden reports whether a scan must skip the record at p. If that is only because of a hold, another scan follows
// it. The caller must hold q.mu.
func (ss *scheduleStore) isHidden(p keyindex.Place) bool {
	if h := ss.held[p]; h != nil {
		h.skipped = true
		return true
	}
	_, hidden := ss.leaving[p]
	return hidden
}

// scanEnded forgets the deleted records that were hidden only from the running scan. The caller must hold q.mu.
func (ss *scheduleStore) scanEnded() {
	maps.DeleteFunc(ss.leaving, func(_ keyindex.Place, due ident.Timestamp) bool { return due == 0 })
}

// assumeOverflow makes the deletion of a copy that this session has not read include its overflow entry. The caller must
// hold q.mu.
func (ss *scheduleStore) assumeOverflow(p keyindex.Place) { ss.overflowed[p] = true }

// open returns the store of the delayed or the redriven records.
func (ss *scheduleStore) open(ctx context.Context, redriven bool) (recordStore, error) {
	if redriven {
		return ss.q.letters, nil
	}
	return ss.q.b.StateStore(ctx, scheduleTopic)
}

// read returns the scheduled record at key, or nil if there is none.
func (ss *scheduleStore) read(ctx context.Context, key []byte) (*quirev1.QueueRecord, error) {
	q := ss.q
	store, err := ss.open(ctx, rq.IsRedriven(dueOf(key)))
	if err != nil {
		return nil, err
	}
	r, overflowed, err := readStored(ctx, store, key)
	if overflowed {
		q.mu.Lock()
		ss.overflowed[placeOf(key)] = true
		q.mu.Unlock()
	}
	return r, err
}

// prepareDelete hides those of the open records that have stored copies, and returns the keys of the copies.
func (ss *scheduleStore) prepareDelete(places []keyindex.Place) (keys [][]byte) {
	q := ss.q
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, p := range places {
		if due := q.state.Due(p); due > 0 {
			ss.hide(p, due)
			keys = append(keys, q.keys.due(due, p))
		}
	}
	return keys
}

// delete deletes delayed and redriven records from their stores, including any large values that are stored
// under separate keys.
func (ss *scheduleStore) delete(ctx context.Context, keys [][]byte) error {
	byStore := map[bool][][]byte{}
	for _, key := range keys {
		redriven := rq.IsRedriven(dueOf(key))
		byStore[redriven] = append(byStore[redriven], key)
	}
	if err := ss.deleteFrom(ctx, false, byStore[false]); err != nil {
		return err
	}
	return ss.deleteFrom(ctx, true, byStore[true])
}

func (ss *scheduleStore) deleteFrom(ctx context.Context, redriven bool, keys [][]byte) error {
	q := ss.q
	if len(keys) == 0 {
		return nil
	}
	schedule, err := ss.open(ctx, redriven)
	if err != nil {
		return err
	}
	var values [][]byte
	q.mu.Lock()
	for _, key := range keys {
		if ss.overflowed[placeOf(key)] {
			values = append(values, overflowKey(key))
		}
	}
	q.mu.Unlock()
	if len(values) > 0 {
		if err := schedule.Delete(ctx, values...); err != nil {
			return err
		}
	}
	all := slices.Clip(keys)
	for i := 0; i < len(keys) && redriven; i++ {
		all = append(all, indexEntryOf(keys[i])) // last, so that no record is ever without its entry
	}
	if err := schedule.Delete(ctx, all...); err != nil {
		return err
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, key := range keys {
		delete(ss.overflowed, placeOf(key))
		if q.dispatcher.Scans.Running() {
			// The running scan may already have read the deleted record, so it must still skip it.
			ss.leaving[placeOf(key)] = 0
		} else {
			delete(ss.leaving, placeOf(key))
		}
	}
	return nil
}

// deleteAfter waits for the queue's state to be saved, and then deletes the copies of the records that it no longer lists.
// A request that finishes records must do that before it responds, or the next coordinator would deliver them again.
func (ss *scheduleStore) deleteAfter(ctx context.Context, saved <-chan error, keys [][]byte) error {
	err := ss.q.own.AwaitSave(ctx, saved)
	if err != nil || len(keys) == 0 {
		return err
	}
	if err = ss.delete(ctx, keys); err == nil {
		err = ss.q.own.ConfirmOwnership(ctx)
	}
	if err != nil {
		return status.New(status.Unknown, "outcome of the acknowledgement or cancellation is unknown: %w", err)
	}
	return nil
}

// flush deletes from the store of delayed records any that were acknowledged but whose deletion was
// interrupted. The next coordinator would otherwise redeliver them.
func (ss *scheduleStore) flush(ctx context.Context) error {
	q := ss.q
	q.mu.Lock()
	if len(ss.leaving) == 0 {
		q.mu.Unlock()
		return nil
	}
	done := q.own.Save()
	q.mu.Unlock()
	if err := q.own.AwaitSave(ctx, done); err != nil {
		return err
	}
	var left [][]byte
	q.mu.Lock()
	for p, due := range ss.leaving {
		// Keep the stored copy of a record that is still waiting to be dead-lettered.
		if due > 0 && !q.state.Has(p) {
			left = append(left, q.keys.due(due, p))
		}
	}
	q.mu.Unlock()
	slices.SortFunc(left, bytes.Compare) // keeps simulations deterministic
	return ss.delete(ctx, left)
}
