package coordinator

import (
	"context"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/outbox"
	"github.com/quirelog/quire/status"
)

// A transaction atomically acknowledges an input (a queue's jobs, or a group member's cursor) and writes to other
// topics (decision 050). Those writes are its effects, and the group or queue is its reader. It takes these steps:
//
//  1. The session checks the input and reserves it, so that no other consumer gets it (T3).
//  2. The next conditional write of the session's state also stores the transaction as an outbox entry (T4).
//     Unless the transaction has a condition of its own, that write commits it.
//  3. The store's relay delivers the effects.
//  4. The relay passes the finished entry to the reader's current session, which acknowledges the input and
//     responds. Once that is durable, the relay deletes the entry (T11).
//
// A session and a relay share state only through the stored outbox entries, so either can be replaced at any time. A
// new session reserves the inputs of its entries before it serves any request (T12), and a new relay delivers all
// entries again.
//
//	txrequest.go    converting a request to an entry
//	transaction.go  what queues and groups have in common
//	txqueue.go      jobs as the input
//	txgroup.go      a member's cursor as the input
//	txmessage.go    transactions without an input
//	relay.go        the driver of outbox.Relay
//	relaywrite.go   storing entries in order
//	relays.go       starting and stopping relays
//	txsettle.go     finishing entries
//	txstatus.go     stuck transactions, and the pause for backups

// commitTimeout is how long a request waits for the effects of its transaction.
const commitTimeout = 10 * time.Second

var (
	errConditionFailed = status.New(status.ConditionFailed, "the condition of the transaction did not hold, so it had no effect")
	errCommitTimeout   = status.New(status.Timeout,
		"the transaction is not finished after %v and may still commit: send the same request again, or run `quire why`", commitTimeout)
	errCommitInterrupted = status.New(status.Unknown,
		"the coordinator changed during the transaction, which may still commit: send the same request again")
)

// transactionInputs is the part of a session that handles the input of a transaction: jobs for a queue, and a member's
// cursor for a group. Its methods receive the input as the session encoded it in the outbox entry.
type transactionInputs interface {
	// reserveStored reserves the input of an outbox entry that an earlier session stored. It reports whether it
	// reserved anything, which it does not if the input is already acknowledged. It is called with the lock held.
	reserveStored(digest uint64, input []byte, rejected bool) bool
	// finish acknowledges the input, or releases it if the transaction was rejected. If reserved is false, this session
	// holds no reservation for the entry and must not change the input. finish is called with the lock held, possibly
	// more than once for the same entry.
	finish(digest uint64, input []byte, reserved, rejected bool)
	// cleanUp is called without the lock once the changes made by finish are durable. The outbox entries are deleted
	// only after it has succeeded.
	cleanUp(ctx context.Context, finished []outbox.Stored) error
}

// transactions holds the unfinished transactions of a session. It is guarded by ownedState.mu.
type transactions struct {
	// open holds the transactions whose inputs are reserved, by digest.
	open map[uint64]*reservation
	// unwritten lists the transactions whose outbox entries will be stored with the next write of the state.
	unwritten []*reservation
	// blocked counts the resets and deletions in progress. No transaction can start while it is positive.
	blocked int
}

// reservation is an unfinished transaction. Requests wait on it for the outcome.
type reservation struct {
	key string
	// draft is the outbox entry, and relay is the relay that admitted it. takeEntries sets both to nil.
	draft *draft
	relay *relay
	// done is closed when err is set.
	done chan struct{}
	err  error
}

func newReservation(key string) *reservation {
	return &reservation{key: key, done: make(chan struct{})}
}

func (r *reservation) end(err error) {
	r.err = err
	close(r.done)
}

func (r *reservation) ended() bool {
	select {
	case <-r.done:
		return true
	default:
		return false
	}
}

func (t *transactions) add(digest uint64, r *reservation) {
	if t.open == nil {
		t.open = map[uint64]*reservation{}
	}
	t.open[digest] = r
}

// awaitOutcome waits until a transaction's effects are applied or its condition has failed.
func (c *Coordinator) awaitOutcome(ctx context.Context, r *reservation) error {
	err := c.await(ctx, r.done, commitTimeout)
	if r.ended() {
		return r.err
	}
	if err != nil {
		return errCommitInterrupted
	}
	return errCommitTimeout
}

// commit runs a transaction and waits for its outcome. repeated is true if the request is a retry of an earlier one.
// Both callbacks run with h.mu held: lookUp reports whether the transaction has already finished, and with which error,
// and reserve validates and reserves the input.
func (h *ownedState) commit(ctx context.Context, d *draft, lookUp func() (bool, error), reserve func() error) (repeated bool, err error) {
	relay, err := h.c.relayOf(ctx, h.store)
	if err != nil {
		_ = h.confirmOwnership(ctx) // closes the session if it is outdated, so that the retry finds the current one
		return false, err
	}
	h.mu.Lock()
	r, repeated := h.tx.open[d.digest]
	if !repeated {
		if repeated, err = lookUp(); !repeated {
			r, err = h.begin(relay, d, reserve)
		}
	}
	var write func()
	if r != nil && !repeated {
		_, write = h.saveInline()
	}
	h.mu.Unlock()
	if write != nil {
		write()
	}
	if r != nil {
		return repeated, h.c.awaitOutcome(ctx, r)
	}
	// The result came from memory, and is stale if another broker has become the coordinator.
	if lost := h.confirmOwnership(ctx); lost != nil {
		return false, unavailable(lost)
	}
	return repeated, err
}

// begin admits a new transaction and reserves its input. The caller must hold h.mu, and must then save the state.
func (h *ownedState) begin(relay *relay, d *draft, reserve func() error) (*reservation, error) {
	switch {
	case h.closedErr != nil:
		return nil, h.closedErr
	case h.tx.blocked > 0 || h.last:
		return nil, status.New(status.Unavailable, "the group or queue is being reset, moved or deleted")
	case d.invalid != nil:
		return nil, d.invalid
	}
	if err := relay.admit(d); err != nil {
		return nil, err
	}
	if err := reserve(); err != nil {
		relay.remove(d.key)
		return nil, err
	}
	r := newReservation(d.key)
	r.draft, r.relay = d, relay
	h.tx.add(d.digest, r)
	h.tx.unwritten = append(h.tx.unwritten, r)
	return r, nil
}

// admitted pairs an outbox entry that is about to be written with the relay that has reserved memory for it (see
// relay.admit). The reservation must be released on that relay if the write fails.
type admitted struct {
	*draft
	relay *relay
}

// maxEntryBytesPerWrite limits the total size of the outbox entries in one write, to leave space for the session's
// state. A single entry may exceed it.
const maxEntryBytesPerWrite = 4 << 20

// takeEntries dequeues the outbox entries to store with the state that has just been encoded. If they do not all fit,
// it schedules another write. The caller must hold h.mu.
func (h *ownedState) takeEntries() (entries []admitted) {
	size := 0
	for _, r := range h.tx.unwritten {
		if size += leader.AtomicSize([]byte(r.key), r.draft.value); size > maxEntryBytesPerWrite && len(entries) > 0 {
			_ = h.save() // for the remaining entries
			break
		}
		entries = append(entries, admitted{r.draft, r.relay})
		r.draft, r.relay = nil, nil
	}
	h.tx.unwritten = slices.Delete(h.tx.unwritten, 0, len(entries))
	return entries
}

// putState is like statestore.Store.Put, but also stores outbox entries in the same atomic write. The version check
// keeps a deposed coordinator from committing a transaction. The state must be written with the entries because claims
// are not persisted: the next coordinator might otherwise not find the claimed jobs in the state, and could not reserve
// them.
func (h *ownedState) putState(key, value []byte, version string, entries []admitted) (string, error) {
	if len(entries) == 0 {
		return h.store.Put(h.c.ctx, key, value, version)
	}
	version, err := h.c.writeEntries(h.store, leader.KeyWrite{Key: key, Value: value, IfVersion: version}, entries)
	switch {
	case err == nil:
		return version, nil
	case status.CodeOf(err) == status.ConditionFailed:
		err = errNotCoordinator
	case isAmbiguous(err):
		return "", status.New(status.Unknown, "outcome of the state write is unknown: %w", err)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, e := range entries {
		h.endTransaction(e.digest, err)
	}
	return "", err
}

func isAmbiguous(err error) bool {
	return err != nil && status.Lookup(status.CodeOf(err)).Outcome == status.MaybeApplied
}

// endTransaction responds to the requests that wait for a transaction. The caller must hold h.mu.
func (h *ownedState) endTransaction(digest uint64, err error) {
	if r := h.tx.open[digest]; r != nil {
		delete(h.tx.open, digest)
		r.end(err)
	}
}

// abandonTransactions fails the requests that wait for the transactions of a closed session. The outbox entries that
// are already stored are finished by the next session. The caller must hold h.mu.
func (h *ownedState) abandonTransactions() {
	for _, r := range h.tx.unwritten {
		r.relay.remove(r.key)
		h.endTransaction(r.draft.digest, errNotCoordinator)
	}
	h.tx.unwritten = nil
	for digest := range h.tx.open {
		h.endTransaction(digest, errCommitInterrupted)
	}
}

// reserveEntries reserves the inputs of the outbox entries that earlier sessions of this group or queue have stored. It
// must run after this session's first write, which fences those sessions so that they cannot add more entries.
func (h *ownedState) reserveEntries(ctx context.Context) error {
	entries, err := h.store.Entries(ctx, statestore.EntryPrefix(h.key))
	if err != nil || len(entries) == 0 {
		return err
	}
	h.c.wakeRelays()
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, e := range entries {
		if digest, input := splitInput(e.Entry); h.closedErr == nil && h.session.reserveStored(digest, input, e.Entry.Rejected) {
			h.tx.add(digest, newReservation(e.Key))
		}
	}
	return nil
}

// awaitNoEntries waits until the group or queue has no outbox entry, either stored or in flight. The caller must
// prevent new transactions, and must not hold h.mu.
func (h *ownedState) awaitNoEntries(ctx context.Context) error {
	for {
		h.mu.Lock()
		busy, err := len(h.tx.open) > 0, h.closedErr
		h.mu.Unlock()
		if err == nil && !busy {
			if busy, err = h.store.HasEntries(ctx, statestore.EntryPrefix(h.key)); err == nil && !busy {
				return nil
			}
		}
		if err == nil {
			err = h.c.await(ctx, nil, pollInterval)
		}
		if err != nil {
			return err
		}
	}
}

// drainTransactionsTimeout is how long a reset or a deletion waits for unfinished transactions.
const drainTransactionsTimeout = 5 * time.Second

// withoutTransactions blocks new transactions of the group or queue, waits for the unfinished ones, and then calls f.
// It fails without calling f if they do not finish within drainTransactionsTimeout.
func (h *ownedState) withoutTransactions(ctx context.Context, f func(context.Context) error) error {
	block := func(n int) {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.tx.blocked += n
	}
	block(1)
	defer block(-1)
	limited, cancel := context.WithTimeout(ctx, drainTransactionsTimeout)
	defer cancel()
	switch err := h.awaitNoEntries(limited); {
	case err == nil:
		return f(ctx)
	case limited.Err() != nil && ctx.Err() == nil:
		return status.New(status.Overloaded, "%q of topic %q has transactions that have not finished within %v: "+
			"`quire why` names the topic that they wait for; repair or delete it, and try again", h.name, h.topic, drainTransactionsTimeout)
	default:
		return err
	}
}
