package txn

import (
	"context"
	"slices"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/outbox"
	"github.com/quirelog/quire/status"
)

// A relay has one request to its store in flight at a time, so it learns of entries in the order of their versions.
// The writes that arrive in the meantime share the next request, each as an atomic group of its own.

// errRelayStopped means that nothing was written because the relay has been replaced.
var errRelayStopped = status.New(status.Unavailable, "the transaction coordinator changed before the request was written")

// entryWrite is an atomic write of outbox entries. It succeeds only if no newer relay has rewritten the fence key.
type entryWrite struct {
	// guard, if not nil, is a conditional write or check of another key. The entries are stored only if it succeeds.
	guard   *leader.KeyWrite
	entries []*Draft
	// done is closed when the results are set. version is the new version of the guard's key.
	done    chan struct{}
	version string
	err     error
}

// write stores outbox entries atomically with the optional guard, and queues them for delivery. It returns the new
// version of the guard's key, or a ConditionFailed error if the guard's condition does not hold.
func (r *relay) write(guard *leader.KeyWrite, entries ...*Draft) (version string, err error) {
	w := &entryWrite{guard: guard, entries: entries, done: make(chan struct{})}
	r.mu.Lock()
	r.queued = append(r.queued, w)
	first := !r.writing
	r.writing = true
	r.mu.Unlock()
	if first && r.writeQueued() {
		go func() { // every queued write has a caller that waits for it
			for r.writeQueued() {
			}
		}()
	}
	<-w.done
	return w.version, w.err
}

// writeQueued sends the queued writes in one request, and reports whether more have arrived in the meantime.
func (r *relay) writeQueued() (more bool) {
	r.mu.Lock()
	writes, stopped := r.queued, r.stopped
	r.queued = nil
	r.mu.Unlock()
	for _, w := range writes {
		w.err = errRelayStopped
	}
	if !stopped {
		r.send(writes)
	}
	for _, w := range writes {
		close(w.done)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.writing = len(r.queued) > 0
	return r.writing
}

// send executes writes and sets their results.
func (r *relay) send(writes []*entryWrite) {
	var ops []leader.KeyWrite
	for _, w := range writes {
		ops = w.appendOps(ops, r.fence)
	}
	outcomes := r.store.WriteInOrder(ops)
	var stored []outbox.Stored
	lost := false
	for _, w := range writes {
		n := leader.GroupLen(ops)
		stored = w.complete(outcomes[:n], stored)
		ops, outcomes = ops[n:], outcomes[n:]
		lost = lost || coord.IsAmbiguous(w.err) || w.err == error(errRelayStopped)
	}
	if lost {
		r.stop()
		r.relays.wakeRelays()
		return
	}
	r.update(func() {
		for _, e := range stored {
			r.core.Add(e, r.now())
		}
	})
}

func (w *entryWrite) appendOps(ops []leader.KeyWrite, fence string) []leader.KeyWrite {
	first := len(ops)
	ops = append(ops, leader.KeyWrite{Key: []byte(statestore.FenceKey), Change: leader.KeyCheck, Condition: keyindex.Condition{IfVersion: fence}})
	if w.guard != nil {
		ops = append(ops, *w.guard)
	}
	for _, d := range w.entries {
		ops = append(ops, leader.KeyWrite{Key: []byte(d.key), Value: d.value})
	}
	for i := first; i < len(ops)-1; i++ {
		ops[i].WithNext = true
	}
	return ops
}

// complete sets the results of w from the outcomes of its operations, and appends its entries to stored if it has
// succeeded.
func (w *entryWrite) complete(outcomes []leader.KeyOutcome, stored []outbox.Stored) []outbox.Stored {
	entries := outcomes[len(outcomes)-len(w.entries):]
	ambiguous := slices.IndexFunc(outcomes, func(o leader.KeyOutcome) bool { return coord.IsAmbiguous(o.Err) })
	switch w.err = outcomes[0].Err; {
	case ambiguous >= 0:
		w.err = outcomes[ambiguous].Err
	case w.guard != nil && outcomes[1].Err == error(leader.ErrKeyChanged): // errors.Is would match any failed condition
	case status.CodeOf(w.err) == status.ConditionFailed:
		w.err = errRelayStopped
	case w.err != nil:
	case slices.ContainsFunc(outcomes, func(o leader.KeyOutcome) bool { return o.Duplicate }):
		w.err = leader.ErrResultLost // a deduplicated retry does not always report its versions
	default:
		w.version = outcomes[1].Version.String()
		for i, d := range w.entries {
			stored = append(stored, outbox.Stored{Key: d.key, Version: entries[i].Version, Entry: &d.entry})
		}
	}
	return stored
}

// storeVerdict overwrites the outbox entry of a conditional transaction with one that records whether the condition
// held. It retries until it succeeds or the relay stops. Nothing acts on that result before it is stored, because a
// relay that has been replaced may have received an outdated one (T9).
func (r *relay) storeVerdict(v outbox.Stored) {
	d := &Draft{key: v.Key, entry: *v.Entry, value: v.Entry.Encode()}
	for {
		if _, err := r.write(nil, d); err == nil || r.env.Await(r.ctx, nil, leader.RetryInterval) != nil {
			return
		}
	}
}

// writeEntries stores outbox entries atomically with a session's state, through the state store's current relay. If the
// relay that admitted an entry has been replaced, the new relay admits the entry again, so that the session and its
// leases survive. On an error, writeEntries releases the memory that was reserved for the entries.
func (rs *Relays) writeEntries(store *statestore.Store, state leader.KeyWrite, entries []admitted) (version string, err error) {
	ctx, cancel := context.WithTimeout(rs.env.Ctx, coord.Timeout)
	defer cancel()
	drafts := make([]*Draft, len(entries))
	for err = errRelayStopped; err == error(errRelayStopped) && ctx.Err() == nil; {
		var r *relay
		r, err = rs.relayOf(ctx, store)
		for i := 0; i < len(entries) && err == nil; i++ {
			if drafts[i] = entries[i].Draft; entries[i].relay != r {
				entries[i].relay, err = r, r.admit(drafts[i])
			}
		}
		if err == nil {
			version, err = r.write(&state, drafts...)
		}
	}
	for i := 0; err != nil && i < len(entries); i++ {
		entries[i].relay.remove(entries[i].key)
	}
	return version, err
}
