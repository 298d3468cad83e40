package schedule

import (
	"encoding/binary"
	"fmt"
	"slices"
)

// Write stores the entries, of which there must be at least one, as a new run. Their positions must be distinct.
func Write(sink Sink, id RunID, entries []Entry) (Run, error) {
	w := newWriter(sink, id)
	sorted := make([]*Entry, len(entries))
	for i := range entries {
		sorted[i] = &entries[i]
	}
	for _, t := range []table{byDue, byPlace, byKey} {
		if t == byKey {
			sorted = slices.DeleteFunc(sorted, func(e *Entry) bool { return !e.HoldsKey })
		}
		slices.SortFunc(sorted, t.compare)
		for _, e := range sorted {
			w.add(t, e)
		}
		w.endTable(t)
	}
	return w.finish()
}

// writer writes a run, one table after the other. It holds one page in memory, however large the run is.
type writer struct {
	sink Sink
	run  Run
	err  error
	// bytes is the size of the pages so far.
	bytes uint64

	// The open page has rows rows, of which last is the last. before is as in Page.
	body   []byte
	rows   int
	last   Entry
	before Counts
	// large is true if the payload of last is in chunks.
	large bool

	// lastKeys and keys are the contents of the next filter.
	lastKeys, keys []uint64
}

func newWriter(sink Sink, id RunID) *writer { return &writer{sink: sink, run: Run{id: id}} }

// add appends e to a table. Entries must come in that table's order.
func (w *writer) add(t table, e *Entry) {
	if w.rows > 0 && t.compare(&w.last, e) >= 0 || len(e.Payload) > maxPayloadBytes {
		w.err = fmt.Errorf("%w: the entry at %v is out of order or too large", ErrCorrupt, e.Place)
	}
	if w.rows == t.maxRows() || len(w.body) >= pageBytes || w.large {
		w.closePage(t, e.Position)
	}
	w.body = appendRow(w.body, t, e, &w.last)
	w.rows, w.last = w.rows+1, *e
	w.last.Payload = nil
	switch t {
	case byDue:
		w.count(e)
		w.writeChunks(e.Payload)
	case byPlace:
		w.noteLow(e)
	case byKey:
		if len(w.keys) == 0 || w.keys[len(w.keys)-1] != e.Key {
			w.keys = append(w.keys, e.Key)
		}
	}
}

func (w *writer) count(e *Entry) {
	r := &w.run
	if r.to == (Counts{}) {
		r.next = e.Position
	}
	r.end = Position{e.Due, e.Seq + 1}
	r.to[e.Kind]++
}

func (w *writer) noteLow(e *Entry) {
	if lows := w.run.lows; !e.Redriven && (len(lows) == 0 || lows[len(lows)-1].Range != e.Place.Range) {
		w.run.lows = append(lows, e.Place)
	}
}

func (w *writer) writeChunks(payload []byte) {
	if w.large = len(payload) > pageBytes; !w.large {
		return
	}
	id := w.run.pageID(byDue, w.run.pages[byDue])
	for chunk := range slices.Chunk(payload, chunkBytes) {
		id.chunk++
		w.write(id, chunk)
	}
}

// closePage writes the open page. following is the position of the next entry.
func (w *writer) closePage(t table, following Position) {
	var head []byte
	if t == byDue {
		head, w.before = appendPosition(appendCounts(nil, w.before), following, Position{}), w.run.to
	}
	w.writeNext(t, binary.AppendUvarint(head, uint64(w.rows)), w.body)
	if t == byKey {
		if w.lastKeys = append(w.lastKeys, w.last.Key); len(w.lastKeys) == pagesPerFilter {
			w.closeFilter()
		}
	}
	w.body, w.rows, w.last, w.large = w.body[:0], 0, Entry{}, false
}

func (w *writer) closeFilter() {
	f := newKeyFilter(w.lastKeys, w.keys)
	w.writeNext(filters, f.encode())
	w.lastKeys, w.keys = w.lastKeys[:0], w.keys[:0]
}

func (w *writer) endTable(t table) {
	if w.rows > 0 {
		w.closePage(t, w.run.end)
	}
	if len(w.lastKeys) > 0 {
		w.closeFilter()
	}
}

func (w *writer) writeNext(t table, parts ...[]byte) {
	w.write(w.run.pageID(t, w.run.pages[t]), parts...)
	w.run.pages[t]++
}

func (w *writer) write(id PageID, parts ...[]byte) {
	if w.err == nil {
		b := seal(id, parts...)
		w.bytes += uint64(len(b))
		w.err = w.sink.WritePage(id, b)
	}
}

func (w *writer) finish() (Run, error) {
	w.run.entryBytes = w.bytes / max(w.run.to.Total(), 1)
	return w.run, w.err
}
