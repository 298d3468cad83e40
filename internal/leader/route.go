package leader

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/batch"
	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/keyspace"
	"github.com/quirelog/quire/internal/producers"
	"github.com/quirelog/quire/status"
)

// Routes say which of a topic's ranges takes an append. They tile the keyspace.
type Routes struct {
	topic *catalog.Topic
	// ranges take appends, in the order of their key ranges.
	ranges []*catalog.Range
	// cuts are where they begin, but for the first; a lone 0 if there is one.
	cuts []ident.Position
}

// RoutesOf are those of a topic.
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
	if s.cuts == nil {
		s.cuts = []ident.Position{0}
	}
	return s
}

// Cuts are where the ranges of a topic that take appends begin, but for the first; a lone 0 if
// there is one.
func Cuts(t *catalog.Topic) []ident.Position {
	s := RoutesOf(t)
	return s.cuts
}

// Ranges are those that take appends, in the order of their key ranges.
func (s *Routes) Ranges() []*catalog.Range { return s.ranges }

// Find is the number of the range that takes the appends of a position.
func (s *Routes) Find(p ident.Position) int {
	i, ok := slices.BinarySearchFunc(s.ranges, p, func(r *catalog.Range, p ident.Position) int { return cmp.Compare(r.KeyRange.First, p) })
	if !ok {
		i--
	}
	return i
}

// Part is what one range takes of an append.
type Part struct {
	// To is the number of the range.
	To int
	Append
}

// Route finds the range for an append; a batch without keys goes to the one whose turn it is.
// A batch whose keys are in several ranges is cut into one for each, in the order of its records.
func (s *Routes) Route(a *Append, turn uint64) ([]Part, error) {
	if len(s.ranges) == 1 {
		return []Part{{0, *a}}, nil
	}
	if !a.Located {
		// The topic was split since the batch was checked.
		a.Records, a.messages = 0, a.messages[:0]
		limits := batch.Limits{MaxValue: int(s.topic.Settings.MaxValueBytes), Span: &a.Span, Each: a.note}
		if _, err := batch.Validate(a.Batch, limits); err != nil {
			return nil, InvalidBatch(err)
		}
		producers.MarkRepeated(a.messages)
		a.Located = true
	}
	if !a.Span.Valid() {
		return []Part{{int(turn % uint64(len(s.ranges))), *a}}, nil
	}
	if i := s.Find(a.Span.First); s.ranges[i].KeyRange.Contains(a.Span.Last) {
		return []Part{{i, *a}}, nil
	}
	if a.numbered != nil {
		return nil, moved(s.topic)
	}
	return s.cut(a)
}

// Hint says where a client that cuts into so many key ranges is to cut, if that is
// not as it does.
func (s *Routes) Hint(keyRanges int, span keyspace.KeyRange) []ident.Position {
	switch {
	case keyRanges == 0:
		return nil
	case keyRanges != len(s.ranges):
		return s.cuts
	case len(s.ranges) > 1 && span.Valid() && !s.ranges[s.Find(span.First)].KeyRange.Contains(span.Last):
		return s.cuts
	}
	return nil
}

// KeyedBatchBytes is the largest batch that a topic wants which is read by key: for one
// value a whole batch is read and checked.
const KeyedBatchBytes = 64 << 10

// BatchBytes says which size a topic wants batches to have, if one of n bytes is too large.
func (s *Routes) BatchBytes(n int) int {
	if n <= KeyedBatchBytes || !s.topic.ReadByKey() {
		return 0
	}
	return KeyedBatchBytes
}

// cut makes a batch for each range that has keys of a. Records without a key
// stay with the one before them.
func (s *Routes) cut(a *Append) ([]Part, error) {
	type target struct {
		to      int
		builder *batch.Builder
		a       Append
	}
	var r batch.Reader
	if err := r.Reset(a.Batch); err != nil {
		return nil, InvalidBatch(err)
	}
	options := batch.Options{Compression: r.Header().Compression}
	var targets []*target
	known := map[int]*target{}
	find := func(at ident.Position) *target {
		to := s.Find(at)
		x := known[to]
		if x == nil {
			x = &target{to: to, builder: batch.NewBuilder(options), a: *a}
			x.a.Span, x.a.Records, x.a.messages = nowhere, 0, nil
			known[to] = x
			targets = append(targets, x)
		}
		return x
	}
	to := find(a.Span.First)
	for r.Next() {
		rec := r.Record()
		if at, some := PositionOf(rec); some {
			to = find(at)
			to.a.Span = to.a.Span.With(at)
		}
		if err := to.builder.AddView(rec); err != nil {
			return nil, InvalidBatch(err)
		}
		to.a.note(rec)
	}
	if err := r.Err(); err != nil {
		return nil, InvalidBatch(err)
	}
	all := &joined{left: len(targets), done: a.Done}
	parts := make([]Part, 0, len(targets))
	for _, x := range targets {
		if x.a.Records == 0 {
			all.left-- // only records without a key were to follow it
			continue
		}
		x.a.Batch, x.a.Done = x.builder.Finish(), all.one
		producers.MarkRepeated(x.a.messages)
		parts = append(parts, Part{x.to, x.a})
	}
	return parts, nil
}

// joined answers for a batch that was cut, when all its parts are answered: as
// the first that failed, else with the latest time. Parts are all or none each.
type joined struct {
	mu    sync.Mutex
	left  int
	made  bool // a part is in the log
	fresh bool // a part was not there before
	last  ident.Timestamp
	short time.Duration
	first error
	done  func(Result, error)
}

func (j *joined) one(res Result, err error) {
	j.mu.Lock()
	j.left--
	j.made, j.fresh = j.made || err == nil, j.fresh || !res.Repeated
	j.last, j.short = max(j.last, res.AppendTime), Shorter(j.short, res.ShortWindow)
	if err != nil && j.first == nil {
		j.first = err
	}
	over := j.left == 0
	j.mu.Unlock()
	if !over {
		return
	}
	if j.first != nil && j.made {
		j.first = NotNone("a part of the batch is in the log, and another one was refused", j.first)
	}
	if j.first != nil {
		j.done(Result{}, j.first)
		return
	}
	j.done(Result{AppendTime: j.last, Repeated: !j.fresh, ShortWindow: j.short}, nil)
}

// truly is what an append is told that ended with err. After a try without an answer "no
// effect" is not known any more, whatever refused the last one.
func (a *Append) truly(err error) error {
	switch {
	case err == nil || !a.Doubtful:
		return err
	case AsRefusal(err) != nil, status.CodeOf(err) == status.ConditionFailed && a.ifVersion():
		// Its producer asks again with the same numbers. A version that is over never holds
		// again, also not for an earlier try that arrives late.
		return err
	}
	return NotNone("an earlier try had no answer, and then", err)
}

func (a *Append) ifVersion() bool {
	return a.Write != nil && a.Write.IfVersion != "" || a.condition != nil && a.condition.said.IfVersion != ""
}

// NotNone returns err if its outcome is unknown already, and otherwise wraps it in unknown_outcome.
func NotNone(what string, err error) error {
	if status.Lookup(status.CodeOf(err)).Outcome != status.No {
		return err
	}
	return &status.Error{Code: status.Unknown, Message: what + ": " + err.Error(), Err: err}
}
