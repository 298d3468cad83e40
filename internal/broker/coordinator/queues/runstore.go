package queues

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/coordinator/session"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/schedule"
	"github.com/quirelog/quire/status"
)

const (
	// pageReadTimeout is how long a store that does not respond holds up the jobs in other pages.
	pageReadTimeout = 2 * time.Second
	// pageWriteBytes is the size of the batches in which a run is written.
	pageWriteBytes = 1 << 20
)

// runStore reads and writes the pages of a queue's runs. New runs go to the side store of the queue's state store, which
// the same broker leads.
type runStore struct {
	q *instance
	// reading is held from taking the manifest until its pages have been read and any resulting edit is applied. That keeps
	// edits in sequence, and a sweep from deleting the pages meanwhile.
	reading requestLock
	// busy holds the runs that are being written or merged, whose pages a sweep must keep. It is guarded by q.mu.
	busy map[schedule.RunID]bool
	// announced is true once the stored state names the side store. It is guarded by q.mu.
	announced bool
	closed    atomic.Bool
	damaged   damagedPages
}

func (rs *runStore) open(ctx context.Context, number int) (statestore.Fenced, error) {
	return rs.q.openStore(ctx, statestore.SideStore(number))
}

// withManifest calls f with the current manifest and a source of its pages. It holds rs.reading, but not q.mu.
func (rs *runStore) withManifest(ctx context.Context, f func(schedule.Manifest, schedule.Source) error) error {
	if err := rs.reading.lock(ctx); err != nil {
		return err
	}
	defer rs.reading.unlock()
	rs.q.mu.Lock()
	m := rs.q.state.Schedule.Manifest()
	rs.q.mu.Unlock()
	return pageFailure(f(m, rs.source(ctx)))
}

// pageFailure gives the errors of package schedule their codes.
func pageFailure(err error) error {
	switch {
	case errors.Is(err, schedule.ErrCorrupt):
		return status.New(status.DataCorrupt, "read the queue's waiting jobs: %w", err)
	case errors.Is(err, schedule.ErrBusy):
		return status.New(status.Overloaded, "too many waiting jobs were changed in a short time: try again later")
	}
	return err
}

// pageSource implements schedule.Source for one operation.
type pageSource struct {
	svc *Service
	ctx context.Context
	// queue is the key of the queue's state. If owner is nil, the source does not use the cache.
	queue []byte
	owner *runStore
	// session is that of the coordinator whose state names the pages. It is nil if the caller has read a stored state.
	session *session.Session
	// damaged, if not nil, is notified of the pages that are missing or corrupt.
	damaged *damagedPages
	// failed holds the pages that could not be read, and silent the stores that did not respond. Neither is tried again.
	failed map[schedule.PageID]error
	silent map[int]error
}

func (rs *runStore) source(ctx context.Context) *pageSource {
	s := rs.uncachedSource(ctx)
	s.owner = rs
	return s
}

// uncachedSource is like source, for a caller that reads each page once.
func (rs *runStore) uncachedSource(ctx context.Context) *pageSource {
	s := rs.plainSource(ctx)
	s.damaged = &rs.damaged
	return s
}

// plainSource is like uncachedSource, but does not note damage.
func (rs *runStore) plainSource(ctx context.Context) *pageSource {
	return &pageSource{svc: rs.q.svc, ctx: ctx, queue: rs.q.key, session: rs.q.own}
}

// uncachedPages is like plainSource, for a caller that does not coordinate the queue. A missing page then proves no damage.
func (svc *Service) uncachedPages(ctx context.Context, key []byte) *pageSource {
	return &pageSource{svc: svc, ctx: ctx, queue: key}
}

// Page implements schedule.Source.
func (s *pageSource) Page(id schedule.PageID) (*schedule.Page, error) {
	if p := s.svc.pages.get(s.owner, id); p != nil {
		return p, nil
	}
	if err := cmp.Or(s.failed[id], s.silent[id.Run.Store()]); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(s.ctx, pageReadTimeout)
	defer cancel()
	p, err := s.read(ctx, id)
	switch {
	case err == nil && s.owner != nil && !id.IsChunk():
		s.svc.pages.put(s.owner, id, p)
	case err != nil && ctx.Err() != nil:
		err = status.New(status.Unavailable, "%s, which holds the queue's waiting jobs, does not respond", statestore.SideStore(id.Run.Store()))
		s.silent = with(s.silent, id.Run.Store(), err)
	case err != nil:
		if s.failed = with(s.failed, id, err); s.damaged != nil && isLostPage(err) {
			s.damaged.add(id)
		}
	}
	return p, err
}

func with[K comparable, V any](m map[K]V, key K, value V) map[K]V {
	if m == nil {
		m = map[K]V{}
	}
	m[key] = value
	return m
}

func (s *pageSource) read(ctx context.Context, id schedule.PageID) (*schedule.Page, error) {
	if id.Run.Store() >= statestore.MaxStores {
		return nil, status.New(status.DataCorrupt, "page %v of the queue's waiting jobs is in an unknown store", id)
	}
	store, err := s.svc.b.StateStore(ctx, statestore.SideStore(id.Run.Store()))
	if err != nil {
		return nil, err
	}
	v, err := store.Get(ctx, id.Append(pagePrefix(s.queue)))
	if err != nil {
		return nil, err
	}
	if !v.Found {
		return nil, s.explainMissing(ctx, id)
	}
	p, err := schedule.DecodePage(id, v.Value)
	return p, pageFailure(err)
}

// explainMissing returns the error for a page that was not found. A later coordinator deletes the pages that its own state does
// not need, so the page is lost only if there was none at the time of the read.
func (s *pageSource) explainMissing(ctx context.Context, id schedule.PageID) error {
	if s.session != nil {
		if err := s.session.ConfirmOwnership(ctx); err != nil {
			return coord.Unavailable(err)
		}
	}
	return status.New(status.DataCorrupt, "page %v of the queue's waiting jobs is missing", id)
}

// readTaken reads the payload of the open record at p from the page that it was recalled from.
func (rs *runStore) readTaken(src schedule.Source, ref schedule.Ref, p keyindex.Place) (*quirev1.QueueRecord, error) {
	payload, err := schedule.ReadTaken(src, ref, p)
	if err == nil {
		return decodePayload(payload)
	}
	rs.q.mu.Lock()
	defer rs.q.mu.Unlock()
	if now, _ := rs.q.state.Schedule.Copy(p); now != ref { // and so the page may have been deleted
		return nil, status.New(status.Unavailable, "a job has changed while it was read")
	}
	return nil, pageFailure(err)
}

// readItem returns the record of an item, or nil if only the log has it.
func readItem(src schedule.Source, item *schedule.Item) (*quirev1.QueueRecord, error) {
	payload, err := schedule.ReadPayload(src, item)
	if err != nil || len(payload) == 0 {
		return nil, err
	}
	return decodePayload(payload)
}

// decodePayload returns a record that does not alias the payload.
func decodePayload(payload []byte) (*quirev1.QueueRecord, error) {
	r := &quirev1.QueueRecord{}
	if err := r.UnmarshalVT(payload); err != nil {
		return nil, status.New(status.DataCorrupt, "decode a waiting job: %w", err)
	}
	return r, nil
}

// pageSink implements schedule.Sink for one run.
type pageSink struct {
	store  statestore.Fenced
	ctx    context.Context
	prefix []byte
	// pending holds the pages of the next write, which have size bytes.
	pending []kv.Change
	size    int
}

// WritePage implements schedule.Sink.
func (s *pageSink) WritePage(id schedule.PageID, b []byte) error {
	s.pending = append(s.pending, kv.Change{Key: id.Append(slices.Clip(s.prefix)), Value: b})
	if s.size += len(b); s.size < pageWriteBytes {
		return nil
	}
	return s.flush()
}

func (s *pageSink) flush() error {
	pending := s.pending
	if s.pending, s.size = nil, 0; s.ctx.Err() != nil {
		return s.ctx.Err()
	}
	return s.store.Write(s.ctx, pending...)
}

// write creates a run. It calls produce to write the pages, and once they are durable calls commit, which must add the run
// to the manifest. If either fails, a sweep deletes the pages.
func (rs *runStore) write(ctx context.Context, produce func(schedule.Sink, schedule.RunID) error, commit func() error) error {
	q, number := rs.q, rs.q.own.StoreNumber
	store, err := rs.open(ctx, number)
	if err == nil {
		err = rs.announce(ctx, number)
	}
	if err != nil {
		return err
	}
	id := q.newRunID(number)
	q.mu.Lock()
	rs.busy[id] = true
	q.mu.Unlock()

	sink := &pageSink{store: store, ctx: ctx, prefix: pagePrefix(q.key)}
	if err = produce(sink, id); err == nil {
		err = sink.flush()
	}
	if err == nil {
		err = commit()
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	if delete(rs.busy, id); err != nil {
		q.state.Schedule.Apply(schedule.Edit{}) // requests a sweep
	}
	return err
}

// newRunID returns a random ID for a run of this shard in the numbered store.
func (q *instance) newRunID(store int) schedule.RunID {
	var random [8]byte
	_, _ = rand.Read(random[:]) // never fails
	return schedule.NewRunID(q.part.Number, store, binary.LittleEndian.Uint64(random[:]))
}

// announce durably notes that the numbered store may have pages of the queue.
func (rs *runStore) announce(ctx context.Context, number int) error {
	q := rs.q
	q.mu.Lock()
	known := rs.announced
	q.mu.Unlock()
	if known {
		return nil
	}
	err := q.saveAfter(ctx, func() error {
		q.state.Schedule.Stores |= 1 << number
		return nil
	})
	q.mu.Lock()
	defer q.mu.Unlock()
	rs.announced = err == nil
	return err
}

// dropCache frees the queue's cached pages.
func (rs *runStore) dropCache() { rs.q.svc.pages.drop(rs, nil) }

// close frees the queue's cached pages, and keeps reads that are still in flight from adding more.
func (rs *runStore) close() {
	rs.closed.Store(true)
	rs.dropCache()
}
