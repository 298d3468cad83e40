package logreader

import (
	"cmp"
	"context"
	"math"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

const (
	defaultHistogramSteps = 60
	// MaxHistogramSteps is the maximum number of time intervals in a histogram.
	MaxHistogramSteps = 200
	// histogramConcurrency is the number of ranges that are counted at a time.
	histogramConcurrency = 8
	// maxHistogramTime, the end of the year 9999, keeps the arithmetic on times from overflowing.
	maxHistogramTime ident.Timestamp = 253_402_300_800_000_000
)

// HistogramRequest holds the parameters of Histogram.
type HistogramRequest struct {
	Topic string
	// From is the beginning of the topic or a time. To is its end or a time.
	From, To Start
	// Steps is the number of intervals. 0 selects the default of 60.
	Steps int
}

// Histogram holds the number of readable records in consecutive intervals of append time. It includes those that
// were removed from thinned batches, or aborted.
type Histogram struct {
	// Interval i begins at From + i*Step. No interval extends past To.
	From, To, Step ident.Timestamp
	Counts         []uint64
	// Ranges breaks Counts down by range. It omits the ranges without records in any interval.
	Ranges []RangeCounts
}

// RangeCounts is one range's part of a Histogram.
type RangeCounts struct {
	ID     ident.RangeID
	Counts []uint64
}

// Histogram counts records by append time. It scans nothing: it seeks to the start of each interval, and subtracts
// the running record counts that the batches there carry. now is the current time, which stands for the topic's end.
func (b *Browser) Histogram(ctx context.Context, req HistogramRequest, now ident.Timestamp) (Histogram, error) {
	steps := cmp.Or(req.Steps, defaultHistogramSteps)
	if steps < 1 || steps > MaxHistogramSteps {
		return Histogram{}, status.New(status.InvalidArgument, "a histogram must have between 1 and %d steps, got %d", MaxHistogramSteps, steps)
	}
	end, err := b.locator.confirmedEnd(ctx)
	if err != nil {
		return Histogram{}, err
	}
	info := b.info()
	from, to, err := b.histogramSpan(info, &req, now)
	if err != nil {
		return Histogram{}, err
	}
	h := Histogram{From: from, To: to, Step: (to-from-1)/ident.Timestamp(steps) + 1, Counts: make([]uint64, steps)}
	byRange := make([][]uint64, len(info.Ranges))
	counting, ctx := errgroup.WithContext(ctx)
	counting.SetLimit(histogramConcurrency)
	for i, cr := range info.Ranges {
		counting.Go(func() (err error) {
			byRange[i], err = b.countRange(ctx, cr, &h, usersRead(cr, end))
			return err
		})
	}
	if err := counting.Wait(); err != nil {
		return Histogram{}, err
	}
	for i, counts := range byRange {
		for step, n := range counts {
			h.Counts[step] += n
		}
		if counts != nil {
			h.Ranges = append(h.Ranges, RangeCounts{info.Ranges[i].ID, counts})
		}
	}
	return h, nil
}

func (b *Browser) histogramSpan(info *catalog.Topic, req *HistogramRequest, now ident.Timestamp) (from, to ident.Timestamp, err error) {
	from, to = req.From.Time, req.To.Time
	switch {
	case req.From.Kind != StartBeginning && req.From.Kind != StartTime, req.To.Kind != StartEnd && req.To.Kind != StartTime:
		return 0, 0, status.New(status.InvalidArgument, "a histogram must begin at start or a time, and end at end or a time")
	case req.To.Kind == StartEnd:
		to = now + 1
	}
	if req.From.Kind == StartBeginning {
		if from, err = b.oldestAppendTime(info); err != nil {
			return 0, 0, err
		}
		from = min(cmp.Or(from, info.Created), to-1)
	}
	if from < 0 || to > maxHistogramTime || from >= to {
		return 0, 0, status.New(status.InvalidArgument, "a histogram must begin before it ends, between the years 1970 and 9999")
	}
	return from, to, nil
}

// oldestAppendTime returns the append time of the oldest readable record, or 0 if there is none.
func (b *Browser) oldestAppendTime(info *catalog.Topic) (oldest ident.Timestamp, err error) {
	// Ranges whose ancestors have records are skipped, because their own records are newer.
	younger := map[ident.RangeID]bool{}
	for _, cr := range info.Ranges {
		if !younger[cr.ID] {
			at, err := b.segments.firstAppendTime(cr, cr.First().Offset, b.segments.Committed(cr).Offset, false)
			if err != nil {
				return 0, err
			}
			if at == 0 {
				continue
			}
			oldest = min(cmp.Or(oldest, at), at)
		}
		for _, id := range cr.Children {
			younger[id] = true
		}
	}
	return oldest, nil
}

// usersRead returns an upper bound of the user records of a range that are before a cursor.
func usersRead(cr *catalog.Range, c cursors.Cursor) uint64 {
	i := slices.IndexFunc(c.Entries, func(e cursors.Entry) bool { return e.KeyRange.Contains(cr.KeyRange.First) })
	switch at := c.Entries[i].Place; {
	case at.Range < cr.ID:
		return 0
	case at.Range == cr.ID:
		return at.Users()
	}
	return math.MaxUint64
}

// countRange returns the counts of the first most records of a range, or nil if they are all zero. It bisects the intervals, so that a period
// without records costs no further seeks.
func (b *Browser) countRange(ctx context.Context, cr *catalog.Range, h *Histogram, most uint64) ([]uint64, error) {
	var err error
	usersBefore := func(step int) uint64 {
		if err == nil && ctx.Err() != nil {
			err = status.New(status.Canceled, "the histogram was canceled: %w", ctx.Err())
		}
		if err != nil {
			return 0
		}
		p, seekErr := b.segments.seekRange(cr, min(h.From+h.Step*ident.Timestamp(step), h.To))
		err = seekErr
		return min(p.Users(), most)
	}
	steps := len(h.Counts)
	first, last := usersBefore(0), usersBefore(steps)
	if err != nil || first >= last {
		return nil, err
	}
	counts := make([]uint64, steps)
	var bisect func(from, to int, before, after uint64)
	bisect = func(from, to int, before, after uint64) {
		if before == after || to-from == 1 {
			counts[from] = after - before
			return
		}
		middle := (from + to) / 2
		// Clamp the count, because records may have been appended since the counts at both ends were taken.
		n := min(max(usersBefore(middle), before), after)
		bisect(from, middle, before, n)
		bisect(middle, to, n, after)
	}
	bisect(0, steps, first, last)
	return counts, err
}
