// Package txn runs the transactions of groups and queues, and those that have only a message ID.
//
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
package txn

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/coordinator/directory"
	"github.com/quirelog/quire/internal/broker/coordinator/session"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/outbox"
	"github.com/quirelog/quire/status"
)

// commitTimeout is how long a request waits for the effects of its transaction.
const commitTimeout = 10 * time.Second

var (
	// ErrConditionFailed is the outcome of a rejected transaction.
	ErrConditionFailed = status.New(status.ConditionFailed, "the condition of the transaction did not hold, so it had no effect")
	errCommitTimeout   = status.New(status.Timeout,
		"the transaction is not finished after %v and may still commit: send the same request again, or run `quire why`", commitTimeout)
	errCommitInterrupted = status.New(status.Unknown,
		"the coordinator changed during the transaction, which may still commit: send the same request again")
)

// Inputs is the part of a session that handles the input of a transaction: jobs for a queue, and a member's
// cursor for a group. Its methods receive the input as the session encoded it in the outbox entry.
type Inputs interface {
	// ReserveStored reserves the input of an outbox entry that an earlier session stored. It reports whether it
	// reserved anything, which it does not if the input is already acknowledged. It is called with the lock held.
	ReserveStored(digest uint64, input []byte, rejected bool) bool
	// Finish acknowledges the input, or releases it if the transaction was rejected. If reserved is false, this session
	// holds no reservation for the entry and must not change the input. Finish is called with the lock held, possibly
	// more than once for the same entry.
	Finish(digest uint64, input []byte, reserved, rejected bool)
}

// Pending holds the unfinished transactions of one session. It implements session.Outbox.
type Pending struct {
	relays *Relays
	own    *session.Session
	inputs Inputs
	// taken holds the entries of the write in flight. Only the goroutine that writes the state uses it.
	taken []admitted

	// mu is the session's lock. It guards the remaining fields.
	mu *sync.Mutex
	// open holds the transactions whose inputs are reserved, by digest.
	open map[uint64]*reservation
	// unwritten lists the transactions whose outbox entries will be stored with the next write of the state.
	unwritten []*reservation
	// blocked counts the resets and deletions in progress. No transaction can start while it is positive.
	blocked int
}

// NewPending returns the outbox for a new session.
func (rs *Relays) NewPending(own *session.Session, inputs Inputs) *Pending {
	return &Pending{relays: rs, own: own, inputs: inputs, mu: own.Mutex()}
}

// reservation is an unfinished transaction. Requests wait on it for the outcome.
type reservation struct {
	key string
	// draft is the outbox entry, and relay is the relay that admitted it. Take sets both to nil.
	draft *Draft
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

func (p *Pending) add(digest uint64, r *reservation) {
	if p.open == nil {
		p.open = map[uint64]*reservation{}
	}
	p.open[digest] = r
}

// awaitOutcome waits until a transaction's effects are applied or its condition has failed.
func (rs *Relays) awaitOutcome(ctx context.Context, r *reservation) error {
	err := rs.env.Await(ctx, r.done, commitTimeout)
	if r.ended() {
		return r.err
	}
	if err != nil {
		return errCommitInterrupted
	}
	return errCommitTimeout
}

// Commit runs a transaction and waits for its outcome. repeated is true if the request is a retry of an earlier one.
// Both callbacks run with p.mu held: lookUp reports whether the transaction has already finished, and with which error,
// and reserve validates and reserves the input.
func (p *Pending) Commit(ctx context.Context, d *Draft, lookUp func() (bool, error), reserve func() error) (repeated bool, err error) {
	relay, err := p.relays.relayOf(ctx, p.own.Store)
	if err != nil {
		_ = p.own.ConfirmOwnership(ctx) // closes the session if it is outdated, so that the retry finds the current one
		return false, err
	}
	p.mu.Lock()
	r, repeated := p.open[d.Digest]
	if !repeated {
		if repeated, err = lookUp(); !repeated {
			r, err = p.begin(relay, d, reserve)
		}
	}
	var write func()
	if r != nil && !repeated {
		_, write = p.own.SaveInline()
	}
	p.mu.Unlock()
	if write != nil {
		write()
	}
	if r != nil {
		return repeated, p.relays.awaitOutcome(ctx, r)
	}
	// The result came from memory, and is stale if another broker has become the coordinator.
	if lost := p.own.ConfirmOwnership(ctx); lost != nil {
		return false, coord.Unavailable(lost)
	}
	return repeated, err
}

// begin admits a new transaction and reserves its input. The caller must hold p.mu, and must then save the state.
func (p *Pending) begin(relay *relay, d *Draft, reserve func() error) (*reservation, error) {
	switch {
	case p.own.Err() != nil:
		return nil, p.own.Err()
	case p.blocked > 0 || p.own.IsLast():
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
	p.add(d.Digest, r)
	p.unwritten = append(p.unwritten, r)
	return r, nil
}

// admitted pairs an outbox entry that is about to be written with the relay that has reserved memory for it (see
// relay.admit). The reservation must be released on that relay if the write fails.
type admitted struct {
	*Draft
	relay *relay
}

// maxEntryBytesPerWrite limits the total size of the outbox entries in one write, to leave space for the session's
// state. A single entry may exceed it.
const maxEntryBytesPerWrite = 4 << 20

// Take dequeues the outbox entries to store with the state that has just been encoded. If they do not all fit,
// it schedules another write. The caller must hold p.mu.
func (p *Pending) Take() bool {
	var entries []admitted
	size := 0
	for _, r := range p.unwritten {
		if size += leader.AtomicSize([]byte(r.key), r.draft.value); size > maxEntryBytesPerWrite && len(entries) > 0 {
			_ = p.own.Save() // for the remaining entries
			break
		}
		entries = append(entries, admitted{r.draft, r.relay})
		r.draft, r.relay = nil, nil
	}
	p.unwritten = slices.Delete(p.unwritten, 0, len(entries))
	p.taken = entries
	return len(entries) > 0
}

// Put is like statestore.Store.Put, but also stores outbox entries in the same atomic write. The version check
// keeps a deposed coordinator from committing a transaction. The state must be written with the entries because claims
// are not persisted: the next coordinator might otherwise not find the claimed jobs in the state, and could not reserve
// them.
//
// If that write fails, only a new session can tell which inputs are still reserved. But the failure must not end a queue's leases,
// so the session resigns, and the state is stored without the entries. That finds the first write, or else excludes it for good.
func (p *Pending) Put(key, value []byte, version string) (string, error) {
	entries := p.taken
	p.taken = nil
	written, err := p.relays.writeEntries(p.own.Store, leader.KeyWrite{Key: key, Value: value, Condition: keyindex.Condition{IfVersion: version}}, entries)
	if err == nil {
		return written, nil
	}
	deposed := status.CodeOf(err) == status.ConditionFailed
	if deposed {
		err = coord.ErrNotCoordinator
	}
	p.mu.Lock()
	keepsLeases := !deposed && p.own.Kind == directory.Queue
	if keepsLeases {
		p.own.Resign()
	}
	if coord.IsAmbiguous(err) {
		err = status.New(status.Unknown, "outcome of the state write is unknown: %w", err)
	} else {
		for _, e := range entries {
			p.endTransaction(e.Digest, err)
		}
	}
	p.mu.Unlock()
	if !keepsLeases {
		return "", err
	}
	written, alone := p.own.Store.Put(p.relays.env.Ctx, key, value, version)
	if alone != nil && coord.IsAmbiguous(err) {
		return "", err
	}
	return written, alone
}

// endTransaction responds to the requests that wait for a transaction. The caller must hold p.mu.
func (p *Pending) endTransaction(digest uint64, err error) {
	if r := p.open[digest]; r != nil {
		delete(p.open, digest)
		r.end(err)
	}
}

// Abandon fails the requests that wait for the transactions of a closed session. The outbox entries that
// are already stored are finished by the next session. The caller must hold p.mu.
func (p *Pending) Abandon() {
	for _, r := range p.unwritten {
		r.relay.remove(r.key)
		p.endTransaction(r.draft.Digest, coord.ErrNotCoordinator)
	}
	p.unwritten = nil
	for digest := range p.open {
		p.endTransaction(digest, errCommitInterrupted)
	}
}

// Load reserves the inputs of the outbox entries that earlier sessions of this group or queue have stored. It
// must run after this session's first write, which fences those sessions so that they cannot add more entries.
func (p *Pending) Load(ctx context.Context) error {
	entries, err := p.own.Store.Entries(ctx, statestore.EntryPrefix(p.own.Key))
	if err != nil || len(entries) == 0 {
		return err
	}
	p.relays.wakeRelays()
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, e := range entries {
		if digest, input := SplitInput(e.Entry); p.own.Err() == nil && p.inputs.ReserveStored(digest, input, e.Entry.Rejected) {
			p.add(digest, newReservation(e.Key))
		}
	}
	return nil
}

// AwaitEmpty waits until the group or queue has no outbox entry, either stored or in flight. The caller must
// prevent new transactions, and must not hold p.mu.
func (p *Pending) AwaitEmpty(ctx context.Context) error {
	for {
		p.mu.Lock()
		busy, err := len(p.open) > 0, p.own.Err()
		p.mu.Unlock()
		if err == nil && !busy {
			if busy, err = p.own.Store.HasEntries(ctx, statestore.EntryPrefix(p.own.Key)); err == nil && !busy {
				return nil
			}
		}
		if err == nil {
			err = p.relays.env.Await(ctx, nil, coord.PollInterval)
		}
		if err != nil {
			return err
		}
	}
}

// drainTransactionsTimeout is how long a reset or a deletion waits for unfinished transactions.
const drainTransactionsTimeout = 5 * time.Second

// Without blocks new transactions of the group or queue, waits for the unfinished ones, and then calls f.
// It fails without calling f if they do not finish within drainTransactionsTimeout.
func (p *Pending) Without(ctx context.Context, f func(context.Context) error) error {
	block := func(n int) {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.blocked += n
	}
	block(1)
	defer block(-1)
	limited, cancel := context.WithTimeout(ctx, drainTransactionsTimeout)
	defer cancel()
	switch err := p.AwaitEmpty(limited); {
	case err == nil:
		return f(ctx)
	case limited.Err() != nil && ctx.Err() == nil:
		return status.New(status.Overloaded, "%q of topic %q has transactions that have not finished within %v: "+
			"`quire why` names the topic that they wait for; repair or delete it, and try again", p.own.Name, p.own.Topic, drainTransactionsTimeout)
	default:
		return err
	}
}

// finishEntries acknowledges or releases the inputs of finished entries, and responds to their requests.
func (p *Pending) finishEntries(finished []outbox.Stored) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, e := range finished {
		if p.own.Err() != nil {
			return
		}
		digest, input := SplitInput(e.Entry)
		r := p.open[digest]
		reserved := r != nil && r.key == e.Key
		p.inputs.Finish(digest, input, reserved, e.Entry.Rejected)
		if p.own.MarkUnsaved(); reserved {
			p.endTransaction(digest, outcomeOf(e.Entry))
		}
	}
}

// Stuck describes the target topic that has blocked the transactions of this group or queue for the longest
// time. It returns nil if none is stuck.
func (p *Pending) Stuck() (worst *quirev1.StuckTransactions) {
	r := p.relays.runningRelay(p.own.Store)
	if r == nil {
		return nil
	}
	for _, s := range r.status().Stuck {
		if waited := uint64(s.For.Milliseconds()); slices.Contains(s.Readers, string(p.own.Key)) && waited >= worst.GetWaitedMs() {
			worst = &quirev1.StuckTransactions{Topic: s.Topic.Name, WaitedMs: waited, Error: coord.MessageOf(s.Err)}
		}
	}
	return worst
}
