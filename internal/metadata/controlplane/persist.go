package controlplane

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/quirelog/quire/internal/base/sentinel"
	"github.com/quirelog/quire/internal/metadata/multiraft"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/status"
)

// lazyHard is a Raft hard state in which only the commit index changed, so writing it can be deferred.
type lazyHard = raftpb.HardState

// pendingWrite is a batch of Raft state that has been submitted to the log and is not yet durable.
type pendingWrite struct {
	number uint64
	parts  []multiraft.Persist
}

// persist submits a Ready's Raft state to the log as one atomic step, which joins the store's next group
// commit. It does not wait for the write.
//
// A batch without Sync only advances commit indexes. Writing it separately would cost an extra fsync per
// command, for data that safety does not depend on, so it is deferred until the next record. A crash may lose
// it, just as it may lose any unsynced write.
func (d *Driver) persist(r *multiraft.Ready) {
	if r.Batch == 0 {
		return
	}
	if !r.Sync {
		for _, p := range r.Persist {
			d.lazy[p.Group] = p.Hard
		}
		d.storedAfterPending(r.Batch)
		return
	}
	b := pendingWrite{number: r.Batch, parts: r.Persist}
	w := recordWriter{}
	var last []byte
	// One Ready may need several log records. Delay the last one, so that the completion callback can be
	// attached to it. Records complete in order and a rejection fails all later ones, so the last record's
	// result covers them all.
	w.emit = func(v []byte) error {
		if err := d.emit(last, nil); err != nil {
			return err
		}
		last = append(last[:0], v...)
		return nil
	}
	for _, p := range r.Persist {
		d.write(&w, &p)
	}
	for _, id := range d.order {
		if h, ok := d.lazy[id]; ok {
			w.hard(id, h)
		}
	}
	clear(d.lazy)
	err := w.finish()
	if err == nil && len(last) == 0 {
		d.storedAfterPending(r.Batch) // nothing to write; only wait for earlier batches
		return
	}
	if err == nil {
		err = d.emit(last, &b)
	}
	switch {
	case err == nil:
	case errors.Is(err, storage.ErrNotAtTail) && d.outstanding > 0:
		// The append failed because the store has rejected an earlier record, whose completion callback has not
		// run yet.
		d.rejected = errDropped
	default:
		d.fail(err)
	}
}

// maxLazyDelay is how long the write of a new Raft commit index is deferred in the hope of combining it with
// another log record.
const maxLazyDelay = time.Second

// flushLazy is called at each tick, and writes the commit indexes that have waited too long. Otherwise a node
// that restarts without a majority would not know that the last command, such as the creation of a topic,
// is committed, however long ago that was.
func (d *Driver) flushLazy() {
	if len(d.lazy) == 0 {
		d.lazyFor = 0
		return
	}
	if d.lazyFor += d.cfg.Tick; d.lazyFor < maxLazyDelay || d.outstanding > 0 || d.rejected != nil || d.rolling != nil || d.store.Full() {
		return
	}
	w := recordWriter{emit: func(v []byte) error { return d.emit(v, nil) }}
	for _, id := range d.order {
		if h, ok := d.lazy[id]; ok {
			w.hard(id, h)
		}
	}
	clear(d.lazy)
	d.lazyFor = 0
	if err := w.finish(); err != nil {
		d.fail(err)
	}
}

// storedAfterPending handles a Raft Ready that has nothing to write. It reports the Ready as stored once all
// earlier writes have completed.
func (d *Driver) storedAfterPending(batch uint64) {
	if d.outstanding > 0 {
		d.waitingBatch = batch
		return
	}
	d.must(d.host.Stored(batch))
}

var errDropped = sentinel.New(status.DiskFull, "cannot append to the control plane log: the disk is full")

// write encodes one group's part of a Ready.
func (d *Driver) write(w *recordWriter, p *multiraft.Persist) {
	r := d.replicas[p.Group]
	if r == nil || r.self != p.Self {
		return // the group was removed in the meantime
	}
	if !r.named {
		r.named = true
		// Drop the group's old state and write its new state atomically. If a crash left the group missing on
		// disk, it would be created from its parent group a second time.
		w.forget(p.Group)
		w.self(p.Group, p.Self)
	}
	if p.Forked {
		w.payload(p.Group, r.meta, r.payload())
	}
	if s := p.Snapshot; s != nil {
		w.payload(p.Group, s.Meta, slices.Chunk(s.Data, pieceBytes))
	}
	w.entries(p.Group, p.Entries)
	if h, ok := d.lazy[p.Group]; ok && raftIsEmpty(p.Hard) {
		w.hard(p.Group, h)
	} else {
		w.hard(p.Group, p.Hard)
	}
	delete(d.lazy, p.Group)
}

// emit appends one record to the log. If it is the last record of a Raft Ready, b is that Ready's pending
// write; otherwise b is nil.
func (d *Driver) emit(v []byte, b *pendingWrite) error {
	if len(v) == 0 {
		return nil
	}
	err := d.log.append(v, func(err error) {
		d.inbox.post(func() { d.onWriteDone(b, err) })
	})
	if err == nil {
		d.outstanding++
	}
	return err
}

// onWriteDone handles the completion of one log record.
func (d *Driver) onWriteDone(b *pendingWrite, err error) {
	d.outstanding--
	switch {
	case d.err != nil:
		return
	case err == nil:
		if b != nil {
			d.stored(b)
		} else if d.outstanding == 0 && d.rejected == nil {
			d.must(d.host.Stored(d.waitingBatch)) // an empty Ready may have been waiting for this commit index write
		}
	case status.CodeOf(err) == status.DiskFull:
		if d.rejected == nil || errors.Is(d.rejected, errDropped) {
			d.rejected = err
		}
	default:
		d.fail(err)
	}
	if d.rejected != nil && d.outstanding == 0 && d.err == nil {
		d.restartHost()
	}
}

// stored handles a batch that has become durable. It installs the batch's snapshots in the state machines
// first, and then notifies the host.
func (d *Driver) stored(b *pendingWrite) {
	for _, part := range b.parts {
		r := d.replicas[part.Group]
		if r == nil || r.self != part.Self {
			continue
		}
		r.onDisk = true
		if s := part.Snapshot; s != nil {
			if err := r.restore(s.Meta, s.Data); err != nil {
				d.fail(fmt.Errorf("install the snapshot of %s at %d: %w", part.Group, s.Meta.Index, err))
				return
			}
			d.publishStatus(r)
			d.voidRoll()
		}
	}
	number := b.number
	if d.outstanding == 0 {
		number = max(number, d.waitingBatch)
	}
	d.must(d.host.Stored(number))
}
