package rewriteplan

import (
	"cmp"
	"fmt"
	"slices"
	"sort"
	"time"

	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/kafkatxn"
)

const (
	// manySpans is the number of a partition's stored aborted transactions above which they are purged at once, long before begins wait.
	manySpans = kafkatxn.MaxSpans / 10
	// purgeAge is the age at which a segment is rewritten for any aborted record. wastedPurgeAge applies instead if it is not small, and
	// at least half aborted.
	purgeAge, wastedPurgeAge = time.Hour, time.Minute
)

// Txns is what replacements must know of the Kafka transactions of one partition. Readers take every record of a replacement for committed,
// and the partition forgets the aborts there. So its inputs must be decided, and it must lack their aborted records (W6).
//
// The zero value stands for a partition without transactions.
type Txns struct {
	view *kafkatxn.View
	// aborted is the union of the view's spans, in order.
	aborted []kafkatxn.Span
}

// NewTxns takes a view that is not newer than the catalog entries with which the result is used. If it is nil, nothing is decided.
func NewTxns(view *kafkatxn.View) Txns {
	x := Txns{view: cmp.Or(view, new(kafkatxn.View))}
	for _, s := range slices.SortedFunc(slices.Values(x.view.Spans.All()), func(a, b kafkatxn.Span) int { return cmp.Compare(a.First, b.First) }) {
		if n := len(x.aborted); n > 0 && s.First <= x.aborted[n-1].End {
			x.aborted[n-1].End = max(x.aborted[n-1].End, s.End)
		} else {
			x.aborted = append(x.aborted, s)
		}
	}
	return x
}

// mayAffect reports whether a segment may have aborted or undecided records. A sealed range without a link predates the partitions.
func (x Txns) mayAffect(r *catalog.Range, g *catalog.SealedSegment) bool {
	return x.view != nil && g.Replacement == nil && (r.Link != nil || !r.Sealed())
}

func kafkaOffsets(r *catalog.Range, g *catalog.SealedSegment) (first, end int64) {
	return int64(r.KafkaOffset(g.UserBefore)), int64(r.KafkaOffset(g.UserBefore + g.Users))
}

// IsDecided reports whether a segment may be replaced.
func (x Txns) IsDecided(r *catalog.Range, g *catalog.SealedSegment) bool {
	_, end := kafkaOffsets(r, g)
	return !x.mayAffect(r, g) || end <= x.view.Stable
}

// HasAborts reports whether a segment keeps the partition from forgetting an aborted transaction. It need not have a record of it.
func (x Txns) HasAborts(r *catalog.Range, g *catalog.SealedSegment) bool {
	return x.mayAffect(r, g) && x.abortedIn(kafkaOffsets(r, g)) > 0
}

// abortedIn returns how many of some offsets lie in spans.
func (x Txns) abortedIn(first, end int64) (n int64) {
	i := sort.Search(len(x.aborted), func(i int) bool { return x.aborted[i].End > first })
	for ; first < end && i < len(x.aborted) && x.aborted[i].First < end; i++ {
		n += min(x.aborted[i].End, end) - max(x.aborted[i].First, first)
	}
	return n
}

// IsAborted reports whether the batch b, which has the header h, is aborted. It fails if that is not decided.
func (x Txns) IsAborted(r *catalog.Range, h *batch.Header, b []byte) (bool, error) {
	producer, ok := batch.TransactionOf(b)
	if !ok || r.Replaced(h.Base) {
		return false, nil
	}
	at := int64(r.KafkaOffset(h.UserBefore))
	if x.view == nil || at >= x.view.Stable {
		return false, fmt.Errorf("%w: the Kafka transaction at offset %d is not decided", catalog.ErrConflict, at)
	}
	return x.view.Aborted(producer, at), nil
}

// Purge is the next step in removing a partition's aborted records. The zero value means that none is due.
type Purge struct {
	// Run, if not nil, has the segments of Range to replace.
	Range *catalog.Range
	Run   Run
	// Seal is set if the open segment must be sealed first.
	Seal bool
}

// NextPurge returns what the partition needs now so that its aborted records give their disk and memory back (X10).
func (p *Partition) NextPurge() Purge {
	x := p.Txns
	if len(x.aborted) == 0 {
		return Purge{}
	}
	crowded := p.hasManySpans()
	isDue := func(first, end int64, bytes uint64, age time.Duration) bool {
		n := x.abortedIn(first, end)
		return n > 0 && (crowded || age >= purgeAge || age >= wastedPurgeAge && bytes >= smallBytes && 2*n >= end-first)
	}
	for _, r := range p.Topic.Chain(p.Active) {
		for i := r.SegmentsBefore(r.Floor.Offset); i < len(r.Segments); i++ {
			g := &r.Segments[i]
			if !x.IsDecided(r, g) {
				return Purge{}
			}
			if first, end := kafkaOffsets(r, g); x.HasAborts(r, g) && isDue(first, end, g.Bytes, p.Now.Sub(p.Written(g))) {
				return Purge{Range: r, Run: r.Segments[i : i+1]}
			}
		}
	}
	first := int64(p.Active.KafkaOffset(p.Active.Open.UserBefore))
	return Purge{Seal: p.OpenBytes > 0 && isDue(first, x.view.Stable, p.OpenBytes, p.Now.Sub(p.OpenSince))}
}

// hasManySpans ignores the spans that are about to be forgotten.
func (p *Partition) hasManySpans() bool {
	stored := 0
	if spans := p.Txns.view.Spans; spans.Len() > manySpans {
		for _, s := range spans.All() {
			if p.Topic.HasOriginals(p.Active, uint64(s.First), uint64(s.End)) {
				stored++
			}
		}
	}
	return stored > manySpans
}
