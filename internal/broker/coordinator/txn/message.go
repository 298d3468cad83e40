package txn

import (
	"context"
	"encoding/binary"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/varint"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/outbox"
	"github.com/quirelog/quire/internal/state/producers"
	"github.com/quirelog/quire/status"
)

// A transaction that acknowledges no jobs and commits no cursor is identified by a message ID, and is stored in state
// store 0. While its outbox entry exists, the store's relay deduplicates retries. Before the entry is deleted, the
// outcome is stored as a mark: a key that expires after the topic's duplicate window.
//
// The mark of a committed transaction is keyed by the message ID alone, and a new entry is stored only if that mark is
// absent. If the transaction's condition failed, the mark's key also includes the transaction's digest: a delayed
// duplicate of that request must fail too, but a different transaction may still use the ID.
//
// A mark's key starts with the ID of the transaction's first topic, and counts towards that topic's storage quota.
// recreated.go keeps the ID valid if that topic is deleted and created again.

// minMessageWindow is the shortest time for which a transaction's message ID is remembered. It exceeds the time for
// which clients retry.
const minMessageWindow = 2 * time.Minute

// messageTx is an unfinished transaction with a message ID. Its outbox entry is stored or about to be stored.
type messageTx struct {
	*reservation
	digest uint64
	// others holds the topics that the transaction writes to, except the first.
	others []ident.TopicID
}

// messageInput decodes the outbox entry of a transaction with a message ID. id is the key of the mark that records its
// commit, and window is the mark's TTL.
func messageInput(e *outbox.Entry) (id []byte, digest uint64, window time.Duration) {
	digest, input := SplitInput(e)
	in := varint.Scanner{Rest: input}
	window = time.Duration(in.Uvarint())
	return append([]byte(e.Reader), in.Rest...), digest, window
}

// refusalKey returns the key of the mark that records a transaction's failed condition. It is longer than the key of
// any commit's mark, so the two cannot collide.
func refusalKey(id []byte, digest uint64) []byte {
	return binary.LittleEndian.AppendUint64(slices.Clip(id), digest)
}

// commitMessage runs a transaction that has a message ID. This broker must lead the store.
func (rs *Relays) commitMessage(ctx context.Context, store *statestore.Store, m *quirev1.CommitRequest) (*quirev1.CommitResponse, error) {
	d, id, err := rs.draftMessage(ctx, m)
	if err != nil {
		return nil, err
	}
	for {
		relay, err := rs.relayOf(ctx, store)
		if err != nil {
			return nil, err
		}
		if committed, err := relay.committedBeforeRecreation(ctx, id, d); err != nil {
			return nil, err
		} else if committed {
			return &quirev1.CommitResponse{Repeated: true}, nil
		}
		running, repeated := relay.trackMessage(id, d)
		if !repeated {
			if repeated, err = relay.storeMessage(ctx, id, d); repeated || err != nil {
				relay.endMessage(id, d.key, err, true)
			}
		}
		switch err = rs.awaitOutcome(ctx, running.reservation); {
		case err == nil:
			return &quirev1.CommitResponse{Repeated: repeated}, nil
		case running.digest == d.Digest || coord.IsAmbiguous(err):
			return nil, err
		}
		// Another transaction with this ID had no effect, so the ID is still free.
	}
}

// draftMessage builds the outbox entry for a request with a message ID. id is the key of the mark that will record its
// commit.
func (rs *Relays) draftMessage(ctx context.Context, m *quirev1.CommitRequest) (d *Draft, id []byte, err error) {
	if n := len(m.MessageId); n > producers.MaxMessageIDBytes {
		return nil, nil, status.New(status.InvalidArgument, "a message ID must have at most %d bytes, got %d", producers.MaxMessageIDBytes, n)
	}
	topic, window, err := rs.b.DuplicateWindow(m.Topic)
	if err != nil {
		return nil, nil, err
	}
	if d, err = rs.NewDraft(ctx, m, m.MessageId); err != nil {
		return nil, nil, err
	}
	scope, hash := statestore.StatePrefix(statestore.MessageKind, topic), producers.KeyWriteID(m.MessageId, nil, 0)
	input := append(binary.AppendUvarint(nil, uint64(max(window, minMessageWindow))), hash[:]...)
	return d, slices.Concat(scope, hash[:]), d.Seal(scope, input)
}

// trackMessage returns the unfinished transaction with the given message ID. If there is none, it registers d, and
// returns found as false.
func (r *relay) trackMessage(id []byte, d *Draft) (m messageTx, found bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if m, found = r.messages[string(id)]; !found {
		m = messageTx{newReservation(d.key), d.Digest, otherTopics(id, &d.entry)}
		if r.messages[string(id)] = m; r.stopped {
			m.end(coord.ErrNotCoordinator)
		}
	}
	return m, found
}

// storeMessage stores the outbox entry of a transaction with a message ID. If a mark shows that an earlier attempt has
// finished, it stores nothing and returns that attempt's outcome, with repeated set.
func (r *relay) storeMessage(ctx context.Context, id []byte, d *Draft) (repeated bool, err error) {
	if d.entry.Undecided() {
		if mark, err := r.store.Get(ctx, refusalKey(id, d.Digest)); err != nil {
			return false, coord.Unavailable(err)
		} else if mark.Found {
			return true, ErrConditionFailed
		}
	}
	switch {
	case d.invalid != nil:
		err = d.invalid
	case r.b.Deleted(firstTopic(id)):
		// A retry under the topic's successor may have looked for this transaction before it was registered.
		err = status.New(status.Unavailable, "the first topic of the transaction was deleted while the request was in progress")
	default:
		err = r.admit(d)
	}
	if err != nil {
		mark, lookErr := r.store.Get(ctx, id)
		if lookErr != nil || mark.Found {
			err = coord.Unavailable(lookErr)
		}
		return mark.Found, err
	}
	// Do not retry through a new relay: it would not have the message ID registered, and could accept a duplicate.
	_, err = r.write(&leader.KeyWrite{Key: id, Change: leader.KeyCheck, Condition: keyindex.Condition{IfAbsent: true}}, d)
	switch {
	case err == nil:
		return false, nil
	case coord.IsAmbiguous(err):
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

// finishMessages responds to the requests of finished transactions with message IDs, and stores their outcomes as marks
// for deduplication. Its results are as for finishInputs.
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
		} else {
			marks[i].Topics = r.topicsOfMark(id, e)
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
