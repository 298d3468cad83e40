package controlplane

import (
	"iter"
	"sync/atomic"

	"github.com/quirelog/quire/internal/metadata/multiraft"
)

// roll is the state of a rotation of the Raft log, which bounds the log's size on disk. First, a background
// goroutine writes each group's snapshot to a new log, while the groups keep running on the old one. Then
// writes pause for about two group commits: one to drain the writes to the old log, and one to copy the entries
// that follow the snapshots to the new log. Finally the driver switches to the new log and deletes the old one.
//
// The old log stays authoritative until the snapshots and copied entries are durable in the new log, so a crash
// in any phase loses nothing.
type roll struct {
	metas map[multiraft.GroupID]multiraft.Meta
	head  *head
	// void is set if the snapshots being written for this log rotation have become obsolete, for example
	// because a group was added or removed. The background goroutine checks it to stop early.
	void atomic.Bool
	// paused is set while writes to the log are paused.
	paused bool
	// writingTail is set while the Raft entries that follow the snapshots are being copied to the new log.
	writingTail bool
}

// rollRetryBytes is how much more is written to the Raft log before a failed rotation is retried.
const rollRetryBytes = 1 << 20

// writesPaused reports whether a log rotation has paused writes to the Raft log.
func (d *Driver) writesPaused() bool { return d.rolling != nil && d.rolling.paused }

func (d *Driver) voidRoll() {
	if d.rolling != nil {
		d.rolling.void.Store(true)
	}
}

// maybeRoll advances the log rotation in progress, or starts one if the Raft log is large enough.
func (d *Driver) maybeRoll() {
	r := d.rolling
	switch {
	case r != nil && r.paused && !r.writingTail && d.outstanding == 0:
		d.finishRoll()
	case r == nil && d.log.bytes >= d.rollAt && d.err == nil && d.rejected == nil && !d.closing:
		d.beginRoll()
	}
}

func (d *Driver) beginRoll() {
	r := &roll{metas: map[multiraft.GroupID]multiraft.Meta{}}
	type snapshot struct {
		id     multiraft.GroupID
		self   multiraft.PeerID
		meta   multiraft.Meta
		pieces iter.Seq[[]byte]
	}
	var all []snapshot
	for _, id := range d.order {
		p := d.replicas[id]
		r.metas[id] = p.meta
		all = append(all, snapshot{id, p.self, p.meta, p.payload()})
	}
	d.rolling = r
	d.tasks.Go(func() {
		h, err := newHead(d.store, d.cfg.Clock)
		if err == nil {
			for _, s := range all {
				if r.void.Load() {
					break
				}
				h.group(s.id, s.self, s.meta, s.pieces)
			}
			if err = h.w.err; err != nil {
				err = h.discard(err)
			}
		}
		d.inbox.post(func() { d.snapshotsWritten(h, err) })
	})
}

// snapshotsWritten continues a log rotation once the snapshots are in the new log. It pauses writes to the old
// log, or aborts the rotation if writing failed or the snapshots have become obsolete.
func (d *Driver) snapshotsWritten(h *head, err error) {
	r := d.rolling
	r.head = h
	switch {
	case err != nil:
		d.endRoll(err)
	case r.void.Load() || d.err != nil || d.closing:
		d.abandonRoll()
	default:
		r.paused = true
	}
}

// abandonRoll deletes the new log and resumes writing to the current one.
func (d *Driver) abandonRoll() {
	r := d.rolling
	r.paused, r.writingTail = false, false
	d.tasks.Go(func() {
		err := r.head.discard(nil)
		d.inbox.post(func() { d.endRoll(err) })
	})
}

// endRoll ends an unsuccessful log rotation and schedules a retry. Any leftover log is deleted at the next
// startup.
func (d *Driver) endRoll(err error) {
	if err != nil {
		d.cfg.Log.Warn("cannot roll the control plane log yet", "bytes", d.log.bytes, "err", err)
	}
	d.rolling = nil
	d.rollAt = d.log.bytes + rollRetryBytes
}

// finishRoll writes each group's remaining entries and hard state to the new log in the background. Writes must
// be paused, with none outstanding.
func (d *Driver) finishRoll() {
	r := d.rolling
	type rest struct {
		id multiraft.GroupID
		multiraft.State
	}
	var all []rest
	for _, id := range d.order {
		s, err := d.host.Durable(id, r.metas[id].Index)
		if err != nil {
			r.void.Store(true)
			break
		}
		all = append(all, rest{id, s})
	}
	if r.void.Load() || d.closing || d.err != nil {
		d.abandonRoll()
		return
	}
	r.writingTail = true
	d.tasks.Go(func() {
		for _, s := range all {
			r.head.rest(s.id, s.Hard, s.Entries)
		}
		snapshots := r.head.log.bytes
		err := r.head.finish()
		if err != nil {
			err = r.head.discard(err)
		}
		d.inbox.post(func() { d.rolled(snapshots, err) })
	})
}

// rolled completes a log rotation by switching to the new log and deleting the old one, unless err reports that
// the rotation failed.
func (d *Driver) rolled(snapshots int64, err error) {
	if err != nil {
		d.endRoll(err)
		return
	}
	old := d.log.seg.Info().ID
	d.useLog(d.rolling.head.log, snapshots)
	d.waitingBatch = 0
	clear(d.lazy) // the new log already has these hard states, from host.Durable
	d.rolling = nil
	d.cfg.Log.Debug("rolled the control plane log", "bytes", d.log.bytes)
	d.tasks.Go(func() {
		if err := d.store.Delete(old); err != nil {
			d.cfg.Log.Warn("cannot delete old control plane log yet", "err", err)
		}
	})
}
