package coordinator

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"sync"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

// ownedState is the durable state of a group or queue while this broker owns it. Both session types embed it.
//
// Every write is a compare-and-set on the version of the stored value. A broker takes ownership by loading the
// value and writing it back before it serves any request. That write changes the version, so all later writes
// of the previous owner fail (Q1). Any failed write closes the session, because the state in memory may then be
// ahead of the store. The next request loads it again.
//
// Writes use group commit. At most one is in flight, and all requests that call save in the meantime share the
// next one.
//
// Responses that need no write, such as claims, must still not come from a deposed owner. They call
// confirmOwnership, which is free while this broker leads the key's range in the same epoch as at its last
// write, and costs a write otherwise.
type ownedState struct {
	c *Coordinator
	requestTarget
	session session
	// opened is closed when the attempt to load the state and take ownership of it has finished. openErr is the
	// result of that attempt.
	opened  chan struct{}
	openErr error
	// located is true once the state's store is known. It is guarded by Coordinator.mu, and the store does not change
	// afterwards.
	located bool
	// storeKey is the key of the state in its store.
	storeKey []byte
	// arrived is true if the store had no state when this broker took over: the group or queue is new, or has just
	// moved there.
	arrived bool
	// takeoverEpoch is this broker's leader epoch for the key's range when it loaded the state.
	takeoverEpoch ident.Epoch
	// restored is true if the loaded state comes from a backup, and repaired if it was corrupt.
	restored, repaired bool

	// mu guards the fields below and the state of the embedding session.
	mu sync.Mutex
	// version is the version of the stored value. term counts the changes of ownership. serial makes every
	// written value unique.
	version      string
	term, serial uint64
	// role and placement are the other fields of the stored value's header.
	role      statestore.Role
	placement statestore.Placement
	// handedOver, if not nil, is the loaded state, including the leases that the previous coordinator handed over. It
	// is written back unchanged until the takeover is complete, so that a failed takeover does not end those leases.
	// Until then a write does not store the state in memory, so the session must not start any background work.
	handedOver []byte
	// leaderEpoch is this broker's leader epoch for the key's range at the last successful write.
	leaderEpoch ident.Epoch
	// unsaved is true if the state has changes that no request is waiting to see written.
	unsaved bool
	waiting []chan<- error
	saving  bool
	// size is the size of the last encoded state, used to preallocate the next.
	size  int
	delta deltaWriter
	// last is true if this broker gives up the group or queue after the next write of its state.
	last      bool
	closedErr error
	// requests counts the in-flight requests. moving is true during a handover, when no new requests are
	// accepted. drained is then closed when requests reaches 0.
	requests int
	moving   bool
	drained  chan struct{}
	tx       transactions
}

// session is a group or queue that this broker coordinates.
type session interface {
	base() *ownedState
	// restore initializes the state from its stored encoding, or creates a new state if that is nil.
	restore(ctx context.Context, stored []byte) error
	// reconcile adjusts a state that was restored from a backup or repaired, before it is first written.
	reconcile(ctx context.Context) error
	// encode appends the state to b, and onDurable is called once that encoding is durable. Both are called
	// with the lock held.
	encode(b []byte) []byte
	onDurable()
	// onTakeover is called once this broker has taken ownership by writing the state, before it serves any
	// request.
	onTakeover(ctx context.Context) error
	// flush completes, before a handover, any work that the stored state does not record.
	flush(ctx context.Context) error
	// admit returns an error if the request was routed to the wrong shard of a queue.
	admit(part rq.Part, m wire.Message) error
	// delete permanently deletes the group or queue.
	delete(ctx context.Context) error
	// serve handles a request.
	serve(ctx context.Context, m wire.Message) (wire.Message, error)
	// maintain is called periodically.
	maintain()
	// onClose is called once, with the lock held, when this broker gives up ownership because of err.
	onClose(err error)
	// notify wakes the requests that are waiting for a state change. It is called with the lock held.
	notify()
	transactionInputs
}

func (h *ownedState) base() *ownedState { return h }

func (h *ownedState) onDurable() {}

func (h *ownedState) onClose(error) {}

func (h *ownedState) onTakeover(context.Context) error { return nil }

func (h *ownedState) flush(context.Context) error { return nil }

func (h *ownedState) admit(rq.Part, wire.Message) error { return nil }

// isOpened reports whether the attempt to take ownership has finished.
func (h *ownedState) isOpened() bool {
	select {
	case <-h.opened:
		return true
	default:
		return false
	}
}

// open loads the state and takes ownership of it with a first write.
func (h *ownedState) open() {
	defer close(h.opened)
	ctx, cancel := context.WithTimeout(h.c.ctx, coordinatorTimeout)
	defer cancel()
	stored, entry, err := h.load(ctx)
	if err == nil && h.takeoverEpoch == 0 {
		// Only the leader of the range that stores the state may coordinate the group or queue; see
		// confirmOwnership.
		err = errNotCoordinator
	}
	if err == nil && stored == nil && !h.creates && h.part.Number == 0 {
		err = cmp.Or(h.c.checkKind(ctx, &h.requestTarget), error(status.New(status.ReaderNotFound, "topic %q has no group or queue %q", h.topic, h.name)))
	}
	if err == nil && stored == nil && h.part.Number == 0 {
		err = h.c.admitReader(ctx, &h.requestTarget)
	}
	if err == nil {
		err = h.session.restore(ctx, stored)
	}
	if err == nil && (h.restored || h.repaired) {
		// This takes time in proportion to the delayed jobs and dead letters, so a timeout could fail it for ever.
		err = h.session.reconcile(h.c.ctx)
		ctx, cancel = context.WithTimeout(h.c.ctx, coordinatorTimeout)
		defer cancel()
	}
	h.mu.Lock()
	if err != nil {
		h.openErr = err
		h.closeSession(err)
		h.mu.Unlock()
		return
	}
	h.term++
	// Start from a random serial number, so that two brokers that loaded the same state write different values and
	// each can recognize its own write.
	h.serial = randomSerial()
	if _, _, handed := rq.HandoverInfo(stored, 0); handed && h.kind == queueKind && !h.restored && !h.repaired {
		h.handedOver = stored
	}
	done := h.save()
	h.mu.Unlock()
	if h.openErr = h.awaitSave(ctx, done); h.openErr == nil {
		h.openErr = h.confirmArrival(ctx, entry)
	}
	if h.openErr == nil {
		h.openErr = h.reserveEntries(ctx)
	}
	if h.openErr == nil {
		h.openErr = h.consumeHandover(ctx)
	}
	if h.openErr == nil {
		h.openErr = h.session.onTakeover(ctx)
	}
	if h.openErr != nil {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.closeSession(h.openErr) // the next request tries again
	} else if stored == nil && h.part.Number == 0 {
		h.c.readerCreated.Store(true)
	}
}

// consumeHandover rewrites the stored state without the leases that the previous coordinator handed over. That must
// happen before this broker grants a lease. Otherwise the next coordinator would continue with the same receipt nonce
// without knowing of the new lease.
func (h *ownedState) consumeHandover(ctx context.Context) error {
	h.mu.Lock()
	if h.handedOver == nil {
		h.mu.Unlock()
		return nil
	}
	h.handedOver = nil
	done := h.save()
	h.mu.Unlock()
	return h.awaitSave(ctx, done)
}

func randomSerial() uint64 {
	var drawn [8]byte
	_, _ = rand.Read(drawn[:]) // never fails
	return binary.LittleEndian.Uint64(drawn[:]) >> 1
}

// load finds the state's store, reads the state, and sets the fields that describe the stored value. The state is nil
// if there is none. If the state is outside the directory, load also returns the pointer to it.
func (h *ownedState) load(ctx context.Context) (state []byte, pointer storedValue, err error) {
	var l location
	number := h.part.Number
	if number > 0 {
		l.entry, err = h.c.readValue(ctx, number, h.key)
	} else {
		l, err = h.c.settledLocation(ctx, h.key)
		number = l.entry.Store
	}
	if err == nil {
		err = h.setStore(ctx, number)
	}
	if err != nil {
		return nil, pointer, err
	}
	h.storeKey, h.version, h.term, h.arrived = h.key, l.entry.version, l.entry.Term, !l.entry.found()
	// The takeover's two writes store the full state, so that it does not wait for a new base to be stored.
	h.delta = deltaWriter{stored: l.entry.Base, skip: 2}
	if l.entry.Role == statestore.Pointer {
		pointer, h.arrived = l.entry, !l.arrived()
		h.storeKey, h.version = statestore.HostedKey(h.key), l.hosted.version
		h.role, h.placement = statestore.Hosted, pointer.Placement
		if l.arrived() {
			h.term, h.placement, h.delta.stored = l.hosted.Term, l.hosted.Placement, l.hosted.Base
		}
	}
	h.takeoverEpoch = h.store.LeaderEpoch(h.key)
	if h.restored = h.predatesRestore(l.entry.version); l.entry.Role == statestore.Pointer && l.arrived() {
		h.restored = h.predatesRestore(l.hosted.version)
	}
	return l.state(), pointer, nil
}

// setStore records which store has the state. It fails while this broker is handing that store over.
func (h *ownedState) setStore(ctx context.Context, number int) error {
	store, err := h.c.partStore(ctx, number)
	if err != nil {
		return err
	}
	h.c.mu.Lock()
	defer h.c.mu.Unlock()
	if h.c.moving != nil && h.c.moving(number) {
		return errNotCoordinator
	}
	h.store, h.storeNumber, h.located = store, number, true
	return nil
}

// nextValue returns the next value to store. The caller must hold h.mu.
func (h *ownedState) nextValue() statestore.Value {
	h.serial++
	v := statestore.Value{Term: h.term, Serial: h.serial, Role: h.role, Placement: h.placement, State: h.handedOver}
	if v.State == nil {
		v.State = h.session.encode(make([]byte, 0, h.size+h.size/8))
	}
	h.size = len(v.State)
	return v
}

// save schedules a write of the current state and returns a channel that receives the result. The caller must
// hold h.mu.
func (h *ownedState) save() <-chan error {
	done, first := h.addSaveWaiter()
	if first {
		h.c.tasks.Go(h.saveAll)
	}
	return done
}

// saveInline is like save, but if no write is in flight it returns a function that performs the write, instead
// of starting a goroutine. The caller must call that function after releasing h.mu.
func (h *ownedState) saveInline() (done <-chan error, write func()) {
	done, first := h.addSaveWaiter()
	if !first {
		return done, nil
	}
	return done, func() {
		if h.saveOnce() {
			h.c.tasks.Go(h.saveAll)
		}
	}
}

// addSaveWaiter returns a channel that receives the result of the next write. It also reports whether the
// caller must start the writer, because none is running. The caller must hold h.mu.
func (h *ownedState) addSaveWaiter() (_ <-chan error, first bool) {
	done := make(chan error, 1)
	if h.closedErr != nil {
		done <- h.closedErr
		return done, false
	}
	h.waiting = append(h.waiting, done)
	first, h.saving = !h.saving, true
	return done, first
}

// saveLast schedules a final write of the state, after which this broker gives up the group or queue. The
// caller must hold h.mu.
func (h *ownedState) saveLast() <-chan error {
	h.last = true
	return h.save()
}

// awaitSave waits for the result of a save. If ctx is canceled or the coordinator closes first, it returns a
// status.Unknown error.
func (h *ownedState) awaitSave(ctx context.Context, done <-chan error) error {
	var unknown error
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		unknown = status.New(status.Unknown, "outcome of the state write is unknown: %w", ctx.Err())
	case <-h.c.ctx.Done():
		unknown = status.New(status.Unknown, "the broker is shutting down")
	}
	select {
	case err := <-done: // prefer a result that arrived at the same time
		return err
	default:
		return unknown
	}
}

// closeSession gives up ownership. Pending and later requests fail with err. The caller must hold h.mu.
func (h *ownedState) closeSession(err error) {
	if h.closedErr == nil {
		h.closedErr = err
		h.c.forget(h.id())
		h.abandonTransactions()
		h.session.onClose(err)
		h.session.notify()
	}
}

// saveAll writes the state repeatedly until no request is waiting for a write.
func (h *ownedState) saveAll() {
	for h.saveOnce() {
	}
}

// saveOnce writes the state once and sends the result to the requests that were waiting for a write. It reports
// whether more have arrived in the meantime.
func (h *ownedState) saveOnce() (more bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closedErr == nil {
		waiting, last := h.waiting, h.last
		h.waiting, h.unsaved = nil, false
		h.c.writes.Inc()
		value := h.nextValue()
		version, entries := h.version, h.takeEntries()
		h.mu.Unlock()
		h.shrink(&value, version, last)
		leaderEpoch := h.store.LeaderEpoch(h.key) // read before the write, whose success then confirms ownership in this epoch
		version, err := h.putState(h.storeKey, value.Append(nil), version, entries)
		h.mu.Lock()
		switch {
		case err == nil:
			h.version, h.leaderEpoch = version, leaderEpoch
			h.releaseBase(value.Base)
			if h.handedOver == nil {
				h.session.onDurable()
			}
		case errors.Is(err, statestore.ErrDeposed):
			h.closeSession(errNotCoordinator)
		default:
			h.closeSession(err)
		}
		// Report why the session was closed, unless the write's outcome is unknown, which its waiters must be
		// told.
		if status.CodeOf(err) != status.Unknown {
			err = h.closedErr
		}
		for _, done := range waiting {
			done <- err
		}
		if last {
			h.closeSession(errNotCoordinator)
		}
	}
	if len(h.waiting) > 0 && h.closedErr == nil {
		return true
	}
	for _, done := range h.waiting {
		done <- h.closedErr
	}
	h.waiting, h.saving = nil, false
	return false
}

// hasLeaderLease reports whether this broker has led the key's range without interruption since its last write,
// so that confirmOwnership needs no write. The caller must hold h.mu.
func (h *ownedState) hasLeaderLease() bool {
	now := h.store.LeaderEpoch(h.key)
	return now != 0 && now == h.leaderEpoch
}

// confirmOwnership returns nil if no other broker has taken over the state since the last write. Decisions made
// before the call may then be sent to clients.
func (h *ownedState) confirmOwnership(ctx context.Context) error {
	h.mu.Lock()
	if h.closedErr != nil {
		defer h.mu.Unlock()
		return h.closedErr
	}
	if h.hasLeaderLease() {
		h.mu.Unlock()
		return nil
	}
	done := h.save()
	h.mu.Unlock()
	err := h.awaitSave(ctx, done)
	if errors.Is(err, statestore.ErrDeposed) {
		// The write was only an ownership check, so report the lost ownership even if its outcome is unknown.
		return errNotCoordinator
	}
	return err
}
