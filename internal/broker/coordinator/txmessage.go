package coordinator

import (
	"context"
	"encoding/binary"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/varint"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/outbox"
	"github.com/quirelog/quire/internal/state/producers"
	"github.com/quirelog/quire/status"
)

// A transaction without an input has a message ID instead, and is stored in the first state store. While it has an
// entry, the store's relay recognizes retries. Before the entry is deleted, its outcome is stored as a mark, which
// expires with the topic's duplicate window.
//
// The mark of a commit is keyed by the ID alone, and its absence is the condition for storing an entry. The mark of a
// failed condition also includes the digest: a late copy of that request must fail too, but the ID remains usable.

// minMessageWindow is the shortest time for which a transaction's message ID is remembered. It exceeds the time for
// which clients retry.
const minMessageWindow = 2 * time.Minute

// messageTx is a transaction with a message ID that has an entry, or is about to.
type messageTx struct {
	*reservation
	digest uint64
}

// messageInput decodes the input of a transaction with a message ID. id is the key of the mark for its commit.
func messageInput(e *outbox.Entry) (id []byte, digest uint64, window time.Duration) {
	digest, input := splitInput(e)
	in := varint.Scanner{Rest: input}
	window = time.Duration(in.Uvarint())
	return append([]byte(e.Reader), in.Rest...), digest, window
}

// refusalKey returns the key of the mark for a failed condition. No message ID is that long.
func refusalKey(id []byte, digest uint64) []byte {
	return binary.LittleEndian.AppendUint64(slices.Clip(id), digest)
}

// commitMessage runs a transaction that has a message ID. This broker must lead the store.
func (c *Coordinator) commitMessage(ctx context.Context, store *statestore.Store, m *quirev1.CommitRequest) (*quirev1.CommitResponse, error) {
	d, id, err := c.draftMessage(m)
	if err != nil {
		return nil, err
	}
	for {
		relay, err := c.relayOf(ctx, store)
		if err != nil {
			return nil, err
		}
		running, repeated := relay.trackMessage(id, d.key, d.digest)
		if !repeated {
			if repeated, err = relay.storeMessage(ctx, id, d); repeated || err != nil {
				relay.endMessage(id, d.key, err, true)
			}
		}
		switch err = c.awaitOutcome(ctx, running.reservation); {
		case err == nil:
			return &quirev1.CommitResponse{Repeated: repeated}, nil
		case running.digest == d.digest || isAmbiguous(err):
			return nil, err
		}
		// Another transaction with this ID had no effect, so the ID is still free.
	}
}

// draftMessage returns the entry for a request, and the key of the mark for its commit.
func (c *Coordinator) draftMessage(m *quirev1.CommitRequest) (d *draft, id []byte, err error) {
	if n := len(m.MessageId); n > producers.MaxMessageIDBytes {
		return nil, nil, status.New(status.InvalidArgument, "a message ID must have at most %d bytes, got %d", producers.MaxMessageIDBytes, n)
	}
	topic, window, err := c.b.DuplicateWindow(m.Topic)
	if err != nil {
		return nil, nil, err
	}
	if d, err = c.newDraft(m, m.MessageId); err != nil {
		return nil, nil, err
	}
	scope, hash := statestore.StatePrefix(statestore.MessageKind, topic), producers.KeyWriteID(m.MessageId, nil, 0)
	input := append(binary.AppendUvarint(nil, uint64(max(window, minMessageWindow))), hash[:]...)
	return d, slices.Concat(scope, hash[:]), d.seal(scope, input)
}

// trackMessage returns the transaction in progress that has the ID. If there is none, it registers the entry with the
// given key as that transaction.
func (r *relay) trackMessage(id []byte, key string, digest uint64) (m messageTx, found bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if m, found = r.messages[string(id)]; !found {
		m = messageTx{newReservation(key), digest}
		if r.messages[string(id)] = m; r.stopped {
			m.end(errNotCoordinator)
		}
	}
	return m, found
}

// storeMessage stores the entry of a transaction, unless a mark shows that it has already finished.
func (r *relay) storeMessage(ctx context.Context, id []byte, d *draft) (repeated bool, err error) {
	if d.entry.Undecided() {
		if mark, err := r.store.Get(ctx, refusalKey(id, d.digest)); err != nil {
			return false, unavailable(err)
		} else if mark.Found {
			return true, errConditionFailed
		}
	}
	if err = d.invalid; err == nil {
		err = r.admit(d)
	}
	if err != nil {
		mark, lookErr := r.store.Get(ctx, id)
		if lookErr != nil || mark.Found {
			err = unavailable(lookErr)
		}
		return mark.Found, err
	}
	// Only this relay may store the entry. The next one would not know that it is in flight.
	_, err = r.write(&leader.KeyWrite{Key: id, Change: leader.KeyCheck, IfAbsent: true}, d)
	switch {
	case err == nil:
		return false, nil
	case isAmbiguous(err):
		return false, errCommitInterrupted
	}
	if r.remove(d.key); status.CodeOf(err) == status.ConditionFailed { // the mark of a commit exists
		return true, nil
	}
	return false, err
}

// endMessage responds to the requests that wait for the entry with the given key. If forget is set, later requests
// with the same ID consult the marks instead.
func (r *relay) endMessage(id []byte, key string, err error, forget bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if m, ok := r.messages[string(id)]; ok && m.key == key {
		if !m.ended() {
			m.end(err)
		}
		if forget {
			delete(r.messages, string(id))
		}
	}
}

// finishMessages responds to finished transactions and stores their marks. It returns the entries to delete.
func (r *relay) finishMessages(finished []outbox.Stored) ([]outbox.Stored, error) {
	for _, e := range finished {
		if id, _, _ := messageInput(e.Entry); !e.Entry.Rejected {
			r.endMessage(id, e.Key, nil, false)
		}
	}
	if !slices.ContainsFunc(finished, func(e outbox.Stored) bool { return e.Entry.Rejected }) {
		finished = r.collect(nil, finished)
	}
	marks := make([]statestore.Mark, len(finished))
	for i, e := range finished {
		id, digest, window := messageInput(e.Entry)
		if marks[i] = (statestore.Mark{Key: id, TTL: window}); e.Entry.Rejected {
			marks[i].Key = refusalKey(id, digest)
		}
	}
	if err := r.store.WriteMarks(marks); err != nil {
		return finished, err
	}
	for _, e := range finished {
		id, _, _ := messageInput(e.Entry)
		r.endMessage(id, e.Key, outcomeOf(e.Entry), true)
	}
	return finished, nil
}
