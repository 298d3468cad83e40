package controlplane

import (
	"errors"
	"fmt"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/multiraft"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/status"
)

var (
	// errUnfinished means that the snapshots at the start of a Raft log were not completely written, so the
	// previous log is still authoritative.
	errUnfinished = errors.New("the initial snapshots at the start of the raft log are incomplete")
	// errBeforeRaft means that a log has the legacy format from before the catalog used Raft.
	errBeforeRaft = errors.New("the log has the legacy pre-Raft format")
)

// history is the state reconstructed by replaying a log.
type history struct {
	groups       map[multiraft.GroupID]*groupHistory
	headComplete bool
	staged       []part // items of an atomic write whose last record has not been read yet
	bytes        int64  // size of the records replayed so far
	head         int64  // size of the log's initial snapshots and state
}

// groupHistory is the replayed state of one group.
type groupHistory struct {
	multiraft.State
	payload []byte // the snapshot at State.Meta; nil for a new member
	pieces  []byte // the incomplete snapshot being assembled
}

// replay reads a log and reconstructs the state of its groups.
func replay(store *storage.Store, info storage.Info) (*history, error) {
	h := &history{groups: map[multiraft.GroupID]*groupHistory{}}
	err := eachRecord(store, info, func(v []byte) error {
		if len(v) > 0 && (v[0] == entrySnapshot || v[0] == entryCommand) && h.bytes == 0 {
			return errBeforeRaft
		}
		return h.record(v)
	})
	if err == nil && !h.headComplete {
		err = errUnfinished
	}
	return h, err
}

// eachRecord calls f for the value of each record of a log. The value is only
// valid until f returns.
func eachRecord(store *storage.Store, info storage.Info, f func(v []byte) error) error {
	log, ok := store.Segment(info.ID)
	if !ok {
		return fmt.Errorf("segment %v not found", info.ID)
	}
	var r batch.Reader
	for b, err := range log.Scan(info.Base, info.Tail.Base) {
		if err != nil {
			return err
		}
		if err := r.Reset(b); err != nil {
			return err
		}
		for r.Next() {
			if err := f(r.Record().Value); err != nil {
				return fmt.Errorf("record %d of segment %v: %w", r.Record().Offset, info.ID, err)
			}
		}
		if err := r.Err(); err != nil {
			return err
		}
	}
	return nil
}

// record replays one log record. An atomic write can span several records and takes effect only when its last
// one is read, so a write that was interrupted by a crash or a full disk is skipped.
func (h *history) record(v []byte) error {
	h.bytes += int64(len(v))
	staged := h.staged
	flags, err := scanRecord(v, func(p part) error {
		p.piece = append([]byte(nil), p.piece...)
		h.staged = append(h.staged, p)
		return nil
	})
	switch {
	case err != nil:
		return err
	case flags&flagContinues == 0:
		h.staged = h.staged[len(staged):]
	case len(staged) == 0:
		h.staged = nil // skip this continuation: the first record of its atomic write was rejected
	}
	if flags&flagMore != 0 {
		return nil
	}
	for i := range h.staged {
		if err := h.apply(&h.staged[i]); err != nil {
			return err
		}
	}
	h.staged = nil
	return nil
}

func (h *history) apply(p *part) error {
	g := h.groups[p.group]
	if g == nil && p.tag != tagHeadComplete && p.tag != tagForget {
		if p.tag != tagSelf {
			return status.New(status.DataCorrupt, "%s: the group's raft log must start with this node's peer ID, but starts with a record part of type %d", p.group, p.tag)
		}
		g = &groupHistory{}
		h.groups[p.group] = g
	}
	switch p.tag {
	case tagSelf:
		g.Self = p.self
	case tagPiece:
		g.pieces = append(g.pieces, p.piece...)
	case tagSnapshot:
		if uint64(len(g.pieces)) != p.total || xxh3.Hash(g.pieces) != p.sum {
			return status.New(status.DataCorrupt, "%s: snapshot checksum or size mismatch: got %d bytes, expected %d", p.group, len(g.pieces), p.total)
		}
		g.Meta, g.payload, g.pieces, g.Entries = p.meta, g.pieces, nil, nil
	case tagEntries:
		return g.append(p)
	case tagHard:
		g.Hard = p.hard
	case tagForget:
		delete(h.groups, p.group)
	case tagHeadComplete:
		h.headComplete, h.head = true, h.bytes
	}
	return nil
}

// append adds entries to the group's log, replacing any existing entries from the same index on.
func (g *groupHistory) append(p *part) error {
	es := p.entries
	for len(es) > 0 && es[0].Index <= g.Meta.Index {
		es = es[1:]
	}
	if len(es) == 0 {
		return nil
	}
	keep := es[0].Index - g.Meta.Index - 1
	if keep > uint64(len(g.Entries)) {
		return status.New(status.DataCorrupt, "%s: gap in the raft log: entry %d follows %d", p.group, es[0].Index, g.Meta.Index+uint64(len(g.Entries)))
	}
	g.Entries = append(g.Entries[:keep], es...)
	return nil
}
