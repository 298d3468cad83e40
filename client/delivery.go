package client

import (
	"fmt"

	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// Gap describes a span of records that a reader missed.
type Gap struct {
	// Reason is one of:
	//   - "retention": the records were removed before the reader reached them.
	//   - "trim": an operator removed them with [Admin.TrimTopic].
	//   - "overflow": a slow subscriber skipped them, as configured by [SubscribeOverflow].
	//   - "lost": a topic that does not sync every write lost its tail in a crash.
	//   - "compaction": in a cache or counter topic, newer values replaced them.
	//     The values that are still current follow.
	Reason string
	// Records is the number of missed records. If Known is false, it is an upper bound, or 0 if no bound is
	// known.
	Records uint64
	Known   bool
}

// String describes how many records are missing and why.
func (g Gap) String() string {
	count := ""
	switch {
	case g.Known:
		count = fmt.Sprint(g.Records, " ")
	case g.Records > 0:
		count = fmt.Sprintf("up to %d ", g.Records)
	}
	return count + "records are missing here (" + g.Reason + ")"
}

// delivery is one response frame of a fetch or subscription: a run of records, which may be preceded by a gap
// (records that the reader missed).
type delivery struct {
	slices []slice
	// start is the cursor just before the delivery's first record, past any missed records. cursor is the
	// position after its last record.
	start, cursor string
	gap           *Gap
	atEnd         bool
	// valuesFrom is the cursor before the oldest record of a log with a key index, if the fetch requested it.
	valuesFrom string
	// records is the number of records in the delivery, and bytes is the size of its payload.
	records int
	bytes   int
	// payload is the received buffer that the batches in slices point into.
	payload []byte
}

// slice selects the records [skip, skip+take) of a batch. A cursor has one entry per key range, and entry is
// the index of the one that these records belong to.
type slice struct {
	batch      batch.Verified
	skip, take int
	entry      int
}

// deliveryOf validates and decodes a Delivery message. The record batches in the result point into payload and
// are not copied. Their checksums are verified here, on the goroutine that has just received them, so that this
// overlaps with the processing of earlier records. A corrupt batch is reported when the reader reaches it.
func deliveryOf(m *quirev1.Delivery, payload []byte) (delivery, error) {
	d := delivery{
		start:      m.Start,
		cursor:     m.Cursor,
		gap:        gapOf(m.Gap),
		atEnd:      m.AtEnd,
		valuesFrom: m.ValuesFrom,
		bytes:      len(payload),
		payload:    payload,
		slices:     make([]slice, 0, len(m.Slices)),
	}
	for _, s := range m.Slices {
		if int64(s.Size) > int64(len(payload)) || s.Take > batch.MaxRecords || s.Skip > batch.MaxRecords {
			return delivery{}, status.New(status.ProtocolViolation,
				"broker sent an invalid batch slice: %d bytes, records %d to %d, with %d bytes left in the response",
				s.Size, s.Skip, uint64(s.Skip)+uint64(s.Take), len(payload))
		}
		d.slices = append(d.slices, slice{
			batch: batch.Verify(payload[:s.Size:s.Size]), skip: int(s.Skip), take: int(s.Take), entry: int(s.Entry),
		})
		d.records += int(s.Take)
		payload = payload[s.Size:]
	}
	if len(payload) > 0 {
		return delivery{}, status.New(status.ProtocolViolation,
			"broker sent %d unexpected bytes after the last batch of a response", len(payload))
	}
	return d, nil
}

func gapOf(g *quirev1.Gap) *Gap {
	if g == nil {
		return nil
	}
	reason := "unknown"
	switch g.Reason {
	case quirev1.GapReason_GAP_REASON_RETENTION:
		reason = "retention"
	case quirev1.GapReason_GAP_REASON_OVERFLOW:
		reason = "overflow"
	case quirev1.GapReason_GAP_REASON_LOST:
		reason = "lost"
	case quirev1.GapReason_GAP_REASON_COMPACTION:
		reason = "compaction"
	case quirev1.GapReason_GAP_REASON_TRIM:
		reason = "trim"
	}
	return &Gap{Reason: reason, Records: g.Records, Known: g.Known}
}

// walker iterates over the records of a delivery. The records alias the delivery's payload or, for a compressed
// batch, a buffer allocated for that batch alone.
type walker struct {
	topic  string
	slices []slice
	left   int // records remaining in the first slice
	begun  bool
	reader batch.Reader
	// rec is the current record, and at is the position after it. Both are overwritten by next.
	rec record.Record
	at  place
	// decompressed indicates that records already returned point into the batch reader's decompression buffer,
	// so that reader must not be reused.
	decompressed bool

	headers []record.Header // arena for the headers of upcoming records
	names   []string        // header names of the previous record
}

// reset positions the walker at the start of d.
func (w *walker) reset(d *delivery) {
	w.slices, w.left, w.begun = d.slices, 0, false
}

// place is a read position within one key range. A cursor holds one position per key range, and entry is the
// index of this one.
type place struct {
	entry int
	step  cursors.Step
	// copied indicates that compaction rewrote this record later in the log, and that its original was removed
	// before the reader reached it.
	copied bool
}

// next advances w.rec and w.at to the next record. It returns false at the end of the delivery.
func (w *walker) next() (bool, error) {
	for {
		if w.begun && w.left > 0 {
			if !w.reader.Next() {
				return false, w.short()
			}
			w.left--
			w.decode()
			return true, nil
		}
		if w.begun {
			w.slices, w.begun = w.slices[1:], false
		}
		if len(w.slices) == 0 {
			return false, nil
		}
		if err := w.open(); err != nil {
			return false, err
		}
	}
}

// open starts reading the delivery's next batch.
func (w *walker) open() error {
	s := &w.slices[0]
	if w.decompressed {
		w.reader, w.decompressed = batch.Reader{}, false
	}
	if err := w.reader.ResetVerified(&s.batch); err != nil {
		return w.damaged(err)
	}
	w.decompressed = w.reader.Header().Compression != batch.None
	w.reader.Skip(s.skip)
	w.left, w.begun = s.take, true
	return nil
}

// short returns the error for a batch with fewer records than the broker announced.
func (w *walker) short() error {
	if err := w.reader.Err(); err != nil {
		return w.damaged(err)
	}
	return status.New(status.ProtocolViolation,
		"batch of topic %s has fewer records than the broker announced", w.topic)
}

func (w *walker) damaged(err error) error {
	return status.New(status.DataCorrupt, "received a corrupt batch of topic %s: %w", w.topic, err)
}

// decode sets w.rec and w.at from the batch reader's current record. w.rec aliases the batch.
func (w *walker) decode() {
	v, h := w.reader.Record(), w.reader.Header()
	w.at.entry, w.at.copied = w.slices[0].entry, h.Kind == batch.Restated
	w.at.step.Epoch, w.at.step.Next, w.at.step.Hidden = h.Epoch, v.Offset+1, h.Hidden(v.Offset+1)
	if v.Fill(&w.rec); v.NumHeaders() > 0 {
		w.rec.Headers = w.headersOf(v)
	}
}

// headersOf returns the headers of v. Most records of a topic have the same header names in the same order, so
// it reuses the previous record's strings to avoid allocations.
func (w *walker) headersOf(v *batch.View) []record.Header {
	n := v.NumHeaders()
	if cap(w.headers)-len(w.headers) < n {
		w.headers = make([]record.Header, 0, max(n, headerArenaSize))
	}
	from, i := len(w.headers), 0
	for key, value := range v.Headers() {
		if i == len(w.names) {
			w.names = append(w.names, "")
		}
		if w.names[i] != string(key) {
			w.names[i] = string(key)
		}
		w.headers = append(w.headers, record.Header{Key: w.names[i], Value: value})
		i++
	}
	return w.headers[from:len(w.headers):len(w.headers)]
}

// headerArenaSize is the number of headers allocated at a time.
const headerArenaSize = 256
