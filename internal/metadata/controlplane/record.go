package controlplane

import (
	"encoding/binary"
	"iter"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/base/varint"
	"github.com/quirelog/quire/internal/metadata/multiraft"
	"github.com/quirelog/quire/status"
)

// The format of log records, which FORMAT.md specifies.
const (
	// entryRaft is the first byte of each record. Legacy logs use 's' and 'c' instead.
	entryRaft = 'r'
	// RecordVersion is the version of the records that this code writes.
	RecordVersion = 1

	flagContinues = 1 // the record continues the atomic write that an earlier record started
	flagMore      = 2 // the atomic write continues in the next record

	recordHead = 3
	// recordBytes is the approximate size at which a new record is started.
	recordBytes = 1 << 20
	// pieceBytes is the approximate size of the pieces into which a snapshot is split.
	pieceBytes = 256 << 10
)

// tag identifies the kind of an item within a log record.
type tag byte

const (
	tagSelf     tag = iota + 1 // this store's peer ID in the group
	tagPiece                   // a piece of a snapshot
	tagSnapshot                // the preceding pieces form a complete snapshot
	tagEntries
	tagHard
	tagForget       // the group's earlier state is discarded
	tagHeadComplete // the log's initial snapshots are complete, so it supersedes the previous log
)

// part is one decoded item of a log record. Its tag determines which fields are set.
type part struct {
	tag     tag
	group   multiraft.GroupID
	self    multiraft.PeerID
	piece   []byte
	meta    multiraft.Meta
	total   uint64
	sum     uint64
	entries []raftpb.Entry
	hard    raftpb.HardState
}

// recordWriter encodes one atomic write to the Raft log. The write may span several records, and replay applies
// either all of them or none.
type recordWriter struct {
	emit func(value []byte) error
	b    []byte
	err  error
	step bool // a record of this atomic write has already been emitted
}

// ensureRecord starts a new record if there is none or the current one is full.
func (w *recordWriter) ensureRecord() {
	if len(w.b) >= recordBytes {
		w.flush(flagMore)
	}
	if len(w.b) == 0 {
		w.b = append(w.b, entryRaft, RecordVersion, 0)
	}
}

func (w *recordWriter) flush(flags byte) {
	if w.step {
		flags |= flagContinues
	}
	w.b[2] = flags
	w.step = flags&flagMore != 0
	if w.err == nil {
		w.err = w.emit(w.b)
	}
	w.b = w.b[:0]
}

// finish emits the last record of the atomic write, and returns the first error from emitting any of its
// records.
func (w *recordWriter) finish() error {
	if len(w.b) > 0 || w.step {
		w.ensureRecord()
		w.flush(0)
	}
	return w.err
}

func (w *recordWriter) begin(t tag, g multiraft.GroupID) {
	w.ensureRecord()
	w.b = append(w.b, byte(t))
	w.b = binary.AppendUvarint(w.b, uint64(g))
}

func (w *recordWriter) self(g multiraft.GroupID, self multiraft.PeerID) {
	w.begin(tagSelf, g)
	w.b = binary.AppendUvarint(w.b, uint64(self))
}

func (w *recordWriter) piece(g multiraft.GroupID, b []byte) {
	w.begin(tagPiece, g)
	w.b = binary.AppendUvarint(w.b, uint64(len(b)))
	w.b = append(w.b, b...)
}

func (w *recordWriter) snapshot(g multiraft.GroupID, m multiraft.Meta, total, sum uint64) {
	w.begin(tagSnapshot, g)
	w.b = multiraft.AppendMeta(w.b, m)
	w.b = binary.AppendUvarint(w.b, total)
	w.b = binary.LittleEndian.AppendUint64(w.b, sum)
}

// payload writes a whole snapshot.
func (w *recordWriter) payload(g multiraft.GroupID, m multiraft.Meta, pieces iter.Seq[[]byte]) {
	var sum xxh3.Hasher
	total := 0
	for b := range pieces {
		for c := range slices.Chunk(b, recordBytes) {
			w.piece(g, c)
		}
		_, _ = sum.Write(b) // hash writes never fail
		total += len(b)
		if w.err != nil {
			return
		}
	}
	w.snapshot(g, m, uint64(total), sum.Sum64())
}

func (w *recordWriter) entries(g multiraft.GroupID, es []raftpb.Entry) {
	for len(es) > 0 {
		n, bytes := 0, 0
		for n < len(es) && (n == 0 || bytes+len(es[n].Data) < recordBytes) {
			bytes += len(es[n].Data)
			n++
		}
		w.begin(tagEntries, g)
		w.b = multiraft.AppendEntries(w.b, es[:n])
		es = es[n:]
	}
}

func (w *recordWriter) hard(g multiraft.GroupID, h raftpb.HardState) {
	if raftIsEmpty(h) {
		return
	}
	w.begin(tagHard, g)
	w.b = multiraft.AppendHardState(w.b, h)
}

func (w *recordWriter) forget(g multiraft.GroupID) { w.begin(tagForget, g) }

func (w *recordWriter) headComplete() { w.begin(tagHeadComplete, 0) }

func raftIsEmpty(h raftpb.HardState) bool { return h == raftpb.HardState{} }

// scanRecord decodes a Raft log record and calls f for each item in it. The items alias the record's bytes. A
// decoding error is a *status.Error with code status.DataCorrupt or status.DataNewer.
func scanRecord(v []byte, f func(part) error) (flags byte, err error) {
	switch {
	case len(v) < recordHead || v[0] != entryRaft:
		return 0, status.New(status.DataCorrupt, "raft log record of %d bytes has an invalid header", len(v))
	case v[1] > RecordVersion:
		return 0, status.New(status.DataNewer, "raft log record has version %d, but this program supports up to version %d", v[1], RecordVersion)
	case v[1] == 0 || v[2]&^(flagContinues|flagMore) != 0:
		return 0, status.New(status.DataCorrupt, "raft log record has invalid version %d or flags %#x", v[1], v[2])
	}
	s := varint.Scanner{Rest: v[recordHead:]}
	for len(s.Rest) > 0 {
		p, err := scanPart(&s)
		if err == nil && s.Bad {
			err = errPart
		}
		if err == nil {
			err = f(p)
		}
		if err != nil {
			return 0, err
		}
	}
	return v[2], nil
}

var errPart = status.New(status.DataCorrupt, "raft log record has an empty or truncated part")

func scanPart(s *varint.Scanner) (p part, err error) {
	p.tag = tag(s.Take(1)[0])
	p.group = multiraft.GroupID(s.Uvarint())
	if (p.group == 0) != (p.tag == tagHeadComplete) {
		return p, status.New(status.DataCorrupt, "raft log record has a part of type %d with invalid raft group ID %d", p.tag, p.group)
	}
	switch p.tag {
	case tagSelf:
		p.self = multiraft.PeerID(s.Uvarint())
	case tagPiece:
		p.piece = s.Take(s.Uvarint())
	case tagSnapshot:
		p.meta, err = multiraft.ScanMeta(s)
		p.total = s.Uvarint()
		if sum := s.Take(8); sum != nil {
			p.sum = binary.LittleEndian.Uint64(sum)
		}
	case tagEntries:
		if p.entries, err = multiraft.ScanEntries(s, recordBytes); err == nil && len(p.entries) == 0 {
			err = errPart
		}
	case tagHard:
		if p.hard = multiraft.ScanHardState(s); raftIsEmpty(p.hard) {
			err = errPart
		}
	case tagForget, tagHeadComplete:
	default:
		err = status.New(status.DataCorrupt, "raft log record has unknown part type %d", p.tag)
	}
	if err != nil && status.CodeOf(err) != status.DataCorrupt {
		err = status.New(status.DataCorrupt, "decode raft log record part of type %d: %w", p.tag, err)
	}
	return p, err
}
