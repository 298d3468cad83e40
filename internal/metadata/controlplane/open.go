package controlplane

import (
	"errors"
	"fmt"
	"iter"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/multiraft"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/status"
)

// load restores the groups from the newest complete log, or bootstraps them if there is none, and deletes the
// other logs.
func (d *Driver) load() error {
	info, h, err := d.newest()
	if err != nil {
		return fmt.Errorf("read the raft log: %w", err)
	}
	switch {
	case h != nil:
		err = d.resume(info, h)
	case d.cfg.FoundLater && !d.adopted:
		err = d.found(nil)
	default:
		err = d.found(d.cfg.Voters)
	}
	if err != nil {
		return err
	}
	return d.start()
}

// start begins an election in each group that has no other member, and deletes the older logs.
func (d *Driver) start() error {
	for _, id := range d.order {
		if p := d.replicas[id]; p.alone() {
			p.campaigned = true
			if err := d.host.Campaign(id); err != nil {
				return err
			}
		}
	}
	return d.deleteOthers()
}

// newest finds and replays the newest complete Raft log. A log starts with a snapshot of every group. If those
// are incomplete, the process stopped during a log rotation, and the previous log still holds everything.
func (d *Driver) newest() (info storage.Info, h *history, err error) {
	logs := logSegments(d.store)
	for i := len(logs) - 1; i >= 0; i-- {
		h, err = replay(d.store, logs[i])
		if errors.Is(err, errBeforeRaft) && d.cfg.adopt != nil {
			h, err = nil, d.cfg.adopt(d.store, logs[i])
			d.adopted = true
		}
		switch {
		case err == nil:
			return logs[i], h, nil
		case !errors.Is(err, errUnfinished):
			return info, nil, err
		case logs[i].Lost > 0:
			// This log's initial snapshots may be incomplete because a repair truncated it, rather than because
			// a rotation was interrupted. The previous log may then lack acknowledged entries, so it cannot be
			// used instead.
			return info, nil, status.New(status.DataCorrupt, "a repair removed the start of control plane log %v: %w", logs[i].ID, err)
		}
	}
	return info, nil, nil
}

// found bootstraps the configured groups with the given voters and writes them to a new log. Without voters it
// writes an empty log.
func (d *Driver) found(voters []ident.StoreID) error {
	head, err := newHead(d.store, d.cfg.Clock)
	if err != nil {
		return fmt.Errorf("create the raft log: %w", err)
	}
	states := map[multiraft.GroupID]multiraft.State{}
	for _, id := range d.cfg.Groups {
		if len(voters) == 0 {
			break
		}
		s, err := multiraft.BootstrapState(d.store.Identity(), voters)
		if err != nil {
			return head.discard(err)
		}
		p := newReplica(id, s.Self, d.cfg.Machine(id))
		p.meta = s.Meta
		head.group(id, s.Self, s.Meta, p.payload())
		head.rest(id, s.Hard, nil)
		states[id] = s
		d.add(p)
	}
	if err := head.finish(); err != nil {
		return head.discard(fmt.Errorf("create the raft log: %w", err))
	}
	d.useLog(head.log, head.log.bytes)
	return d.restore(states)
}

// resume restores the groups from a replayed log and continues appending to it. If the log is sealed or was
// truncated by a repair, or Config.Alone is set, it writes a new log instead.
func (d *Driver) resume(info storage.Info, h *history) error {
	states := map[multiraft.GroupID]multiraft.State{}
	for id, g := range h.groups {
		if info.Lost > 0 && len(g.Meta.Membership.Members) != 1 {
			return status.New(status.DataCorrupt,
				"%s: a repair truncated the raft log, so votes and acknowledged entries may be lost; this node can only rejoin as a new store", id)
		}
		if d.cfg.Alone {
			g.State = multiraft.ForceSingleMember(g.State, d.store.Identity())
		}
		p := newReplica(id, g.Self, d.cfg.Machine(id))
		if g.Meta.Index > 0 {
			if err := p.restore(g.Meta, g.payload); err != nil {
				return fmt.Errorf("%s: restore snapshot at index %d: %w", id, g.Meta.Index, err)
			}
		}
		states[id] = g.State
		d.add(p)
	}
	if !info.Sealed && info.Lost == 0 && !d.cfg.Alone {
		seg, ok := d.store.Segment(info.ID)
		if !ok {
			return fmt.Errorf("segment %v not found", info.ID)
		}
		d.useLog(newLog(seg, d.cfg.Clock), h.head)
		d.log.bytes, d.rollAt = h.bytes, d.rollAt+h.head
		return d.restore(states)
	}
	head, err := newHead(d.store, d.cfg.Clock)
	if err != nil {
		return fmt.Errorf("roll the raft log: %w", err)
	}
	for _, id := range d.order {
		s, g := states[id], h.groups[id]
		head.group(id, s.Self, s.Meta, one(g.payload))
		head.rest(id, s.Hard, s.Entries)
	}
	if err := head.finish(); err != nil {
		return head.discard(fmt.Errorf("roll the raft log: %w", err))
	}
	d.useLog(head.log, head.log.bytes)
	return d.restore(states)
}

func one(b []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) { yield(b) }
}

// useLog makes the driver append to the given log, which must hold the state of all groups. The snapshots
// argument is the size in bytes of the snapshots at the start of that log.
func (d *Driver) useLog(log *segmentLog, snapshots int64) {
	d.log = log
	d.rollAt = log.bytes + max(d.cfg.RollBytes, snapshots)
	for _, p := range d.replicas {
		p.onDisk, p.named = true, true
	}
}

// restore loads the groups' Raft states into the host.
func (d *Driver) restore(states map[multiraft.GroupID]multiraft.State) error {
	for _, id := range d.order {
		s := states[id]
		if err := d.host.Restore(id, s); err != nil {
			return err
		}
		p := d.replicas[id]
		d.publishStatus(p)
		p.storedCommit = s.Hard.Commit
		if p.alone() {
			// Make OpenDriver wait until the first entry of the next term is applied, because that entry
			// commits all earlier ones.
			p.until = s.Meta.Index + uint64(len(s.Entries)) + 1
		}
	}
	return nil
}

// deleteOthers deletes all logs except the current one. If the disk is full, they are left for a later attempt.
func (d *Driver) deleteOthers() error {
	var old []ident.SegmentID
	for _, info := range logSegments(d.store) {
		if info.ID != d.log.seg.Info().ID {
			old = append(old, info.ID)
		}
	}
	err := d.store.Delete(old...)
	if status.CodeOf(err) == status.DiskFull {
		d.cfg.Log.Warn("cannot delete old control plane logs yet", "err", err)
		return nil
	}
	return err
}
