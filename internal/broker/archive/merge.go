package archive

import (
	"cmp"
	"container/heap"
	"context"
	"errors"
	"iter"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/rewriteplan"
	"github.com/quirelog/quire/internal/state/kafkatxn"
)

// Records iterates over a topic's user batches in append-time order, with child ranges after their parents. A
// batch is valid only until the next iteration. It may be thinned, and lacks the records of unfinished erasures.
// A batch of a Kafka transaction whose outcome the segment does not show is an error.
func (d *Repository) Records(ctx context.Context, a *Summary, t *catalog.Topic) iter.Seq2[*batch.Reader, error] {
	return d.CommittedRecords(ctx, a, t, nil)
}

// CommittedRecords is like Records for ranges of one partition. The batches that its view has aborted become holes.
func (d *Repository) CommittedRecords(ctx context.Context, a *Summary, t *catalog.Topic, view *kafkatxn.View) iter.Seq2[*batch.Reader, error] {
	return func(yield func(*batch.Reader, error) bool) {
		m := merge{topic: t, ended: map[ident.RangeID]bool{}}
		m.batches = func(r *catalog.Range) iter.Seq2[[]byte, error] { return d.batches(ctx, a, r) }
		if t.Partitioned() { // first, because a thinned batch no longer names its producer
			m.batches = withoutAborted(m.batches, rewriteplan.NewTxns(view))
		}
		if len(t.Erasures) > 0 {
			m.batches = withoutErased(m.batches, t.ErasedRecords(t.LastErasure()))
		}
		defer m.close()
		for _, r := range t.Ranges {
			if err := m.open(r); err != nil {
				yield(nil, err)
				return
			}
		}
		for len(m.logs) > 0 {
			first := m.logs[0]
			if !yield(&first.batch, nil) {
				return
			}
			if err := m.next(); err != nil {
				yield(nil, err)
				return
			}
		}
	}
}

// rangeBatches iterates over the stored batches of a range.
type rangeBatches func(*catalog.Range) iter.Seq2[[]byte, error]

// withoutAborted replaces the aborted batches with holes.
func withoutAborted(batches rangeBatches, txns rewriteplan.Txns) rangeBatches {
	return func(r *catalog.Range) iter.Seq2[[]byte, error] {
		return func(yield func([]byte, error) bool) {
			for b, err := range batches(r) {
				if h, bad := batch.ParseHeader(b); err == nil && bad == nil {
					var aborted bool
					if aborted, err = txns.IsAborted(r, &h, b); aborted {
						b = h.Emptied()
					}
				}
				if !yield(b, err) {
					return
				}
			}
		}
	}
}

// withoutErased removes the erased records from batches.
func withoutErased(batches rangeBatches, erased *catalog.ErasedRecords) rangeBatches {
	var thinner batch.Thinner // the ranges take turns
	return func(r *catalog.Range) iter.Seq2[[]byte, error] {
		return func(yield func([]byte, error) bool) {
			for b, err := range batches(r) {
				if h, bad := batch.ParseHeader(b); err == nil && bad == nil && h.Kind != batch.Control {
					b, _, err = thinner.Thin(b, func(e *batch.Entry) bool { return !erased.Has(r.ID, h.Base+ident.Offset(e.Index), e.Key) })
				}
				if !yield(b, err) {
					return
				}
			}
		}
	}
}

// merge is a k-way merge of a topic's ranges by append time.
type merge struct {
	batches rangeBatches
	topic   *catalog.Topic
	logs    readerHeap
	ended   map[ident.RangeID]bool
}

// rangeReader reads the batches of one range.
type rangeReader struct {
	in    *catalog.Range
	batch batch.Reader
	next  func() ([]byte, error, bool)
	stop  func()
	// redriven is set if restated batches hold the copies of redrives, and not those of compaction.
	redriven bool
}

// open starts reading range r, unless it is already being read or one of the ranges that it was split or merged
// from has not been read to its end.
func (m *merge) open(r *catalog.Range) error {
	waits := slices.ContainsFunc(r.Parents, func(id ident.RangeID) bool {
		_, kept := m.topic.Range(id)
		return kept && !m.ended[id]
	})
	begun := slices.ContainsFunc(m.logs, func(l *rangeReader) bool { return l.in == r })
	if waits || begun || m.ended[r.ID] {
		return nil
	}
	l := &rangeReader{in: r, redriven: !m.topic.ReadByKey()}
	l.next, l.stop = iter.Pull2(m.batches(r))
	more, err := l.advance()
	if err != nil {
		l.stop()
		return err
	}
	if more {
		heap.Push(&m.logs, l)
		return nil
	}
	return m.end(l)
}

// next advances past the oldest batch.
func (m *merge) next() error {
	l := m.logs[0]
	more, err := l.advance()
	switch {
	case err != nil:
		return err
	case more:
		heap.Fix(&m.logs, 0)
		return nil
	}
	heap.Pop(&m.logs)
	return m.end(l)
}

// end marks a range as finished and opens its child ranges.
func (m *merge) end(l *rangeReader) error {
	l.stop()
	m.ended[l.in.ID] = true
	for _, id := range l.in.Children {
		if child, ok := m.topic.Range(id); ok {
			if err := m.open(child); err != nil {
				return err
			}
		}
	}
	return nil
}

func (m *merge) close() {
	for _, l := range m.logs {
		l.stop()
	}
}

// advance reads the next batch of user records, skipping records that have been trimmed. It returns false at
// the end of the range.
func (l *rangeReader) advance() (bool, error) {
	for {
		b, err, ok := l.next()
		if !ok || err != nil {
			return false, err
		}
		if err := l.batch.Reset(b); err != nil {
			return false, err
		}
		h, floor := l.batch.Header(), l.in.Floor.Offset
		if (h.Kind == batch.Data || h.Kind == batch.Restated && l.redriven) && h.End() > floor {
			l.batch.Skip(int(floor - min(floor, h.Base)))
			return true, nil
		}
	}
}

var errStopped = errors.New("iteration stopped by the caller")

// batches iterates over the stored batches of a range.
func (d *Repository) batches(ctx context.Context, a *Summary, r *catalog.Range) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		for i := range r.Segments {
			// All ranges of a topic are read at the same time, so reading ahead would take too much memory.
			err := d.read(ctx, a.stored(&r.Segments[i]), false, func(b []byte) error {
				if !yield(b, nil) {
					return errStopped
				}
				return nil
			})
			if errors.Is(err, errStopped) {
				return
			}
			if err != nil {
				yield(nil, err)
				return
			}
		}
	}
}

// readerHeap is a min-heap of range readers, ordered by the append time of their current batch.
type readerHeap []*rangeReader

func (l readerHeap) Len() int      { return len(l) }
func (l readerHeap) Swap(i, j int) { l[i], l[j] = l[j], l[i] }
func (l *readerHeap) Push(x any)   { *l = append(*l, x.(*rangeReader)) }

func (l readerHeap) Less(i, j int) bool {
	a, b := l[i], l[j]
	return cmp.Or(cmp.Compare(a.batch.Header().AppendTime, b.batch.Header().AppendTime), cmp.Compare(a.in.ID, b.in.ID)) < 0
}

func (l *readerHeap) Pop() any {
	old := *l
	last := old[len(old)-1]
	*l = old[:len(old)-1]
	return last
}
