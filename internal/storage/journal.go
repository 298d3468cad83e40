package storage

import (
	"fmt"
	"hash/crc32"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/ident"
)

// The journal is a write-ahead log shared by all segments of a store. It lets a single sync make small appends
// to many segments durable. It also records when segments are created, truncated, sealed and deleted.
//
// A journal file is a sequence of rounds, one for each group commit that needs the journal. A round is
// checksummed and padded to a block boundary, so writing it never touches a block of an earlier round. Files
// are zero-filled in advance and reused after a checkpoint. Each use of a file has a higher generation number,
// which lets recovery ignore stale rounds, and sequence numbers run across all files.
//
// Rounds are strictly serial: each is synced before the next is written. An intact round therefore proves that
// all earlier rounds were durable. This point is called the durable mark. Recovery treats an invalid round
// below the mark as corruption, and one above it as a write torn by a crash. When the store goes idle, the
// writer appends an empty round after MarkInterval to move the mark past the last real one.
const (
	roundMagic   = 0x4e524a51 // "QJRN"
	roundVersion = 1
	// roundHeader is the size in bytes of the header that precedes each group commit in the journal.
	// roundBuilder.finish writes its fields.
	roundHeader = 4 + 4 + 4 + 4 + 16 + 8 + 8 + 8 + 4
)

// entryKind is the type of a journal entry.
type entryKind uint8

const (
	entryCreate entryKind = iota + 1
	entryData
	entryMark
	entryTruncate
	entrySeal
	entryDelete
)

// entry is one decoded journal entry.
type entry struct {
	kind     entryKind
	instance uint64
	meta     Meta   // for a creation
	pos      int64  // for a data entry: position in the segment file
	data     []byte // for a data entry: whole batches
	tip      tip    // the segment's end position after a direct sync, truncation or seal
}

// round holds the decoded journal entries of one group commit.
type round struct {
	size       int64
	generation uint64
	seq        uint64
	entries    []entry
}

// roundBuilder encodes the journal entries of one group commit into a reusable buffer.
type roundBuilder struct {
	e     encoder
	count uint32
	// proof forces this group commit to be written to the journal even if it has no entries. Finding it there
	// tells recovery that the previous group commit was durable.
	proof bool
}

func (r *roundBuilder) reset() {
	if cap(r.e.b) > 16<<20 {
		r.e.b = nil
	}
	r.e.b = append(r.e.b[:0], make([]byte, roundHeader)...)
	r.count, r.proof = 0, false
}

func (r *roundBuilder) empty() bool { return r.count == 0 && !r.proof }

// size returns the size of the group commit in the journal, including padding.
func (r *roundBuilder) size() int64 { return padded(int64(len(r.e.b))) }

func padded(n int64) int64 { return (n + blockSize - 1) / blockSize * blockSize }

// entryHeader is the size of an entry with no body, such as a deletion.
const entryHeader = 1 + 8 + 4

func (r *roundBuilder) begin(k entryKind, instance uint64, size int) {
	r.count++
	r.e.u8(uint8(k))
	r.e.u64(instance)
	r.e.u32(uint32(size))
}

func (r *roundBuilder) create(instance uint64, m *Meta) {
	r.begin(entryCreate, instance, metaSize)
	r.e.meta(m)
}

// data starts an entry for size bytes at position pos of a segment file. The caller adds the bytes with
// appendData.
func (r *roundBuilder) data(instance uint64, pos int64, size int) {
	r.begin(entryData, instance, 8+size)
	r.e.u64(uint64(pos))
}

func (r *roundBuilder) appendData(b []byte) { r.e.bytes(b) }

func (r *roundBuilder) tip(k entryKind, instance uint64, t *tip) {
	r.begin(k, instance, tipSize)
	r.e.tip(t)
}

func (r *roundBuilder) delete(instance uint64) { r.begin(entryDelete, instance, 0) }

// finish pads the encoded group commit to a block boundary, fills in its header and returns the bytes to write
// to the journal.
func (r *roundBuilder) finish(store ident.StoreID, generation, seq uint64) []byte {
	length := len(r.e.b) - roundHeader
	size := int(r.size())
	for len(r.e.b) < size {
		n := min(size-len(r.e.b), blockSize)
		r.e.b = append(r.e.b, zeroBlock[:n]...)
	}
	h := encoder{r.e.b[:0]}
	h.u32(roundMagic)
	h.u32(roundVersion)
	h.u32(uint32(length))
	h.u32(r.count)
	h.bytes(store[:])
	h.u64(generation)
	h.u64(seq)
	h.u64(seq) // all group commits with a lower sequence number are durable
	crc := crc32.Update(0, castagnoli, r.e.b[:roundHeader-4])
	crc = crc32.Update(crc, castagnoli, r.e.b[roundHeader:])
	h.u32(crc)
	return r.e.b
}

var zeroBlock [blockSize]byte

// parseRound decodes the group commit at the start of the journal data b. It returns false unless the commit is
// intact and was written by the given store.
func parseRound(b []byte, store ident.StoreID) (round, bool) {
	if len(b) < blockSize || le.Uint32(b) != roundMagic {
		return round{}, false
	}
	d := decoder{b: b[4:roundHeader]}
	version, length, count, id := d.u32(), d.u32(), d.u32(), d.id()
	generation, seq, mark, crc := d.u64(), d.u64(), d.u64(), d.u32()
	if version != roundVersion || id != store || mark != seq || int64(length) > int64(len(b)-roundHeader) {
		return round{}, false
	}
	size := padded(roundHeader + int64(length))
	if size > int64(len(b)) {
		return round{}, false
	}
	got := crc32.Update(0, castagnoli, b[:roundHeader-4])
	if crc32.Update(got, castagnoli, b[roundHeader:size]) != crc {
		return round{}, false
	}
	r := round{size: size, generation: generation, seq: seq, entries: make([]entry, 0, count)}
	body := decoder{b: b[roundHeader : roundHeader+int(length)]}
	for range count {
		e, ok := body.entry()
		if !ok {
			return round{}, false
		}
		r.entries = append(r.entries, e)
	}
	return r, len(body.b) == 0
}

func (d *decoder) entry() (entry, bool) {
	e := entry{kind: entryKind(d.u8()), instance: d.u64()}
	size := int(d.u32())
	if d.err != nil || size > len(d.b) {
		return entry{}, false
	}
	body := decoder{b: d.take(size)}
	switch e.kind {
	case entryCreate:
		e.meta = body.meta()
	case entryData:
		e.pos = int64(body.u64())
		e.data = body.b
	case entryMark, entryTruncate, entrySeal:
		e.tip = body.tip()
	case entryDelete:
	default:
		return entry{}, false
	}
	return e, body.err == nil
}

// roundRef is the location of an intact group commit in the journal.
type roundRef struct {
	file       string
	at         int64
	size       int64
	generation uint64
	seq        uint64
}

// journalReader is a buffered reader for the group commits in one journal file.
type journalReader struct {
	f     vfs.File
	name  string
	store ident.StoreID
	size  int64
	buf   []byte
	at    int64 // position of buf in the file
}

const journalWindow = 1 << 20

func openJournal(fs vfs.FS, dir, name string, store ident.StoreID) (*journalReader, error) {
	f, err := fs.Open(fs.PathJoin(dir, name))
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", name, err)
	}
	info, err := f.Stat()
	if err != nil {
		_ = f.Close()
		return nil, fmt.Errorf("stat %s: %w", name, err)
	}
	return &journalReader{f: f, name: name, store: store, size: info.Size()}, nil
}

func (j *journalReader) close() { _ = j.f.Close() }

// window returns at least n bytes of the journal file starting at the given position, or fewer if the file ends
// first.
func (j *journalReader) window(at, n int64) ([]byte, error) {
	n = min(n, j.size-at)
	if at >= j.at && at+n <= j.at+int64(len(j.buf)) {
		return j.buf[at-j.at:], nil
	}
	want := min(max(n, journalWindow), j.size-at)
	if int64(cap(j.buf)) < want {
		j.buf = make([]byte, want)
	}
	j.buf, j.at = j.buf[:want], at
	got, err := j.f.ReadAt(j.buf, at)
	if j.buf = j.buf[:got]; int64(got) < n {
		return nil, unreadable(j.name, at+int64(got), err)
	}
	return j.buf, nil
}

// round reads the group commit at the given position of the journal file, and returns false if there is no
// intact one there. The returned data is valid until the next call.
func (j *journalReader) round(at int64) (round, bool, error) {
	b, err := j.window(at, blockSize)
	if err != nil || len(b) < blockSize || le.Uint32(b) != roundMagic {
		return round{}, false, err
	}
	size := padded(roundHeader + int64(le.Uint32(b[8:])))
	if at+size > j.size {
		return round{}, false, nil
	}
	if b, err = j.window(at, size); err != nil {
		return round{}, false, err
	}
	r, ok := parseRound(b[:size], j.store)
	return r, ok, nil
}

// scan returns every intact group commit in the journal file, except those with a generation number below the
// given one, which are left over from earlier uses of the file. It continues past invalid and empty blocks: if
// an intact commit follows one, the block is corrupt and not merely torn by a crash. Read errors are passed to
// onReadError, which returns nil to continue the scan.
func (j *journalReader) scan(from uint64, onReadError func(error) error) ([]roundRef, error) {
	var refs []roundRef
	for at := int64(0); at+blockSize <= j.size; {
		r, ok, err := j.round(at)
		if err != nil {
			if err := onReadError(err); err != nil {
				return nil, err
			}
		}
		if !ok {
			at += blockSize
			continue
		}
		if r.generation >= from {
			refs = append(refs, roundRef{j.name, at, r.size, r.generation, r.seq})
		}
		at += r.size
	}
	return refs, nil
}
