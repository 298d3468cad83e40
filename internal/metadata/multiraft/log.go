package multiraft

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// entryLog implements raft.Storage over the state that the driver has made durable: the entries after base, the
// hard state, and a snapshot while a follower needs one. It behaves like raft.MemoryStorage, except that it has
// no lock and returns a snapshot only if it is recent enough.
type entryLog struct {
	hard     raftpb.HardState
	state    raftpb.ConfState
	base     raftpb.Entry // index and term of the entry just before the first retained one
	entries  []raftpb.Entry
	bytes    int
	snapshot *Snapshot // the snapshot that the driver offered last
	wanted   bool      // raft needs a snapshot and there is no usable one
	minimum  uint64    // index of the last applied membership change
}

var _ raft.Storage = (*entryLog)(nil)

func (l *entryLog) InitialState() (raftpb.HardState, raftpb.ConfState, error) {
	return l.hard, l.state, nil
}

func (l *entryLog) FirstIndex() (uint64, error) { return l.base.Index + 1, nil }

func (l *entryLog) LastIndex() (uint64, error) { return l.last(), nil }

func (l *entryLog) last() uint64 { return l.base.Index + uint64(len(l.entries)) }

func (l *entryLog) Term(i uint64) (uint64, error) {
	switch {
	case i < l.base.Index:
		return 0, raft.ErrCompacted
	case i == l.base.Index:
		return l.base.Term, nil
	case i > l.last():
		return 0, raft.ErrUnavailable
	}
	return l.entries[i-l.base.Index-1].Term, nil
}

func (l *entryLog) Entries(lo, hi, maxSize uint64) ([]raftpb.Entry, error) {
	if lo <= l.base.Index {
		return nil, raft.ErrCompacted
	}
	if hi > l.last()+1 {
		return nil, raft.ErrUnavailable
	}
	from := l.entries[lo-l.base.Index-1 : hi-l.base.Index-1]
	size := uint64(0)
	for i := range from {
		size += uint64(from[i].Size())
		if i > 0 && size > maxSize {
			from = from[:i]
			break
		}
	}
	return slices.Clip(from), nil // force a copy if the caller appends
}

// Snapshot returns the offered snapshot, unless it is older than the start of the log or the last membership
// change. The receiver would then have a gap, or might not learn that it is a member.
func (l *entryLog) Snapshot() (raftpb.Snapshot, error) {
	if s := l.snapshot; s != nil && s.Meta.Index >= max(l.base.Index, l.minimum) {
		return raftSnapshot(s.Meta), nil
	}
	l.wanted = true
	return raftpb.Snapshot{}, raft.ErrSnapshotTemporarilyUnavailable
}

func raftSnapshot(m Meta) raftpb.Snapshot {
	return raftpb.Snapshot{Metadata: raftpb.SnapshotMetadata{Index: m.Index, Term: m.Term, ConfState: m.Membership.State}}
}

// append adds durable entries, replacing any existing entries at or after the first one's index.
func (l *entryLog) append(es []raftpb.Entry) {
	for len(es) > 0 && es[0].Index <= l.base.Index {
		es = es[1:]
	}
	if len(es) == 0 {
		return
	}
	keep := es[0].Index - l.base.Index - 1
	for i := int(keep); i < len(l.entries); i++ {
		l.bytes -= l.entries[i].Size()
	}
	for i := range es {
		l.bytes += es[i].Size()
	}
	if int(keep) < len(l.entries) {
		// Overwriting needs a new array, because slices returned by Entries may still be in use. Appending
		// after the last entry is safe without one.
		l.entries = slices.Clip(l.entries[:keep])
	}
	l.entries = append(l.entries, es...)
}

// restore resets the log to start after a snapshot.
func (l *entryLog) restore(m Meta) {
	l.base = raftpb.Entry{Index: m.Index, Term: m.Term}
	l.entries, l.bytes = nil, 0
	l.minimum = max(l.minimum, m.Index)
}

// compact discards the entries up to and including index. It does nothing if index is not in the log.
func (l *entryLog) compact(index uint64) {
	term, err := l.Term(index)
	if err != nil || index == l.base.Index {
		return
	}
	n := index - l.base.Index
	for i := range l.entries[:n] {
		l.bytes -= l.entries[i].Size()
	}
	l.entries = slices.Clone(l.entries[n:])
	l.base = raftpb.Entry{Index: index, Term: term}
}
