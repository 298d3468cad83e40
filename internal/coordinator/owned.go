package coordinator

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"sync"

	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/ledger"
	rq "github.com/quirelog/quire/internal/reading/queue"
	"github.com/quirelog/quire/internal/varint"
	"github.com/quirelog/quire/internal/wire"
	"github.com/quirelog/quire/status"
)

// owned is a durable state in the hands of this broker (Q1). Whoever takes it over writes it
// first, so that the writes of the one before fail from then on. While one write is on its way
// the next one gathers what it has to make durable.
type owned struct {
	c *Coordinator
	subject
	session session
	// opened is closed when the state is taken over, or failed says why not.
	opened chan struct{}
	failed error

	// mu is also the lock of the state itself.
	mu sync.Mutex
	// version is that of the value, term how often the state was taken over, serial tells its
	// values apart.
	version      string
	term, serial uint64
	// leaderEpoch is the one in which this broker has shown that the state is in its hands.
	leaderEpoch ident.Epoch
	// unsaved: there is something to write that nobody waits for.
	unsaved bool
	waiting []chan<- error
	saving  bool
	// size is that of the last value.
	size int
	// last: the session ends with the next write.
	last  bool
	ended error
	// requests are under way. moving: the state is handed over, and takes no more; quiet is closed when
	// there is none left then.
	requests int
	moving   bool
	quiet    chan struct{}
}

// session is a group or a queue that is coordinated here.
type session interface {
	base() *owned
	// recall makes the state of what was stored, which is nil for a new one.
	recall(ctx context.Context, stored []byte) error
	// encode appends the state, and stored says that it is durable. The lock is held.
	encode(b []byte) []byte
	stored()
	// takenOver is called after the first write, before any request.
	takenOver(ctx context.Context) error
	// flush finishes what only this session knows of, before it hands the state over.
	flush(ctx context.Context) error
	// admit refuses a request for a part that this is not.
	admit(part rq.Part, m wire.Message) error
	// delete forgets the group or queue for good.
	delete(ctx context.Context) error
	// serve answers a request.
	serve(ctx context.Context, m wire.Message) (wire.Message, error)
	// maintain is called now and then.
	maintain()
	// tell wakes those who wait for something to happen. The lock is held.
	tell()
}

func (h *owned) base() *owned { return h }

func (h *owned) stored() {}

func (h *owned) takenOver(context.Context) error { return nil }

func (h *owned) flush(context.Context) error { return nil }

func (h *owned) admit(rq.Part, wire.Message) error { return nil }

// open takes the state over.
func (h *owned) open() {
	defer close(h.opened)
	ctx, cancel := context.WithTimeout(h.c.ctx, homeless)
	defer cancel()
	stored, err := h.load(ctx)
	if err == nil && h.ledger.LeaderEpoch(h.key) == 0 {
		// Only who leads the range may be sure of a state that it read before, see sure.
		err = errElsewhere
	}
	if err == nil && stored == nil && !h.creates && h.part.Number == 0 {
		err = status.New(status.ReaderNotFound, "topic %q has no group or queue %q", h.topic, h.name)
	}
	if err == nil {
		err = h.session.recall(ctx, stored)
	}
	h.mu.Lock()
	if err != nil {
		h.failed = err
		h.end(err)
		h.mu.Unlock()
		return
	}
	h.term++
	// Two who have read the same state write other values, so that each knows its own.
	var drawn [8]byte
	_, _ = rand.Read(drawn[:]) // it never fails
	h.serial = binary.LittleEndian.Uint64(drawn[:]) >> 1
	done := h.save()
	h.mu.Unlock()
	if h.failed = h.saved(ctx, done); h.failed == nil {
		h.failed = h.session.takenOver(ctx)
	}
	if h.failed != nil {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.end(h.failed) // so that the next request tries again
	}
}

// stateOf is the state in a stored value, behind its term and its serial.
func stateOf(value []byte) []byte {
	in := varint.Scanner{Rest: value}
	in.Uvarint()
	in.Uvarint()
	return in.Rest
}

// load reads the state, which is nil if there is none.
func (h *owned) load(ctx context.Context) ([]byte, error) {
	v, err := h.ledger.Get(ctx, h.key)
	if err != nil || !v.Found {
		return nil, err
	}
	in := varint.Scanner{Rest: v.Value}
	h.version, h.term = v.Version, in.Uvarint()
	in.Uvarint() // the serial of who had it before
	if in.Bad {
		return nil, status.New(status.DataCorrupt, "the state of %q, a reader of topic %q, cannot be read", h.name, h.topic)
	}
	return in.Rest, nil
}

// save has the state written as it is now. The caller has the lock.
func (h *owned) save() <-chan error {
	done, first := h.awaitWrite()
	if first {
		h.c.tasks.Go(h.saveAll)
	}
	return done
}

// saveByCaller is save. If no write is on its way the caller has to make it, without the lock.
func (h *owned) saveByCaller() (done <-chan error, write func()) {
	done, first := h.awaitWrite()
	if !first {
		return done, nil
	}
	return done, func() {
		if h.saveOnce() {
			h.c.tasks.Go(h.saveAll)
		}
	}
}

// awaitWrite gives the outcome of the next write, and says whether somebody has to begin writing. The caller has the lock.
func (h *owned) awaitWrite() (_ <-chan error, first bool) {
	done := make(chan error, 1)
	if h.ended != nil {
		done <- h.ended
		return done, false
	}
	h.waiting = append(h.waiting, done)
	first, h.saving = !h.saving, true
	return done, first
}

// saveLast is save, and no write follows. The caller has the lock.
func (h *owned) saveLast() <-chan error {
	h.last = true
	return h.save()
}

// saved waits for a save.
func (h *owned) saved(ctx context.Context, done <-chan error) error {
	var unknown error
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		unknown = status.New(status.Unknown, "it is not known whether the state is written: %w", ctx.Err())
	case <-h.c.ctx.Done():
		unknown = status.New(status.Unknown, "the broker is closing")
	}
	select {
	case err := <-done: // at the last moment
		return err
	default:
		return unknown
	}
}

// end gives the state out of this broker's hands. The caller has the lock.
func (h *owned) end(err error) {
	if h.ended == nil {
		h.ended = err
		h.c.forget(h.id())
		h.session.tell()
	}
}

// saveAll writes as long as somebody waits for it.
func (h *owned) saveAll() {
	for h.saveOnce() {
	}
}

// saveOnce writes for those who wait, and says whether more have come.
func (h *owned) saveOnce() (more bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.ended == nil {
		waiting, last := h.waiting, h.last
		h.waiting, h.unsaved = nil, false
		h.serial++
		h.c.writes.Inc()
		value := binary.AppendUvarint(make([]byte, 0, h.size+h.size/8), h.term)
		value = h.session.encode(binary.AppendUvarint(value, h.serial))
		h.size = len(value)
		version := h.version
		h.mu.Unlock()
		leaderEpoch := h.ledger.LeaderEpoch(h.key) // before the write, which shows that it has not ended
		version, err := h.ledger.Put(h.c.ctx, h.key, value, version)
		h.mu.Lock()
		switch {
		case err == nil:
			h.version, h.leaderEpoch = version, leaderEpoch
			h.session.stored()
		case errors.Is(err, ledger.ErrDeposed):
			h.end(errElsewhere)
		default:
			h.end(err)
		}
		if status.CodeOf(err) != status.Unknown { // only those who wait for this write may have it
			err = h.ended
		}
		for _, done := range waiting {
			done <- err
		}
		if last {
			h.end(errElsewhere)
		}
	}
	if len(h.waiting) > 0 && h.ended == nil {
		return true
	}
	for _, done := range h.waiting {
		done <- h.ended
	}
	h.waiting, h.saving = nil, false
	return false
}

// leased says that sure need not write. The caller has the lock.
func (h *owned) leased() bool {
	now := h.ledger.LeaderEpoch(h.key)
	return now != 0 && now == h.leaderEpoch
}

// sure returns when it is sure that nobody else has had the state since it was saved last. What
// was decided by it before the call may be told then.
func (h *owned) sure(ctx context.Context) error {
	h.mu.Lock()
	if h.ended != nil {
		defer h.mu.Unlock()
		return h.ended
	}
	if h.leased() {
		h.mu.Unlock()
		return nil
	}
	done := h.save()
	h.mu.Unlock()
	err := h.saved(ctx, done)
	if errors.Is(err, ledger.ErrDeposed) {
		return errElsewhere // whether this was written is of no importance
	}
	return err
}
