package txn

import (
	"cmp"
	"context"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/coordinator/directory"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/state/outbox"
	"github.com/quirelog/quire/status"
)

// cleanUpDelay is how long finished outbox entries are batched before they are deleted. No client waits for the
// deletion, or for the write of the group's or queue's state that precedes it, so many transactions can share both
// writes.
const cleanUpDelay = 50 * time.Millisecond

// settle acknowledges the inputs of finished outbox entries, which all belong to one group or queue, and then deletes
// the entries. For transactions with a message ID it stores their outcomes instead of acknowledging. It retries until
// it succeeds or the relay stops.
func (r *relay) settle(finished []outbox.Stored) {
	finish := r.finishInputs
	if finished[0].Entry.Reader[0] == statestore.MessageKind {
		finish = r.finishMessages
	}
	for pause := coord.PollInterval; ; pause = min(2*pause, time.Second) {
		var err error
		if finished, err = finish(finished); err == nil {
			if err = r.deleteEntries(finished); err == nil {
				return
			}
		}
		if coord.IsPermanent(err) && r.ctx.Err() == nil && pause == coord.PollInterval {
			r.env.Log.Warn("failed to finish transactions", "transactions", len(finished), "err", err)
		}
		if r.env.Await(r.ctx, nil, pause) != nil {
			return
		}
	}
}

// finishInputs acknowledges the jobs or commits the cursors of finished transactions in their group or queue, or
// releases them if the transaction was rejected. It then waits until that change is durable.
//
// Concurrent calls for one session are batched by collect: the first call returns the outbox entries of all of them,
// and the others return none. The caller must delete the returned entries if the error is nil, and otherwise retry with
// them. If the group or queue no longer exists, the entries are returned for deletion at once.
func (r *relay) finishInputs(finished []outbox.Stored) ([]outbox.Stored, error) {
	ctx, cancel := context.WithTimeout(r.ctx, coord.Timeout)
	defer cancel()
	p, err := r.relays.readerOf(ctx, r.store, finished[0].Entry)
	if p == nil {
		return finished, err
	}
	p.finishEntries(finished)
	if finished = r.collect(p, finished); len(finished) == 0 {
		return nil, nil
	}
	p.mu.Lock()
	saved := p.own.Save()
	p.mu.Unlock()
	return finished, p.own.AwaitSave(ctx, saved)
}

// collect batches the outbox entries that a session finishes within cleanUpDelay. The first caller waits for that long
// and receives the whole batch, and later callers return nil at once. p is nil for transactions with a message ID.
func (r *relay) collect(p *Pending, finished []outbox.Stored) []outbox.Stored {
	r.mu.Lock()
	earlier := r.collecting[p]
	r.collecting[p] = append(earlier, finished...)
	r.mu.Unlock()
	if earlier != nil {
		return nil
	}
	_ = r.env.Await(r.ctx, nil, cleanUpDelay)
	r.mu.Lock()
	defer r.mu.Unlock()
	defer delete(r.collecting, p)
	return r.collecting[p]
}

// outcomeOf returns the error that the client receives for a finished transaction, or nil if it committed.
func outcomeOf(e *outbox.Entry) error {
	if e.Rejected {
		return ErrConditionFailed
	}
	return nil
}

// readerOf returns the transactions of the group or queue that stored an outbox entry, and loads it if necessary. It returns
// nil and no error if that group or queue no longer exists.
func (rs *Relays) readerOf(ctx context.Context, store *statestore.Store, e *outbox.Entry) (*Pending, error) {
	key := []byte(e.Reader)
	s, known := rs.sessions.TargetOf(key)
	if !known && !rs.b.Deleted(ident.TopicID(key[1:])) {
		// Either the local catalog is behind, or the topic has no tombstone, as when a restored backup left it out.
		if err := rs.b.SyncCatalog(ctx); err != nil {
			return nil, err
		}
		s, known = rs.sessions.TargetOf(key)
	}
	if !known {
		return nil, nil
	}
	if _, input := SplitInput(e); s.Kind == directory.Queue {
		s.Part = rs.cfg.PartOf(input)
	}
	own, err := rs.sessions.Open(ctx, &s)
	switch {
	case err == nil && own.Store == store:
		return own.Outbox().(*Pending), nil
	case s.Part.Number > 0 && status.CodeOf(err) == status.ReaderNotFound:
		return nil, nil
	case s.Part.Number > 0:
		return nil, err
	case err == nil:
		_ = own.ConfirmOwnership(ctx) // closes the session if it is outdated
	}
	// A group or queue moves only while it has no outbox entries. If it is in another store now, the one that wrote
	// this entry was deleted and its name reused.
	current, lookupErr := rs.dir.Read(ctx, 0, key)
	if lookupErr == nil && (!current.Found() || rs.dir.Opened(current.Store) != store) {
		return nil, nil
	}
	return nil, cmp.Or(lookupErr, err, error(coord.ErrNotCoordinator))
}

// deleteEntries deletes finished outbox entries from the state store and from the relay's memory. The acknowledgement
// or release of their inputs must already be durable.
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
