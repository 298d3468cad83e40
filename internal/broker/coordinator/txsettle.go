package coordinator

import (
	"cmp"
	"context"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/state/outbox"
	"github.com/quirelog/quire/status"
)

// cleanUpDelay is how long finished entries are collected before they are deleted. No client waits for the deletion,
// or for the write of the reader's state that precedes it, so one of each serves many transactions.
const cleanUpDelay = 50 * time.Millisecond

// settle acknowledges the inputs of one reader's finished entries, and then deletes the entries. It retries until it
// succeeds or the relay stops.
func (r *relay) settle(finished []outbox.Stored) {
	finish := r.finishInputs
	if finished[0].Entry.Reader[0] == statestore.MessageKind {
		finish = r.finishMessages
	}
	for pause := pollInterval; ; pause = min(2*pause, time.Second) {
		var err error
		if finished, err = finish(finished); err == nil {
			if err = r.deleteEntries(finished); err == nil {
				return
			}
		}
		if isPermanent(err) && r.ctx.Err() == nil && pause == pollInterval {
			r.c.log.Warn("failed to finish transactions", "transactions", len(finished), "err", err)
		}
		if r.c.await(r.ctx, nil, pause) != nil {
			return
		}
	}
}

// finishInputs passes finished entries to their reader. It returns the entries that the caller is now responsible
// for, which may be deleted if the error is nil.
func (r *relay) finishInputs(finished []outbox.Stored) ([]outbox.Stored, error) {
	ctx, cancel := context.WithTimeout(r.ctx, coordinatorTimeout)
	defer cancel()
	d, err := r.c.readerOf(ctx, r.store, finished[0].Entry)
	if d == nil {
		return finished, err
	}
	h := d.base()
	h.finishEntries(finished)
	if finished = r.collect(h, finished); len(finished) == 0 {
		return nil, nil
	}
	h.mu.Lock()
	saved := h.save()
	h.mu.Unlock()
	if err := h.awaitSave(ctx, saved); err != nil {
		return finished, err
	}
	return finished, d.cleanUp(ctx, finished)
}

// collect combines the entries that a session finishes within cleanUpDelay. The first caller waits and gets all of
// them, and the others get none. h is nil for transactions that have a message ID.
func (r *relay) collect(h *ownedState, finished []outbox.Stored) []outbox.Stored {
	r.mu.Lock()
	earlier := r.collecting[h]
	r.collecting[h] = append(earlier, finished...)
	r.mu.Unlock()
	if earlier != nil {
		return nil
	}
	_ = r.c.await(r.ctx, nil, cleanUpDelay)
	r.mu.Lock()
	defer r.mu.Unlock()
	defer delete(r.collecting, h)
	return r.collecting[h]
}

// finishEntries acknowledges or releases the inputs of finished entries, and responds to their requests.
func (h *ownedState) finishEntries(finished []outbox.Stored) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, e := range finished {
		if h.closedErr != nil {
			return
		}
		digest, input := splitInput(e.Entry)
		r := h.tx.open[digest]
		reserved := r != nil && r.key == e.Key
		h.session.finish(digest, input, reserved, e.Entry.Rejected)
		if h.unsaved = true; reserved {
			h.endTransaction(digest, outcomeOf(e.Entry))
		}
	}
}

// outcomeOf returns the response to a finished transaction.
func outcomeOf(e *outbox.Entry) error {
	if e.Rejected {
		return errConditionFailed
	}
	return nil
}

// readerOf returns the session of an entry's reader, which it loads if necessary. It returns neither a session nor
// an error if the reader no longer exists.
func (c *Coordinator) readerOf(ctx context.Context, store *statestore.Store, e *outbox.Entry) (session, error) {
	key := []byte(e.Reader)
	s, known := c.targetOfKey(key)
	if !known && !c.b.Deleted(ident.TopicID(key[1:])) {
		// Either the local catalog is behind, or the topic has no tombstone, as when a restored backup left it out.
		if err := c.b.SyncCatalog(ctx); err != nil {
			return nil, err
		}
		s, known = c.targetOfKey(key)
	}
	if !known {
		return nil, nil
	}
	if _, input := splitInput(e); s.kind == queueKind {
		s.part = decodeQueueInput(input).part
	}
	d, err := c.session(ctx, &s)
	switch {
	case err == nil && d.base().store == store:
		return d, nil
	case s.part.Number > 0 && status.CodeOf(err) == status.ReaderNotFound:
		return nil, nil
	case s.part.Number > 0:
		return nil, err
	case err == nil:
		_ = d.base().confirmOwnership(ctx) // closes the session if it is outdated
	}
	// A reader moves only while it has no entries, so one that is in another store now was deleted in between.
	current, lookupErr := c.readValue(ctx, 0, key)
	if lookupErr == nil && (!current.found() || c.stores[current.Store].Load() != store) {
		return nil, nil
	}
	return nil, cmp.Or(lookupErr, err, error(errNotCoordinator))
}

// deleteEntries deletes entries whose inputs are durably settled.
func (r *relay) deleteEntries(finished []outbox.Stored) error {
	if len(finished) == 0 {
		return nil
	}
	keys := make([][]byte, len(finished))
	for i, e := range finished {
		keys[i] = []byte(e.Key)
	}
	if err := r.store.Delete(r.ctx, keys...); err != nil {
		return err
	}
	r.update(func() {
		for _, e := range finished {
			r.core.Remove(e.Key)
		}
	})
	return nil
}

// byReader groups entries by their reader, and otherwise keeps their order.
func byReader(entries []outbox.Stored) (groups [][]outbox.Stored) {
	index := map[string]int{}
	for _, e := range entries {
		i, known := index[e.Entry.Reader]
		if !known {
			i, groups = len(groups), append(groups, nil)
			index[e.Entry.Reader] = i
		}
		groups[i] = append(groups[i], e)
	}
	return groups
}
