package keyindex_test

import (
	"slices"

	"pgregory.net/rapid"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// reader is a stream reader that follows one key at its own pace.
type reader struct {
	key     string
	in      *rng
	epoch   ident.Epoch // epoch of the last batch read
	next    ident.Offset
	cursor  cursors.Cursor // only its gaps are used
	crossed int
	seen    []keyindex.Version
	last    batch.RecordKind
}

// reading creates up to three readers and advances one of them by a few batches.
func (w *model) reading(t *rapid.T) {
	if len(w.readers) < 3 {
		w.readers = append(w.readers, &reader{key: anyKey(t), in: w.ranges[0], epoch: w.ranges[0].first, cursor: cursors.Cursor{Entries: make([]cursors.Entry, 1)}})
	}
	r := rapid.SampledFrom(w.readers).Draw(t, "reader")
	for range rapid.IntRange(1, 10).Draw(t, "batches") {
		w.readOne(r)
	}
}

// readOne reads one batch, skips a gap, or moves to the child range.
func (w *model) readOne(r *reader) (more bool) {
	for _, s := range r.in.segments {
		if s.end <= r.next {
			continue
		}
		if r.next < s.meta.Base {
			w.cross(r, s.meta.Epoch, s.meta.Base)
			return true
		}
		for _, b := range s.batches {
			if baseOf(b) >= r.next && baseOf(b) < r.in.commit {
				w.show(r, b)
				return true
			}
		}
	}
	if r.in.x != nil {
		return false
	}
	if r.next < r.in.end {
		w.cross(r, r.in.epoch, r.in.end)
		return true
	}
	at := keyspace.PositionOf([]byte(r.key))
	r.in = r.in.children[slices.IndexFunc(r.in.children, func(c *rng) bool { return c.keyRange.Contains(at) })]
	r.epoch, r.next = r.in.first, 0
	return true
}

func (w *model) cross(r *reader, epoch ident.Epoch, to ident.Offset) {
	r.cursor.CrossGap(cursors.Gap{KeyRange: r.in.keyRange, Epoch: r.epoch, Offset: r.next, To: r.in.id, ToEpoch: epoch, ToOffset: to})
	r.epoch, r.next = epoch, to
	r.crossed++
}

func (w *model) show(r *reader, b []byte) {
	var read batch.Reader
	w.must(read.Reset(b))
	for read.Next() {
		if read.Header().Kind == batch.Control {
			r.cursor.Gaps = keyindex.Gaps(r.cursor.Gaps).AfterControl(r.in.keyRange, read.Record())
		}
		if !keyindex.Gaps(r.cursor.Gaps).Visible(read.Header(), read.Record()) || read.Header().Kind == batch.Control || string(read.Record().Key) != r.key {
			continue
		}
		version := keyindex.VersionOf(read.Header(), read.Record())
		// A checkpoint repeats the version of its last delta. A reader that saw that delta but missed earlier
		// ones sees both.
		n := len(r.seen)
		sums := r.crossed > 0 && r.last == batch.Delta && read.Record().Kind == batch.Checkpoint && version == r.seen[n-1]
		if n > 0 && version.Compare(r.seen[n-1]) <= 0 && r.crossed < 2 && !sums {
			w.t.Fatalf("%q was delivered at version %+v after %+v", r.key, version, r.seen)
		}
		r.seen, r.last = append(r.seen, version), read.Record().Kind
	}
	r.epoch, r.next = read.Header().Epoch, read.Header().End()
}

// finish reads to the end. A reader without gaps must have seen every write, and every reader must have seen
// the key's live value.
func (w *model) finish(r *reader) {
	for w.readOne(r) {
	}
	var all []keyindex.Version
	for _, o := range w.ops {
		if o.key == r.key && o.version.Offset < o.in.commit {
			all = append(all, o.version)
		}
	}
	if r.crossed == 0 && !slices.Equal(all, r.seen) {
		w.t.Fatalf("a reader of %q saw %v of %v", r.key, r.seen, all)
	}
	if o := w.value(r.key, true, w.clock(r.in, r.in.commit)); o != nil && !slices.Contains(r.seen, o.version) {
		w.t.Fatalf("reader of %q missed %+v after %d gaps: %v", r.key, o.version, r.crossed, r.seen)
	}
}
