package leader

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/producers"
	"github.com/quirelog/quire/status"
)

// Routes maps key positions to the active ranges of a topic, which cover the keyspace without overlap.
type Routes struct {
	topic *catalog.Topic
	// ranges holds the active ranges, sorted by key range.
	ranges []*catalog.Range
	// cuts holds the boundaries between the active ranges: the first key position of every range except the
	// first. If there is only one range, it holds a single 0.
	cuts []ident.Position
	// partitions holds the active ranges among which Kafka's partitioners choose, by partition number. added is
	// catalog.Topic.AddedPartitions.
	partitions []*catalog.Range
	added      uint32
}

// RoutesOf returns the routing table of a topic.
func RoutesOf(t *catalog.Topic) Routes {
	s := Routes{topic: t}
	for _, cr := range t.Ranges {
		if !cr.Sealed() {
			s.ranges = append(s.ranges, cr)
		}
	}
	slices.SortFunc(s.ranges, func(a, b *catalog.Range) int { return cmp.Compare(a.KeyRange.First, b.KeyRange.First) })
	for _, cr := range s.ranges[1:] {
		s.cuts = append(s.cuts, cr.KeyRange.First)
	}
	s.partitions, s.added = catalog.InPartitionOrder(s.ranges), t.AddedPartitions()
	if s.cuts == nil {
		s.cuts = []ident.Position{0}
	}
	return s
}

// Cuts returns the first position of every active range except the first, or a single 0 if there is only one
// range.
func Cuts(t *catalog.Topic) []ident.Position {
	s := RoutesOf(t)
	return s.cuts
}

// Ranges returns the active ranges, sorted by key range.
func (s *Routes) Ranges() []*catalog.Range { return s.ranges }

// Find returns the index in Ranges of the range that contains p.
func (s *Routes) Find(p ident.Position) int {
	i, ok := slices.BinarySearchFunc(s.ranges, p, func(r *catalog.Range, p ident.Position) int { return cmp.Compare(r.KeyRange.First, p) })
	if !ok {
		i--
	}
	return i
}

// Part is the portion of an append that goes to one range.
type Part struct {
	// To is the range's index in Routes.Ranges.
	To int
	Append
}

// Route assigns an append to the ranges that own its keys. A batch without keys is assigned round-robin, using
// the given counter. A batch that spans several ranges is split, preserving record order. If such a batch is
// from an idempotent producer, it is rejected instead, and the producer must split it; but see Partition.
//
// An append that was assigned to a range before goes only to the descendants of that range.
func (s *Routes) Route(a *Append, turn uint64) ([]Part, error) {
	if a.assigned {
		return s.reroute(a)
	}
	return s.route(a, turn)
}

func (s *Routes) route(a *Append, turn uint64) ([]Part, error) {
	if len(s.ranges) == 1 {
		return []Part{{0, *a}}, nil
	}
	if a.Kind == AppendDelivery {
		return s.splitDelivery(a), nil
	}
	if !a.Located {
		// The topic had one range when the batch was validated, so its keys were not hashed. It has been split
		// since. Validate the batch again to find the key range that it covers.
		a.Records, a.messages = 0, a.messages[:0]
		limits := batch.Limits{Kind: kindOf(a.Batch), MaxValue: int(s.topic.Settings.MaxValueBytes), LargeHeaders: true, Span: &a.Span, Each: a.noteRecord}
		if _, err := batch.Validate(a.Batch, limits); err != nil {
			return nil, InvalidBatch(err)
		}
		producers.MarkDuplicates(a.messages)
		a.Located = true
	}
	if !a.Span.Valid() {
		return []Part{{int(turn % uint64(len(s.ranges))), *a}}, nil
	}
	if s.HasKafkaPartitioner() && a.Kind == AppendBatch && a.sequenced == nil {
		return s.splitBatch(a)
	}
	if i := s.Find(a.Span.First); s.ranges[i].KeyRange.Contains(a.Span.Last) {
		return []Part{{i, *a}}, nil
	}
	if a.sequenced != nil {
		return nil, moved(s.topic)
	}
	return s.splitBatch(a)
}

// Hint returns the topic's range boundaries if the client's are outdated, and nil otherwise. They are outdated
// if the client assumes the wrong number of ranges, or if this batch spans several. A client that passes 0
// ranges gets no hint.
func (s *Routes) Hint(keyRanges int, span keyspace.KeyRange) []ident.Position {
	switch {
	case keyRanges == 0, keyRanges == 1 && s.HasKafkaPartitioner():
		return nil
	case s.HasKafkaPartitioner():
		return []ident.Position{0}
	case keyRanges != len(s.ranges):
		return s.cuts
	case len(s.ranges) > 1 && span.Valid() && !s.ranges[s.Find(span.First)].KeyRange.Contains(span.Last):
		return s.cuts
	}
	return nil
}

// KeyedBatchBytes is the preferred maximum batch size of a topic that is read by key. Reading one value reads
// and verifies its whole batch.
const KeyedBatchBytes = 64 << 10

// BatchBytes returns the topic's preferred maximum batch size if n exceeds it, and otherwise 0.
func (s *Routes) BatchBytes(n int) int {
	if n <= KeyedBatchBytes || !s.topic.ReadByKey() {
		return 0
	}
	return KeyedBatchBytes
}

// splitBatch splits an append into one batch for each range that owns some of its keys. A record that can go to
// any range stays with the preceding record.
func (s *Routes) splitBatch(a *Append) ([]Part, error) {
	type target struct {
		to      int
		builder *batch.Builder
		a       Append
		// indexes holds the records' indexes in the whole batch, if their IDs are wanted.
		indexes []int
	}
	var r batch.Reader
	if err := r.Reset(a.Batch); err != nil {
		return nil, InvalidBatch(err)
	}
	options := batch.Options{Kind: r.Header().Kind, Compression: r.Header().Compression}
	var targets []*target
	known := map[int]*target{}
	find := func(at ident.Position) *target {
		to := s.Find(at)
		x := known[to]
		if x == nil {
			x = &target{to: to, builder: batch.NewBuilder(options), a: *a}
			x.a.Span, x.a.Records, x.a.messages = emptySpan, 0, nil
			known[to] = x
			targets = append(targets, x)
		}
		return x
	}
	to := find(a.Span.First)
	for i := 0; r.Next(); i++ {
		rec := r.Record()
		if at, some := PositionOf(rec); some {
			if rec.Key != nil && s.HasKafkaPartitioner() {
				at = s.PositionOf(rec.Key)
			}
			to = find(at)
			to.a.Span = to.a.Span.With(at)
		}
		if err := to.builder.AddView(rec); err != nil {
			return nil, InvalidBatch(err)
		}
		if to.a.noteRecord(rec); a.reportsRecords() {
			to.indexes = append(to.indexes, i)
		}
	}
	if err := r.Err(); err != nil {
		return nil, InvalidBatch(err)
	}
	all := newSplitCompletion(a, len(targets))
	parts := make([]Part, 0, len(targets))
	for _, x := range targets {
		if x.a.Records == 0 {
			all.left-- // this range received no records, so expect no completion from it
			continue
		}
		indexes := x.indexes
		x.a.Batch, x.a.Done = x.builder.Finish(), func(res Result, err error) { all.partDone(indexes, res, err) }
		producers.MarkDuplicates(x.a.messages)
		parts = append(parts, Part{x.to, x.a})
	}
	return parts, nil
}

// reportsRecords reports whether the result may refer to single records, so that the parts of a split must know their indexes.
func (a *Append) reportsRecords() bool { return a.WantIDs || len(a.messages) > 0 }

// splitCompletion completes a split batch once all of its parts have completed, with the first error or else
// the latest append time. Each part is atomic, but the batch as a whole is not.
type splitCompletion struct {
	mu      sync.Mutex
	left    int
	made    bool // at least one part is in the log, or may be
	fresh   bool // at least one part was not a duplicate
	last    ident.Timestamp
	short   time.Duration
	ids     []string
	dropped []uint32
	first   error
	done    func(Result, error)
}

func newSplitCompletion(a *Append, parts int) *splitCompletion {
	j := &splitCompletion{left: parts, done: a.Done}
	if a.WantIDs {
		j.ids = make([]string, a.Records)
	}
	return j
}

func (j *splitCompletion) partDone(indexes []int, res Result, err error) {
	j.mu.Lock()
	for i := range min(len(indexes), len(res.IDs)) {
		j.ids[indexes[i]] = res.IDs[i]
	}
	for _, i := range res.Dropped {
		if int(i) < len(indexes) {
			j.dropped = append(j.dropped, uint32(indexes[i]))
		}
	}
	j.left--
	j.made = j.made || err == nil || status.Lookup(status.CodeOf(err)).Outcome != status.NotApplied
	j.fresh = j.fresh || !res.Duplicate
	j.last, j.short = max(j.last, res.AppendTime), MinShortWindow(j.short, res.ShortWindow)
	if err != nil && j.first == nil {
		j.first = err
	}
	over := j.left == 0
	j.mu.Unlock()
	if !over {
		return
	}
	if j.first != nil && j.made {
		j.first = UnknownOutcome("part of the batch was appended and another part was rejected", j.first)
	}
	if j.first != nil {
		j.done(Result{}, j.first)
		return
	}
	slices.Sort(j.dropped)
	j.done(Result{AppendTime: j.last, Duplicate: !j.fresh, ShortWindow: j.short, IDs: j.ids, Dropped: j.dropped}, nil)
}

// markAmbiguous returns the error to report for an append that failed with err. If an earlier attempt got no
// response, that attempt may be in the log, so an error that implies "no effect" becomes unknown_outcome.
func (a *Append) markAmbiguous(err error) error {
	switch {
	case err == nil || !a.Ambiguous:
		return err
	case AsRejection(err) != nil, status.CodeOf(err) == status.ConditionFailed && a.ifVersion():
		// These errors remain accurate even if an earlier attempt of the append is still in flight. After a
		// Rejection, the producer retries with the same sequence numbers and is deduplicated. After a version
		// mismatch, the earlier attempt fails too, because versions only increase.
		return err
	}
	return UnknownOutcome("an earlier attempt got no response, and the retry failed", err)
}

func (a *Append) ifVersion() bool {
	return a.Single && a.Ops[0].IfVersion != "" || a.condition != nil && a.condition.requested.IfVersion != ""
}

// UnknownOutcome wraps an error that implies "no effect" in unknown_outcome, and returns any other error
// unchanged.
func UnknownOutcome(what string, err error) error {
	if status.Lookup(status.CodeOf(err)).Outcome != status.NotApplied {
		return err
	}
	return &status.Error{Code: status.Unknown, Message: what + ": " + err.Error(), Err: err}
}
