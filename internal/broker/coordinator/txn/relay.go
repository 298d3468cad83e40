package txn

import (
	"context"
	"crypto/rand"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/state/outbox"
	"github.com/quirelog/quire/status"
)

// relay drives the outbox.Relay of one state store. It stores transactions as outbox entries, delivers their effects
// (the writes to other topics), and passes each finished entry to the group or queue whose input it consumed.
//
// A target range skips every effect whose ID precedes one that it has applied, so a relay must know all earlier entries
// before it delivers a later one (T5). It therefore starts by rewriting the store's fence key, and then reads all
// entries. Every write of an entry is conditional on that key's version, so from then on no earlier relay can add one.
// It reads the fence key again afterwards, to make sure that no later relay has added one either.
// If the outcome of one of its own writes is unknown, the relay stops, and a new one starts in the same way.
type relay struct {
	env    *coord.Env
	b      Broker
	relays *Relays
	store  *statestore.Store
	began  time.Time
	// ctx is canceled when the relay stops.
	ctx    context.Context
	cancel context.CancelFunc
	// started is closed once startErr and fence, the version of the fence key, are set.
	started  chan struct{}
	startErr error
	fence    string

	// mu guards the remaining fields. It may be taken while a session's lock is held.
	mu      sync.Mutex
	core    *outbox.Relay
	stopped bool
	// timer calls update when a delivery is due for a retry.
	timer *time.Timer
	// queued holds the entry writes for the next request to the store. writing is set while a request is in flight.
	queued  []*entryWrite
	writing bool
	// messages holds the unfinished transactions that have a message ID, by the key of their deduplication mark.
	messages map[string]messageTx
	// predecessors caches the results of predecessorsInUse. It was last emptied at predecessorsSince.
	predecessors      map[ident.TopicID][]ident.TopicID
	predecessorsSince time.Time
	// collecting batches each session's finished entries for cleanUpDelay, so that they are deleted together.
	collecting map[*Pending][]outbox.Stored
	// admitted counts the transactions that admit has accepted. admit rejects all of them until pausedUntil.
	admitted    uint64
	pausedUntil time.Time
	// dropped is the core's count of dropped effects when the metrics were last updated.
	dropped uint64
}

func newRelay(rs *Relays, store *statestore.Store) *relay {
	r := &relay{
		env: rs.env, b: rs.b, relays: rs, store: store, began: time.Now(), started: make(chan struct{}), core: outbox.NewRelay(store.ID()),
		messages: map[string]messageTx{}, collecting: map[*Pending][]outbox.Stored{},
	}
	r.core.MaxBytes = int(min(max(rs.cfg.MaxBytes, outbox.MaxReaderBytes), outbox.MaxStoreBytes))
	r.ctx, r.cancel = context.WithCancel(rs.env.Ctx)
	return r
}

func (r *relay) now() time.Duration { return time.Since(r.began) + 1 }

// start fences all earlier relays of the state store, and loads the outbox entries that they left unfinished.
func (r *relay) start() {
	defer close(r.started)
	entries, err := r.takeOver()
	if err != nil {
		r.startErr = coord.Unavailable(err)
		r.stop()
		return
	}
	r.update(func() {
		for _, e := range entries {
			r.core.Add(e, r.now())
			if e.Entry.Reader[0] != statestore.MessageKind {
				continue
			}
			// Of several entries with one ID, all but the last have been rejected.
			id, digest, _ := messageInput(e.Entry)
			r.messages[string(id)] = messageTx{newReservation(e.Key), digest, otherTopics(id, e.Entry)}
		}
	})
}

func (r *relay) takeOver() ([]outbox.Stored, error) {
	ctx, cancel := context.WithTimeout(r.ctx, coord.Timeout)
	defer cancel()
	if err := r.b.BindEffects(nil); err != nil { // keeps older nodes out of the cluster from now on (T15)
		return nil, err
	}
	key := []byte(statestore.FenceKey)
	old, err := r.store.Get(ctx, key)
	if err != nil {
		return nil, err
	}
	if r.store.LeaderEpoch(key) == 0 {
		return nil, coord.ErrNotCoordinator // do not disturb the leader's relay
	}
	if r.fence, err = r.store.Put(ctx, key, []byte(rand.Text()), old.Version); err != nil {
		return nil, err
	}
	entries, err := r.store.Entries(r.ctx, []byte{statestore.EntryKind})
	if err != nil {
		return nil, err
	}
	// The scan is not a snapshot. If a newer relay has added entries in the meantime, the scan may have found a later
	// one and missed an earlier one.
	now, err := r.store.Get(r.ctx, key)
	if err == nil && now.Version != r.fence {
		err = coord.ErrNotCoordinator
	}
	return entries, err
}

// stop shuts the relay down. Its unfinished outbox entries stay in the state store for the next relay.
func (r *relay) stop() {
	r.relays.forgetRelay(r)
	r.cancel()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stopped = true
	if r.timer != nil {
		r.timer.Stop()
	}
	for _, m := range r.messages {
		if !m.ended() {
			m.end(errCommitInterrupted)
		}
	}
}

var errPaused = status.New(status.Overloaded, "transactions are paused for a backup: try again")

// admit reserves memory for a new outbox entry, or returns an error if the relay cannot accept it now. The caller must
// call remove if the entry is then not stored.
func (r *relay) admit(d *Draft) error {
	// An entry is a new key. The store accepts it even beyond the memory limit, because a failed write would close the
	// reader's session and end all its leases.
	if err := r.b.CheckKeyMemory(); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Now().Before(r.pausedUntil) {
		return errPaused
	}
	err := r.core.Admit(d.key, &d.entry, r.now())
	if err == nil {
		r.admitted++
	}
	return err
}

// remove releases the space of an admitted entry that was not stored.
func (r *relay) remove(key string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.core.Remove(key)
}

// update calls f with r.mu held, and then starts the work that outbox.Relay has ready: delivering effects, storing the
// results of conditions, and settling finished entries. It does not block, and does nothing once the relay has stopped.
func (r *relay) update(f func()) {
	r.mu.Lock()
	if r.stopped || r.ctx.Err() != nil {
		r.mu.Unlock()
		return
	}
	f()
	work := r.core.Next(r.now())
	switch {
	case work.Wake == 0:
	case r.timer == nil:
		r.timer = time.AfterFunc(work.Wake-r.now(), func() { r.update(func() {}) })
	default:
		r.timer.Reset(work.Wake - r.now())
	}
	r.mu.Unlock()
	if len(work.Deliveries) > 0 {
		r.env.Go(func() { r.deliver(work.Deliveries) })
	}
	for _, t := range work.Locate {
		r.env.Go(func() {
			starts := r.b.RangeStarts(t.ID)
			r.update(func() { r.core.SetRanges(t.ID, starts) })
		})
	}
	for _, v := range work.Verdicts {
		r.env.Go(func() { r.storeVerdict(v) })
	}
	r.relays.countFinished(work.Finished)
	for _, finished := range byReader(work.Finished) {
		r.env.Go(func() { r.settle(finished) })
	}
}

// deliver submits deliveries to their target ranges together, so that they share a group commit. The commit may run on
// the calling goroutine.
func (r *relay) deliver(deliveries []*outbox.Delivery) {
	r.b.BatchWrites(func() {
		for _, d := range deliveries {
			r.b.Deliver(d, func(receipt outbox.Receipt, err error) {
				r.update(func() { r.core.Delivered(d, receipt, err, r.now()) })
			})
		}
	})
}
