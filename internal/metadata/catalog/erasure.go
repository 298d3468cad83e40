package catalog

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"sort"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/status"
)

const (
	// MaxErasureKeys limits the keys of one erasure, so that they fit in a command.
	MaxErasureKeys = 3_000
	// MaxErasures and MaxErasingKeys limit the unfinished erasures of a topic, and their keys.
	MaxErasures    = 10_000
	MaxErasingKeys = 100_000
)

// KeyDigest stands for a key of one topic. Nobody can find a key that has the digest of somebody else's.
type KeyDigest [16]byte

// DigestKey returns the digest of a key.
func DigestKey(topic ident.TopicID, key []byte) KeyDigest {
	var buffer [256]byte
	sum := sha256.Sum256(append(append(buffer[:0], topic[:]...), key...))
	return KeyDigest(sum[:])
}

// Erasure is a request to remove the records of some keys that were in sealed segments when it was made. It is swept once the log has none of
// them, cleared once no other live data has a copy, and finished once their bytes are gone. The catalog then forgets it. It is immutable.
type Erasure struct {
	// Number counts the topic's erasures from 1.
	Number    uint64
	Token     ident.Incarnation
	Requested ident.Timestamp
	Keys      []KeyDigest
	// Cleared is the time at which it was cleared, or 0.
	Cleared ident.Timestamp
}

// Sweep is a range's part in the unfinished erasures. It is immutable.
type Sweep struct {
	// Ends has an entry for each erasure that covers more offsets than its predecessor.
	Ends []ErasureEnd
	// Done is the number of the last erasure for which the whole range is swept. For the later ones up to Through, it is swept below At.
	Done, Through uint64
	At            ident.Offset
}

// ErasureEnd is the offset below which the erasures from Number on apply.
type ErasureEnd struct {
	Number uint64
	End    ident.Offset
}

// LastErasure returns the number of the topic's latest erasure, or 0.
func (t *Topic) LastErasure() uint64 { return t.Erased + uint64(len(t.Erasures)) }

// Swept returns the number of the last erasure whose records have left all ranges.
func (t *Topic) Swept() uint64 {
	swept := t.LastErasure()
	for _, r := range t.Ranges {
		if r.Sweep != nil {
			swept = min(swept, r.Sweep.Done)
		}
	}
	return swept
}

func (t *Topic) erasingKeys() (n int) {
	for i := range t.Erasures {
		n += len(t.Erasures[i].Keys)
	}
	return n
}

// ErasureEnd returns the offset below which an unfinished erasure applies to the range.
func (r *Range) ErasureEnd(number uint64) ident.Offset {
	if r.Sweep != nil {
		if i := r.Sweep.endIndex(number); i >= 0 {
			return r.Sweep.Ends[i].End
		}
	}
	return 0
}

// endIndex returns the index of the entry that applies to an erasure, or -1.
func (w *Sweep) endIndex(number uint64) int {
	return sort.Search(len(w.Ends), func(i int) bool { return w.Ends[i].Number > number }) - 1
}

// ErasedRecords recognizes the records that some unfinished erasures cover. It is immutable.
type ErasedRecords struct {
	topic *Topic
	// latest holds the number of each key's last erasure.
	latest map[KeyDigest]uint64
}

// ErasedRecords returns the records of the unfinished erasures up to the given number.
func (t *Topic) ErasedRecords(through uint64) *ErasedRecords {
	x := &ErasedRecords{t, map[KeyDigest]uint64{}}
	for i := 0; i < len(t.Erasures) && t.Erasures[i].Number <= through; i++ {
		for _, key := range t.Erasures[i].Keys {
			x.latest[key] = t.Erasures[i].Number
		}
	}
	return x
}

// Has reports whether the record at an offset of a range is among them. key is nil if the record has none.
func (x *ErasedRecords) Has(in ident.RangeID, at ident.Offset, key []byte) bool {
	number, ok := x.latest[DigestKey(x.topic.ID, key)]
	if !ok || key == nil {
		return false
	}
	if r, ok := x.topic.Range(in); ok {
		return at < r.ErasureEnd(number)
	}
	return in < x.topic.Ranges[len(x.topic.Ranges)-1].ID // the range was pruned, unless it is newer than the entry
}

// EraseKeys adds an erasure to a log. The proposer seals the open segments first. Token is the idempotency token.
type EraseKeys struct {
	Topic ident.TopicID
	// Last is the topic's LastErasure as the proposer read it. The command is rejected if a later one is finished, because it might be a
	// duplicate of that one, and would then erase newer records.
	Last      uint64
	Token     ident.Incarnation
	Requested ident.Timestamp
	Keys      []KeyDigest
}

// NoteSwept records that a range has no record below At that the erasures up to Through cover. The command is idempotent.
type NoteSwept struct {
	Topic   ident.TopicID
	Range   ident.RangeID
	Through uint64
	At      ident.Offset
}

// ClearErasures marks the swept erasures up to Through as cleared. The command is idempotent.
type ClearErasures struct {
	Topic   ident.TopicID
	Through uint64
	Now     ident.Timestamp
}

// FinishErasures forgets the cleared erasures up to Through. The command is idempotent.
type FinishErasures struct {
	Topic   ident.TopicID
	Through uint64
}

func (c EraseKeys) apply(s *State) (Result, error) {
	t, err := s.find(c.Topic)
	switch {
	case err != nil:
		return Result{}, err
	case t.Type != Log || c.Token.IsZero() || len(c.Keys) == 0 || len(c.Keys) > MaxErasureKeys:
		return Result{}, fmt.Errorf("%w: an erasure needs a log, a token and 1 to %d keys", ErrMalformed, MaxErasureKeys)
	case slices.ContainsFunc(t.Erasures, func(e Erasure) bool { return e.Token == c.Token }):
		return Result{Repeated: true, Topic: t}, nil
	case t.Erased > c.Last:
		return Result{}, fmt.Errorf("%w: topic %s has finished erasure %d, but the request knew only %d", ErrConflict, t.Name, t.Erased, c.Last)
	case len(t.Erasures) >= MaxErasures || t.erasingKeys()+len(c.Keys) > MaxErasingKeys:
		return Result{}, status.New(status.LimitReached, "topic %s has %d unfinished erasures with %d keys, and the limits are %d and %d: wait until some are done",
			t.Name.Short(), len(t.Erasures), t.erasingKeys(), MaxErasures, MaxErasingKeys)
	}
	number, next := t.LastErasure()+1, t.with()
	next.Erasures = append(slices.Clip(t.Erasures), Erasure{Number: number, Token: c.Token, Requested: c.Requested, Keys: slices.Clone(c.Keys)})
	for i, r := range t.Ranges {
		if r.End() == r.ErasureEnd(number) {
			continue
		}
		sweep := Sweep{Done: number - 1}
		if r.Sweep != nil {
			sweep = *r.Sweep
		}
		sweep.Ends = append(slices.Clip(sweep.Ends), ErasureEnd{number, r.End()})
		next.Ranges[i] = r.withSweep(&sweep)
	}
	s.put(next)
	return Result{Topic: next}, nil
}

func (r *Range) withSweep(sweep *Sweep) *Range {
	next := *r
	next.Sweep = sweep
	return &next
}

func (c NoteSwept) apply(s *State) (Result, error) {
	t, r, err := s.findRange(c.Topic, c.Range)
	if err != nil {
		return Result{}, err
	}
	switch w := r.Sweep; {
	case c.Through > t.LastErasure():
		return Result{}, fmt.Errorf("%w: topic %s has no erasure %d", ErrMalformed, t.Name, c.Through)
	case w == nil || c.Through <= w.Done || c.Through < w.Through || c.Through == w.Through && c.At <= w.At:
		return Result{Repeated: true, Topic: t}, nil
	case c.At >= r.ErasureEnd(c.Through):
		r = r.withSweep(&Sweep{Ends: w.Ends, Done: c.Through})
	default:
		r = r.withSweep(&Sweep{Ends: w.Ends, Done: w.Done, Through: c.Through, At: c.At})
	}
	return Result{Topic: s.putRange(t, r)}, nil
}

func (c ClearErasures) apply(s *State) (Result, error) {
	t, err := s.find(c.Topic)
	switch {
	case err != nil:
		return Result{}, err
	case c.Through > t.Swept() || c.Now <= 0:
		return Result{}, fmt.Errorf("%w: erasure %d of topic %s is not swept, or the time is missing", ErrMalformed, c.Through, t.Name)
	case t.isCleared(c.Through):
		return Result{Repeated: true, Topic: t}, nil
	}
	next := *t
	next.Erasures = slices.Clone(t.Erasures)
	for i := range c.Through - t.Erased {
		if e := &next.Erasures[i]; e.Cleared == 0 {
			e.Cleared = c.Now
		}
	}
	s.put(&next)
	return Result{Topic: &next}, nil
}

func (t *Topic) isCleared(number uint64) bool {
	return number <= t.Erased || number <= t.LastErasure() && t.Erasures[number-t.Erased-1].Cleared != 0
}

func (c FinishErasures) apply(s *State) (Result, error) {
	t, err := s.find(c.Topic)
	switch {
	case err != nil:
		return Result{}, err
	case c.Through <= t.Erased:
		return Result{Repeated: true, Topic: t}, nil
	case !t.isCleared(c.Through):
		return Result{}, fmt.Errorf("%w: erasure %d of topic %s is not cleared", ErrMalformed, c.Through, t.Name)
	}
	next := t.with()
	next.Erased, next.Erasures = c.Through, append([]Erasure(nil), t.Erasures[c.Through-t.Erased:]...)
	for i, r := range t.Ranges {
		switch {
		case r.Sweep == nil:
		case len(next.Erasures) == 0:
			next.Ranges[i] = r.withSweep(nil)
		default:
			sweep := *r.Sweep
			sweep.Ends = sweep.Ends[max(sweep.endIndex(c.Through+1), 0):]
			next.Ranges[i] = r.withSweep(&sweep)
		}
	}
	s.put(next)
	return Result{Topic: next}, nil
}

func (t *Topic) checkErasures() error {
	if t.Erased > counterBound || len(t.Erasures) > MaxErasures || t.erasingKeys() > MaxErasingKeys {
		return fmt.Errorf("%d finished erasures, or %d unfinished ones with %d keys, exceed the limits", t.Erased, len(t.Erasures), t.erasingKeys())
	}
	for _, r := range t.Ranges {
		w := r.Sweep
		if w == nil {
			continue
		}
		valid, last := len(t.Erasures) > 0 && w.Done >= t.Erased && max(w.Done, w.Through) <= t.LastErasure(), ErasureEnd{}
		for _, e := range w.Ends {
			valid, last = valid && e.Number > last.Number && e.End > last.End, e
		}
		if !valid || last.Number > t.LastErasure() || last.End > r.End() {
			return fmt.Errorf("the sweep %+v of range %v does not match the erasures %d to %d", *w, r.ID, t.Erased+1, t.LastErasure())
		}
	}
	return nil
}
