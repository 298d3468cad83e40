// Package storage is the on-disk storage engine of a node. A [Store] holds segments, each an append-only
// sequence of batches with a single writer.
//
// A data directory contains one file per segment, a journal (a write-ahead log shared by all segments), a
// manifest that lists the segments as of the last checkpoint, and a ballast file that reserves space in case
// the disk fills up. FORMAT.md describes the files. The comments on writer, largeWriter, writeBehind, checkpointer
// and recoverer explain group commit, large and deferred writes, checkpoints and crash recovery.
//
// The store guarantees the following (see D1 to D7 in internal/testing/repolint/GUARANTEES.md):
//
//   - An acknowledged batch is read back unchanged after any crash, unless its segment has weak durability.
//   - A rejected batch never appears.
//   - After the first failed sync, the store accepts no more writes.
//
// A Store and its Segments are safe for concurrent use. One goroutine at a time writes to a segment. Callers
// queue operations and receive a callback, or commit them inline with [Store.Lead].
package storage

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/sentinel"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/status"
)

// Durability determines when appends to a segment are acknowledged. The zero value acknowledges them after they
// are synced.
type Durability struct {
	// Weak acknowledges an append as soon as it is in the page cache, without a sync.
	Weak bool
	// Interval is how often a segment is synced if its appends are acknowledged without a sync. If it is 0, the
	// data reaches the disk only when the operating system flushes it, a checkpoint runs or the segment is
	// sealed.
	Interval time.Duration
}

// Meta is the immutable metadata that a segment is created with.
type Meta struct {
	ID    ident.SegmentID
	Range ident.RangeID
	Epoch ident.Epoch
	// Base is the offset of the first record.
	Base ident.Offset
	// UserBefore is the number of user records in the range before this segment.
	UserBefore uint64
	// Chain is the running checksum of all batches in the range before this segment. The header of the
	// segment's first batch must contain it.
	Chain uint64
	// NotBefore is a lower bound for the append times in the segment, so that they never decrease from one
	// segment of a range to the next.
	NotBefore  ident.Timestamp
	Durability Durability
	// Critical segments accept appends even when disk space is low, using the store's reserved space if
	// necessary. The catalog's log is critical, because no data can be deleted without writing to it.
	Critical bool
}

// Tail describes the end of a segment: the values that the next batch must continue from.
type Tail struct {
	Base       ident.Offset
	UserBefore uint64
	Chain      uint64
	// LastTime is the append time of the last batch. In an empty segment it is the earliest append time allowed
	// (Meta.NotBefore).
	LastTime ident.Timestamp
}

// Info is a snapshot of a segment's state.
type Info struct {
	Meta
	// Tail is the end of the durable data. It is final once the segment is sealed.
	Tail Tail
	// FirstTime is the append time of the first batch; zero when empty.
	FirstTime ident.Timestamp
	// Bytes is the size of the durable data on disk, including the file header.
	Bytes  int64
	Sealed bool
	// Lost is the number of trailing records that a repair could not recover. Their offsets are [Tail.Base,
	// Tail.Base+Lost).
	Lost uint64
	// Damaged is set once a read or a scrub has found corrupt data.
	Damaged bool
}

// End returns the offset after the last record, including lost records. The range's next segment starts there.
func (i *Info) End() ident.Offset { return i.Tail.Base + ident.Offset(i.Lost) }

// Users returns the number of user records in the segment, including lost records.
func (i *Info) Users() uint64 { return i.Tail.UserBefore - i.UserBefore + i.Lost }

// BatchBytes returns the total size of the segment's batches.
func (i *Info) BatchBytes() uint64 { return uint64(max(i.Bytes, headerSize) - headerSize) }

// tip is an end position of a segment. A segment tracks one for each stage of the write path: submitted,
// written, durable and checkpointed.
type tip struct {
	// length is the file length in bytes, including the header.
	length int64
	tail   Tail
	first  ident.Timestamp
}

// advance moves the end position past batch b, whose header is h.
func (t *tip) advance(h *batch.Header, b []byte) {
	if t.length == headerSize {
		t.first = h.AppendTime
	}
	t.length += int64(len(b))
	t.tail.Base = h.End()
	t.tail.UserBefore += h.UserRecords()
	t.tail.Chain = batch.NextChain(b)
	t.tail.LastTime = h.AppendTime
}

// continues reports whether the batch with header h is a valid next batch at this end position.
func (t *tip) continues(m *Meta, h *batch.Header) bool {
	return h.Epoch == m.Epoch && h.Base == t.tail.Base && h.Chain == t.tail.Chain &&
		h.UserBefore == t.tail.UserBefore && h.AppendTime >= t.tail.LastTime
}

// Segment is an append-only sequence of batches, stored in one file.
type Segment struct {
	store    *Store
	meta     Meta
	instance uint64
	path     string
	// created is guarded by Store.mu. It is zero for a recovered segment.
	created CreationMark

	mu sync.Mutex
	// submitted is the end position after all queued appends. durable is the end position after all committed
	// appends, which is as far as readers can see.
	submitted tip
	durable   tip
	// term is a counter that is incremented when an append is rejected or the segment is truncated. Appends
	// queued before the increment no longer start at the end of the segment, and are rejected too.
	term       uint64
	truncating bool
	sealing    bool
	sealed     bool
	deleted    bool
	lost       uint64
	// checkpointed is the segment's state as far as it is durable in the segment file itself, without replaying
	// the journal.
	checkpointed checkpointed
	// truncations counts truncations, so that a concurrent checkpoint or index load can detect that its result
	// is stale.
	truncations uint64
	// syncingFrom keeps the value of dirtyFrom while a checkpoint is syncing the segment file, because the data
	// is not durable there until the sync ends. It is the generation number of the oldest journal file that
	// this data belongs to, or 0 if no such sync is running.
	syncingFrom uint64

	index index
	cache segmentTail
	ends  *recentEnds // nil until the first read from the file

	// damaged is set once a read or a scrub has found corrupt data.
	damaged atomic.Bool

	// syncMu serializes syncs of the segment's file. After one sync fails, another could succeed without having
	// written anything, so each must see the outcome of the previous one.
	syncMu chanMutex
	// removed is set once the deletion is durable. The file must not be reopened.
	removed atomic.Bool

	// dirtyFrom is the generation number of the oldest journal file with data that has not been synced to the
	// segment file, or 0 if there is none. Data that a running checkpoint is already syncing does not count;
	// see syncingFrom.
	dirtyFrom atomic.Uint64

	// syncedDir is set once the file's directory entry is durable.
	syncedDir atomic.Bool

	// written is guarded by writer.roundMu, except while the largeWriter owns the segment.
	written tip
}

// checkpointed is the state of a segment that survives a crash without journal replay.
type checkpointed struct {
	tip    tip
	sealed bool
}

// ErrNotAtTail is returned for an append that does not start at the end of the segment.
var ErrNotAtTail = sentinel.New(status.RangeMoved, "the batch does not start at the end of the segment")

// ErrSealed is returned for an append to a sealed or deleted segment.
var ErrSealed = sentinel.New(status.RangeMoved, "the segment is sealed")

// Info returns a snapshot of the segment's state.
func (g *Segment) Info() Info {
	g.mu.Lock()
	defer g.mu.Unlock()
	return Info{
		Meta: g.meta, Tail: g.durable.tail, FirstTime: g.durable.first,
		Bytes: g.durable.length, Sealed: g.sealed, Lost: g.lost, Damaged: g.damaged.Load(),
	}
}

// ID returns the segment's ID.
func (g *Segment) ID() ident.SegmentID { return g.meta.ID }

// Epoch returns the epoch of the leader that writes the segment.
func (g *Segment) Epoch() ident.Epoch { return g.meta.Epoch }

// Lost returns the number of trailing records that a repair could not recover. It does not change while the
// store is open.
func (g *Segment) Lost() uint64 { return g.lost }

// Tail returns the position of the next batch, taking queued appends into account.
func (g *Segment) Tail() Tail {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.submitted.tail
}

// DurableEnd returns the offset after the last committed batch. It advances before the batch's callback runs.
func (g *Segment) DurableEnd() ident.Offset {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.durable.tail.Base
}

// Append queues one stamped batch for writing. It returns ErrNotAtTail if the batch does not continue the tail,
// and ErrSealed if the segment is sealed or deleted. Batches are written in call order, and the caller must not
// modify b afterwards.
//
// If Append returns nil, the store calls done exactly once, with:
//
//   - nil if the batch is durable (or written, for a Weak segment);
//   - a disk_full or limit_reached error if it was rejected and will never appear;
//   - the store's error if the outcome is unknown.
func (g *Segment) Append(b []byte, done func(error)) error {
	return g.AppendWithPriority(b, batch.Ordinary, done)
}

// AppendWithPriority is like Append, but lets the batch use as much of a full disk's reserve as its priority allows. Batches
// that share a group commit are admitted together, at the lowest of their priorities.
func (g *Segment) AppendWithPriority(b []byte, p batch.Priority, done func(error)) error {
	h, err := batch.ParseHeader(b)
	if err != nil || int(h.Size) != len(b) {
		return status.New(status.BatchCorrupt, "append to segment %v: %w", g.meta.ID, err)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.sealing || g.deleted {
		return ErrSealed
	}
	if g.truncating {
		return ErrNotAtTail
	}
	if !g.submitted.continues(&g.meta, &h) {
		return ErrNotAtTail
	}
	before := g.submitted
	g.submitted.advance(&h, b)
	if err := g.store.submit(op{kind: opAppend, priority: p, seg: g, term: g.term, batch: b, done: done, tip: g.submitted}); err != nil {
		g.submitted = before
		return err
	}
	return nil
}

// Confirm calls done once all earlier appends have completed. done receives nil if they are durable (or
// written, for a Weak segment), the rejection error if any was rejected, or the store's error if the outcome is
// unknown. If Confirm returns an error, done is not called.
func (g *Segment) Confirm(done func(error)) error {
	g.mu.Lock()
	deleted, settled := g.deleted, g.submitted.length == g.durable.length && !g.truncating
	var err error
	if !deleted && !settled {
		err = g.store.submit(op{kind: opConfirm, seg: g, term: g.term, done: done})
	}
	g.mu.Unlock()
	switch {
	case deleted:
		return ErrSealed
	case settled:
		done(nil)
	}
	return err
}

// Seal makes the segment read-only after the appends already queued, and returns once the seal is durable.
// Sealing a sealed segment has no effect.
func (g *Segment) Seal() (Info, error) {
	if g.meta.Durability.Weak && g.unsyncedBytes() >= int64(g.store.cfg.DirectBytes) {
		// The group commit syncs the file, and would keep other appends waiting for all this data. It also reports any error.
		_ = g.store.whileOpen(func() error { return g.store.syncWeak(g) })
	}
	err := g.store.submitAndWait(func(done func(error)) error {
		g.mu.Lock()
		defer g.mu.Unlock()
		if g.sealed {
			done(nil)
			return nil
		}
		if g.deleted {
			return ErrSealed
		}
		g.sealing = true
		return g.store.submit(op{kind: opSeal, seg: g, term: g.term, done: done})
	})
	return g.Info(), err
}

// unsyncedBytes returns the size of the published batches that are not known to be durable in the segment's file.
func (g *Segment) unsyncedBytes() int64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.durable.length - g.checkpointed.tip.length
}

// Truncate discards the records from the given offset onward, after the appends already queued have been
// written. The segment must be open, and the offset must be the start of a batch or the end of the segment.
// Truncate returns once the truncation is durable.
func (g *Segment) Truncate(to ident.Offset) error {
	return g.store.submitAndWait(func(done func(error)) error {
		g.mu.Lock()
		defer g.mu.Unlock()
		if g.sealing || g.deleted {
			return ErrSealed
		}
		// Reject appends until the writer has set the new tail.
		g.truncating = true
		return g.store.submit(op{kind: opTruncate, seg: g, term: g.term, done: done, truncateTo: to})
	})
}
