package client

import (
	"cmp"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/record"
)

// RecordID returns the ID of the record most recently yielded, or "" if there is none. Call it inside the iteration
// loop. A record has the same ID for every reader, including groups and queues (see [Member.RecordID] and [Job.ID]).
// A copy made by compaction has a different ID.
func (r *Reader) RecordID() string { return r.id() }

// RecordID returns the ID of the record most recently yielded. See [Reader.RecordID].
func (s *Subscription) RecordID() string { return s.id() }

// id computes the ID of the record most recently yielded, from its position in the log.
func (p *recordIterator) id() string {
	if p.d == nil || !p.walker.begun {
		return ""
	}
	begin, err := cursors.Decode(p.d.begin())
	entry := p.walker.slices[0].entry
	if err != nil || entry >= len(begin.Entries) {
		// The cursor cannot be interpreted, probably because a newer broker issued it.
		return ""
	}
	v := p.walker.reader.Record()
	return queue.RecordID(begin.Topic, keyindex.Place{Range: begin.Entries[entry].Place.Range, Offset: v.Offset}, v.AppendTime)
}

// RecordID returns the ID of record i of the last [Member.Poll]. It must be called before the next poll. A record has
// the same ID every time it is read, including by other groups and as [Job.ID] in a queue.
//
// A record is redelivered if the program exits or is disconnected between processing and committing it. To
// detect that, store the IDs in your database in the same transaction as the results.
func (m *Member) RecordID(i int) string { return m.polled.id(i) }

// polledRecords holds the log positions of the records returned by a poll.
type polledRecords struct {
	begin cursors.Cursor
	runs  []run
	// delivery is the broker response that contained the polled records. It is kept so that the cursor after
	// any of them can be computed.
	delivery *delivery
	// busy marks the parts of the keyspace that contain the last poll's records. The member does not give up
	// those parts until the application has processed the records.
	busy keyspaceBitmap
}

// run is a sequence of records with consecutive offsets and the same append time.
type run struct {
	// first is the index, among the polled records, of the first record in this run of consecutive offsets.
	// entry is the index of the records' key range in the cursor.
	first, entry int
	from, next   ident.Offset
	appended     ident.Timestamp
}

// load returns the records of a delivery and remembers their positions.
func (g *polledRecords) load(topic string, d *delivery) ([]record.Record, error) {
	*g = polledRecords{delivery: d}
	if d.records == 0 {
		return nil, nil
	}
	var err error
	if g.begin, err = decodeCursor(d.begin()); err != nil {
		return nil, err
	}
	recs := make([]record.Record, 0, d.records)
	w := walker{topic: topic}
	w.reset(d)
	for {
		ok, err := w.next()
		if err != nil || !ok {
			return recs, err
		}
		v, at := w.reader.Record(), &w.at
		if n := len(g.runs); n > 0 && g.runs[n-1].next == v.Offset && g.runs[n-1].entry == at.entry && g.runs[n-1].appended == v.AppendTime {
			g.runs[n-1].next++
		} else {
			g.runs = append(g.runs, run{len(recs), at.entry, v.Offset, v.Offset + 1, v.AppendTime})
		}
		g.busy.mark(v.Key, g.keyRange(at.entry))
		recs = append(recs, w.rec)
	}
}

// keyRange returns the key range at the given index in the cursor, which holds one position per key range.
func (g *polledRecords) keyRange(entry int) keyspace.KeyRange {
	if entry >= len(g.begin.Entries) {
		// The cursor could not be interpreted, probably because a newer broker issued it.
		return keyspace.Full()
	}
	return g.begin.Entries[entry].KeyRange
}

func (g *polledRecords) id(i int) string {
	at, exact := slices.BinarySearchFunc(g.runs, i, func(r run, i int) int { return cmp.Compare(r.first, i) })
	if !exact {
		at--
	}
	if at < 0 {
		return ""
	}
	r := &g.runs[at]
	offset := r.from + ident.Offset(i-r.first)
	if offset >= r.next || r.entry >= len(g.begin.Entries) {
		return ""
	}
	return queue.RecordID(g.begin.Topic, keyindex.Place{Range: g.begin.Entries[r.entry].Place.Range, Offset: offset}, r.appended)
}
