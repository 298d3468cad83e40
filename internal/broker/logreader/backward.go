package logreader

import (
	"bytes"
	"cmp"
	"container/heap"
	"context"
	"errors"
	"math"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/status"
)

// A backward read merges the ranges by append time, newest first, and breaks ties in favour of the higher range ID.
// A child's records are never older than its parents', and its ID is higher, so each key's records come in exactly
// the reverse of their order in the log.
//
// Segments can only be read forwards. Each range therefore loads a span of offsets that ends where it has got to,
// and hands out that span's batches from the last to the first.

const (
	defaultPageRecords = 100
	// MaxPageBytes is the size at which a page ends. The last record may exceed it.
	MaxPageBytes = 2 << 20
	// A backward read loads a run of consecutive batches (a span) at a time, and aims for spanBytes. A span
	// that turns out to exceed maxSpanBytes is dropped and loaded again with fewer records.
	spanBytes    = 512 << 10
	maxSpanBytes = 4 * spanBytes
	// maxLoadedBytes limits the batches that one backward read holds in memory, across all ranges.
	maxLoadedBytes = 4 << 20
	// firstSpanRecords is how many records a backward read first loads from a range, before their size is
	// known.
	firstSpanRecords = 32
)

// BackwardRequest holds the parameters of ReadBackward.
type BackwardRequest struct {
	Topic string
	// From and Before are the lower and the upper bound.
	From, Before Start
	Filter       Filter
	Search       ValueSearch
	// MaxRecords limits the page. 0 selects the default of 100, and the maximum is 10,000.
	MaxRecords int
}

// Page is the result of ReadBackward.
type Page struct {
	// Items holds the records and gaps, newest first.
	Items []PageItem
	// Cursor is the position before the last record examined, and End is the upper bound of the read.
	Cursor, End string
	// AtStart reports that there are no records between the lower bound and Cursor. Otherwise Remaining counts them,
	// regardless of the filter. It and ScannedRecords include the records that were removed from thinned batches.
	AtStart   bool
	Remaining uint64
	// Bytes is the approximate size of the items, and Scanned is the size of the batches that were examined.
	Bytes, Scanned int
	// ScannedRecords counts the records between Cursor and End that were examined, and ScannedTo is the append time of
	// the oldest, or 0.
	ScannedRecords uint64
	ScannedTo      ident.Timestamp
}

// PageItem is a gap or, if Gap is nil, a record.
type PageItem struct {
	StoredRecord
	Gap *Gap
}

// ReadBackward returns the newest records between two positions, newest first. It omits the copies that compaction
// has made. The page is shorter than requested if it reaches MaxPageBytes, or if a filter or search has scanned
// 64 MiB. The errors are those of Fetch.
func (b *Browser) ReadBackward(ctx context.Context, req BackwardRequest) (Page, error) {
	if err := cmp.Or(req.Filter.check(), req.Search.check()); err != nil {
		return Page{}, err
	}
	const attempts = 10
	for range attempts {
		page, err := b.readBackward(ctx, &req)
		if !errors.Is(err, storage.ErrOutOfRange) {
			return page, cmp.Or(b.topic.Err(), err)
		}
	}
	return Page{}, status.New(status.Unavailable, "cannot read topic %q backwards: its segments were rolled or deleted during every attempt", b.name.Short())
}

// readBackward returns storage.ErrOutOfRange if a segment was rolled or deleted during the read.
func (b *Browser) readBackward(ctx context.Context, req *BackwardRequest) (Page, error) {
	from, err := b.locator.resolveBound(ctx, req.From)
	if err != nil {
		return Page{}, err
	}
	before, err := b.locator.resolveEnd(ctx, req.Before)
	if err != nil {
		return Page{}, err
	}
	r := backwardRead{b: b, filter: req.Filter, left: clampLimit(cmp.Or(req.MaxRecords, defaultPageRecords), maxFetchRecords)}
	r.search = newValueMatcher(req.Search)
	defer func() { b.metrics.Scanned.Add(float64(r.page.Scanned)) }()
	if err := r.open(b.info(), from, before); err != nil {
		return Page{}, err
	}
	for len(r.ranges) > 0 && !r.full() {
		if ctx.Err() != nil {
			return Page{}, status.New(status.Canceled, "the read was canceled: %w", ctx.Err())
		}
		if err := r.step(); err != nil {
			return Page{}, err
		}
	}
	for _, in := range r.ranges {
		r.page.Remaining += in.at.Users() - min(in.at.Users(), in.low.Users())
	}
	r.page.Cursor, r.page.AtStart = r.cursor.Encode(), r.page.Remaining == 0 && (!r.redriven || len(r.ranges) == 0)
	if r.page.AtStart {
		r.addGap(b.removedBetween(from, before, req.From.Kind == StartBeginning))
	}
	return r.page, nil
}

// removedBetween returns a gap if the oldest records that a backward read asks for have been removed, and
// otherwise nil. As with a forward read, a read whose lower bound is the beginning of the topic reports no gap,
// unless its upper bound has been removed too.
func (b *Browser) removedBetween(from, before cursors.Cursor, fromBeginning bool) *Gap {
	if _, gap, _ := b.locator.skipRemoved(before); gap != nil { // both cursors have been validated
		return &Gap{Reason: gap.Reason}
	}
	if fromBeginning {
		return nil
	}
	_, gap, _ := b.locator.skipRemoved(from)
	return gap
}

// backwardRead is the state of one ReadBackward.
type backwardRead struct {
	b      *Browser
	filter Filter
	search valueMatcher
	// left is the number of records that the page still has room for.
	left   int
	page   Page
	cursor cursors.Cursor
	ranges newestFirst
	// loaded is the total size of the batches that the read holds in memory, across all ranges.
	loaded int
	// aborted is the size of the aborted batches that were loaded. It is charged with the next batch, so that every page advances.
	aborted int
	reader  batch.Reader
	views   []batch.View
	// redriven is set once the read has met a redrive's copy. More may follow, which Remaining does not count.
	redriven bool
}

// backwardRange is the state of a backward read in one range. The records still to be read lie between the
// lower bound (low) and the current position (at).
type backwardRange struct {
	cr      *catalog.Range
	low, at cursors.Place
	// time is the append time of the next batch if that has been loaded, and otherwise an upper bound on it.
	time ident.Timestamp
	// span holds the loaded batches just before the current position, oldest first. nextSpan is the number of
	// records to load when they are used up.
	span     [][]byte
	nextSpan ident.Offset
}

func (r *backwardRead) open(info *catalog.Topic, from, before cursors.Cursor) (err error) {
	low, high := boundaryOf(info, from), boundaryOf(info, before)
	if r.cursor, err = r.b.locator.cursorAt(info, high); err != nil {
		return err
	}
	r.page.End = r.cursor.Encode()
	for _, cr := range info.Ranges {
		if low[cr.ID] >= high[cr.ID] {
			continue
		}
		in := &backwardRange{cr: cr, time: math.MaxInt64, nextSpan: firstSpanRecords}
		if cr.Sealed() {
			in.time = cr.LastTime
		}
		if in.low, err = r.b.segments.placeAt(cr, low[cr.ID]); err != nil {
			return err
		}
		if in.at, err = r.b.segments.placeAt(cr, high[cr.ID]); err != nil {
			return err
		}
		r.ranges = append(r.ranges, in)
	}
	heap.Init(&r.ranges)
	return nil
}

func (r *backwardRead) full() bool {
	return r.left == 0 || r.page.Bytes >= MaxPageBytes || r.page.Scanned >= maxScanBytes
}

// step advances the backward read in the range that may have the newest unread record. It either loads more
// batches of that range, or adds the records of one loaded batch to the page.
func (r *backwardRead) step() (err error) {
	in := r.ranges[0]
	switch {
	case r.filter.Key != nil && !r.b.info().MayHoldKey(in.cr, r.filter.Key):
		r.moveTo(in, in.low)
	case len(in.span) == 0:
		err = r.load(in)
	default:
		err = r.readBatch(in)
	}
	if err != nil {
		return err
	}
	if in.at.Offset <= in.low.Offset {
		r.dropSpan(in)
		heap.Pop(&r.ranges)
		return nil
	}
	if n := len(in.span); n > 0 {
		h, err := batch.ParseHeader(in.span[n-1])
		if err != nil {
			return err
		}
		in.time = h.AppendTime
	}
	heap.Fix(&r.ranges, 0)
	return nil
}

func (r *backwardRead) moveTo(in *backwardRange, p cursors.Place) {
	in.at = p
	rewind(&r.cursor, in.cr.KeyRange, p)
}

func (r *backwardRead) dropSpan(in *backwardRange) {
	for _, raw := range in.span {
		r.loaded -= len(raw)
	}
	in.span = nil
}

// load reads the batches just before a range's current position into memory, from one segment. It may load
// nothing, in which case the caller tries again.
func (r *backwardRead) load(in *backwardRange) error {
	if r.loaded > maxLoadedBytes {
		for _, other := range r.ranges {
			// Free the loaded batches. The range keeps its next append time, so it is reloaded only when its
			// records are the newest.
			r.dropSpan(other)
		}
	}
	open, _ := in.cr.Find(in.at.Offset - 1)
	end := in.at.Offset
	from := max(in.low.Offset, open.Base, end-min(end, in.nextSpan))
	size := 0
	for at := from; at < end; {
		if size > maxSpanBytes {
			r.dropSpan(in)
			in.nextSpan = max(min(at-from, end-at)/2, 1)
			return nil
		}
		if r.b.segments.lostAt(in.cr, at) != nil {
			r.addGap(&Gap{Reason: GapLost, Records: uint64(end - at), Known: true})
			r.moveTo(in, cursors.Place{Range: in.cr.ID, Epoch: open.Epoch, Offset: at, Hidden: min(in.at.Hidden, uint64(at))})
			break
		}
		next, n, err := r.extendSpan(in, at)
		if errors.Is(err, errLost) && r.b.segments.markLost(in.cr, at) && r.b.segments.lostAt(in.cr, at) != nil {
			continue
		}
		if err != nil {
			return err
		}
		at, size = next, size+n
	}
	in.nextSpan = max(min(4*in.nextSpan, (end-from)*spanBytes/ident.Offset(max(size, 1))), 1)
	return nil
}

// extendSpan loads more of a range's batches into memory for a backward read, starting at the given offset. It
// returns their end offset and their size.
func (r *backwardRead) extendSpan(in *backwardRange, at ident.Offset) (end ident.Offset, size int, err error) {
	list, err := r.b.segments.readRange(in.cr, at, storage.Limit{Bytes: spanBytes, Records: int(in.at.Offset - at)}, readCommitted)
	if err != nil {
		return at, 0, err
	}
	defer list.Release()
	if size, r.aborted = list.aborted, r.aborted+list.aborted; len(list.List) == 0 {
		return at, 0, storage.ErrOutOfRange
	}
	for _, raw := range list.List {
		h, err := batch.ParseHeader(raw)
		if err != nil {
			return at, 0, err
		}
		if h.Base >= in.at.Offset {
			break
		}
		if h.Base < at {
			r.dropSpan(in) // if it has any batches, they are from a segment that has just been replaced
		}
		in.span = append(in.span, bytes.Clone(raw))
		at, size, r.loaded = h.End(), size+len(raw), r.loaded+len(raw)
	}
	return at, size, nil
}

// readBatch adds the matching records of a range's newest loaded batch to the page, until the page is full.
func (r *backwardRead) readBatch(in *backwardRange) error {
	last := len(in.span) - 1
	raw := in.span[last]
	in.span[last], in.span, r.loaded = nil, in.span[:last], r.loaded-len(raw)
	if err := r.reader.Reset(raw); err != nil {
		return err
	}
	h := r.reader.Header()
	placeOf := func(at ident.Offset) cursors.Place {
		return cursors.Place{Range: in.cr.ID, Epoch: h.Epoch, Offset: at, Hidden: h.Hidden(at)}
	}
	r.redriven = r.redriven || h.Kind == batch.Restated && r.b.inStream(h)
	first := max(h.Base, in.low.Offset)
	r.page.Scanned, r.aborted = r.page.Scanned+max(len(raw), int(h.RawSize))+r.aborted, 0
	r.views = r.views[:0]
	r.reader.Skip(int(first - h.Base))
	for r.b.inStream(h) && r.reader.Next() && r.reader.Record().Offset < in.at.Offset {
		if v := r.reader.Record(); r.filter.matches(v) && r.search.matches(v.Value) {
			r.views = append(r.views, *v)
		}
	}
	if err := r.reader.Err(); err != nil {
		return status.New(status.DataCorrupt, "corrupt batch: %w", err)
	}
	if end := in.at.Offset; r.b.inStream(h) {
		defer func() { // the page may become full in the middle of the batch
			r.page.ScannedRecords, r.page.ScannedTo = r.page.ScannedRecords+uint64(end-in.at.Offset), h.AppendTime
		}()
	}
	for i := range slices.Backward(r.views) {
		v := &r.views[i]
		r.moveTo(in, placeOf(v.Offset))
		rec := r.b.storedRecord(in.cr.ID, h, v, r.cursor)
		r.page.Items, r.page.Bytes = append(r.page.Items, PageItem{StoredRecord: rec}), r.page.Bytes+rec.Size()
		if r.left--; r.full() {
			return nil
		}
	}
	r.moveTo(in, placeOf(first))
	return nil
}

// addGap appends a gap to the page, or extends the one at its end. It ignores nil.
func (r *backwardRead) addGap(g *Gap) {
	switch n := len(r.page.Items); {
	case g == nil:
	case n > 0 && r.page.Items[n-1].Gap != nil && r.page.Items[n-1].Gap.Reason == g.Reason:
		r.page.Items[n-1].Gap = g.merge(r.page.Items[n-1].Gap)
	default:
		r.page.Items = append(r.page.Items, PageItem{Gap: g})
	}
}

// newestFirst is a heap of ranges, with the one that may have the newest unread record on top.
type newestFirst []*backwardRange

func (h newestFirst) Len() int      { return len(h) }
func (h newestFirst) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h *newestFirst) Push(x any)   { *h = append(*h, x.(*backwardRange)) }

func (h newestFirst) Less(i, j int) bool {
	return cmp.Or(cmp.Compare(h[i].time, h[j].time), cmp.Compare(h[i].cr.ID, h[j].cr.ID)) > 0
}

func (h *newestFirst) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}
