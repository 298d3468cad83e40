package outbox

import (
	"fmt"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// Stored is an entry with its key and version in the state store.
type Stored struct {
	Key     string
	Version keyindex.Version
	Entry   *Entry
}

// Relay decides which effects of a state store's entries to deliver next, and when an entry is finished. It is not
// safe for concurrent use. Its methods take the current time from any monotonic clock.
//
// The relay must see every entry of its store, in version order, because a range skips all IDs below the last one
// that it has applied (T5). Its driver guarantees that by being the store's only writer of entries: it fences
// earlier writers, scans the store, and passes the scanned entries and then its own committed writes to Add. After
// a write with an unknown outcome it must discard the Relay and start again.
//
// Normally each topic has one queue of effects, called a lane, whose deliveries each start at its head. The write path splits
// a delivery among the ranges, and a failed one is repeated as a whole. While a lane keeps failing, the relay divides
// topics into several lanes, so that only the effects that depend on the failure wait; see plan.go.
type Relay struct {
	// MaxBytes limits the total size of the unfinished entries. The default is MaxStoreBytes.
	MaxBytes int

	store   ident.TopicID
	newest  keyindex.Version
	entries map[string]*tracked
	// bytes is the total size of the entries, and readerBytes the total for each reader.
	bytes       int
	readerBytes map[string]int
	// targets lists, in a deterministic order, the topics that have unapplied effects or conditions whose outcomes are
	// not stored yet. byTopic indexes the same targets by topic ID.
	targets []*target
	byTopic map[ident.TopicID]*target
	work    Work
	dropped uint64
	// planOutdated is set if the lanes must be planned again, which happens no earlier than nextPlan.
	planOutdated bool
	nextPlan     time.Duration
}

// tracked is the relay's state for one outbox entry, from Admit or Add until Remove. Its Version is zero until the
// entry is committed in the state store.
type tracked struct {
	Stored
	size  int
	since time.Duration
	// unapplied counts the entry's queued effects, and unappliedKeys those of them that are not late.
	unapplied, unappliedKeys int
	// decidedBy is the topic that evaluates the entry's condition. It is nil if the entry has no condition, or once the
	// outcome is stored.
	decidedBy *target
	// waitsFor is a stalled lane on which the entry depended at the last plan, or nil.
	waitsFor *lane
}

// Work lists what the driver of a Relay must do.
type Work struct {
	// Deliveries must be sent to their topics, and their results passed to Delivered.
	Deliveries []*Delivery
	// Verdicts holds replacements for entries whose condition has been evaluated. Each has the Version of the entry
	// that it replaces. The driver writes the replacement to the state store and then passes it to Add with its new
	// version. Nothing may act on the outcome before that write, because a fenced relay can receive an outdated outcome
	// (T9).
	Verdicts []Stored
	// Finished lists the entries that are rejected or whose effects are all applied. The driver acknowledges
	// their inputs, deletes them from the store and calls Remove.
	Finished []Stored
	// Locate lists topics whose deliveries keep failing. The driver passes their range boundaries to SetRanges.
	Locate []Target
	// Wake, if not zero, is the time at which Next must be called again.
	Wake time.Duration
}

func (w *Work) wakeAt(at time.Duration) {
	if w.Wake == 0 || at < w.Wake {
		w.Wake = at
	}
}

// NewRelay returns a Relay without entries for the state store with the given topic ID.
func NewRelay(store ident.TopicID) *Relay {
	return &Relay{
		MaxBytes: MaxStoreBytes, store: store,
		entries: map[string]*tracked{}, readerBytes: map[string]int{}, byTopic: map[ident.TopicID]*target{},
	}
}

// Add queues the effects of a committed entry, which need not have been admitted. It panics unless the version is
// higher than all earlier ones. The entry must not be modified afterwards.
func (r *Relay) Add(s Stored, now time.Duration) {
	if s.Version.Compare(r.newest) <= 0 {
		panic(fmt.Sprintf("outbox: entry with version %v added after %v", s.Version, r.newest))
	}
	r.newest = s.Version
	e := r.track(s.Key, s.Entry, now)
	if t := e.decidedBy; t != nil {
		t.forgetCondition(e)
	}
	e.Version, e.decidedBy, e.waitsFor = s.Version, nil, nil
	if i := s.Entry.condition(); i >= 0 {
		t := r.enqueue(e, i, step{Effect: &s.Entry.Effects[i]})
		t.undecided = append(t.undecided, undecided{ID{s.Version, uint32(i)}, e, t.conditions})
		t.conditions++
		e.decidedBy = t
		return
	}
	for i, next := range steps(s.Entry.Effects) {
		r.enqueue(e, i, next)
	}
	if e.unapplied == 0 {
		r.work.Finished = append(r.work.Finished, e.Stored)
	}
}

// enqueue adds one of the entry's effects to its lane. The index becomes part of its ID.
func (r *Relay) enqueue(e *tracked, index int, s step) *target {
	effect := s.Effect
	t := r.byTopic[effect.Topic.ID]
	if t == nil {
		t = newTarget(effect.Topic)
		r.byTopic[effect.Topic.ID], r.targets = t, append(r.targets, t)
	}
	it := Item{ID{e.Version, uint32(index)}, effect}
	l := t.laneOf(r.store, &it)
	l.queue = append(l.queue, queued{it, s.late, e})
	t.unapplied++
	r.planOutdated = r.planOutdated || l.waitsFor != nil
	if e.unapplied++; !s.late {
		e.unappliedKeys++
	}
	return t
}

// Next returns the work that is due. Call it after Add, Delivered and SetRanges, and at Work.Wake.
func (r *Relay) Next(now time.Duration) Work {
	w := r.work
	r.work = Work{}
	r.targets = slices.DeleteFunc(r.targets, func(t *target) bool {
		idle := t.unapplied+len(t.undecided) == 0
		if idle {
			delete(r.byTopic, t.topic.ID)
		}
		return idle
	})
	for _, t := range r.targets {
		if t.detectStalls(now) {
			r.planOutdated, w.Locate = true, append(w.Locate, t.topic)
		}
	}
	switch {
	case !r.planOutdated:
	case now < r.nextPlan:
		w.wakeAt(r.nextPlan)
	default:
		r.plan()
		r.planOutdated, r.nextPlan = false, now+planInterval
	}
	for _, t := range r.targets {
		// A stalled range may have been split since it was located.
		if t.sendDue(r.store, now, &w) && !slices.Contains(w.Locate, t.topic) {
			w.Locate = append(w.Locate, t.topic)
		}
	}
	return w
}

// Delivered reports the result of a delivery. The error topic_not_found must mean that the topic was deleted: its
// effects are then dropped, and its conditions count as failed. After any other error the relay retries, for as long
// as it takes (T10).
func (r *Relay) Delivered(d *Delivery, receipt Receipt, err error, now time.Duration) {
	t := r.byTopic[d.Topic.ID]
	if t == nil {
		return
	}
	l := laneAt(t.lanes, d.KeyRange.First)
	i := l.flightOf(d)
	switch {
	case i < 0:
		return // the delivery has timed out or been overtaken, or its lane was divided differently
	case status.CodeOf(err) == status.TopicNotFound:
		r.dropped += uint64(l.inFlight[i].covers)
		receipt = Receipt{}
	case err != nil:
		l.fail(err, now)
		return
	}
	r.planOutdated = r.planOutdated || l.stalled
	l.succeed(i, func(q *queued) {
		e := q.entry
		if e.unapplied--; !q.late {
			e.unappliedKeys--
		}
		switch {
		case q.Conditional():
			r.work.Verdicts = append(r.work.Verdicts, e.verdict(q.ID, slices.Contains(receipt.Held, q.ID)))
		case e.unapplied == 0:
			r.work.Finished = append(r.work.Finished, e.Stored)
		}
	})
}

// verdict returns the entry that replaces e once the condition of the given effect has been evaluated.
func (e *tracked) verdict(condition ID, held bool) Stored {
	next := &Entry{Reader: e.Entry.Reader, Input: e.Entry.Input, Rejected: !held}
	if held {
		next.Effects = slices.Concat(e.Entry.Effects[:condition.Index], e.Entry.Effects[condition.Index+1:])
	}
	return Stored{Key: e.Key, Version: e.Version, Entry: next}
}
