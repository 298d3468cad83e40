package outbox

import (
	"fmt"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/backoff"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

const (
	// deliveryBytes is the size at which the relay stops adding effects to a delivery. The last effect may exceed it.
	deliveryBytes = 1 << 20
	// maxDeliveryItems is the largest number of effects that fit into deliveryBytes.
	maxDeliveryItems = deliveryBytes / effectOverhead
	// DeliveryTimeout is how long the relay waits for the result of a delivery before it sends another.
	DeliveryTimeout = 15 * time.Second
	// A failed delivery is retried after a delay that doubles from minRetryDelay to maxRetryDelay.
	minRetryDelay = 20 * time.Millisecond
	maxRetryDelay = time.Second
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
// Each topic has a queue of effects in ID order and at most one delivery in flight. The relay knows nothing about
// ranges: the write path splits a delivery, and a failed one is repeated as a whole.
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
}

// target is the state of the deliveries to one topic.
type target struct {
	topic Target
	queue []queued
	// undecided holds, in ID order, the conditional effects whose outcomes are not stored yet.
	undecided []ID
	// inFlight, if not nil, is the delivery that awaits its result, and covers a prefix of queue. nextAttempt is when
	// the next delivery is sent, even if that result has not arrived by then.
	inFlight    *Delivery
	nextAttempt time.Duration
	// attempts counts the deliveries since the last success. The first of them was sent at firstAttempt, and err
	// is the latest failure.
	attempts     int
	firstAttempt time.Duration
	err          error
}

type queued struct {
	Item
	late  bool // see step
	entry *tracked
}

// ready reports whether the effect may be delivered. An append waits for its entry's puts, deletes and adds, so
// that a reader of the appended record finds them (T8).
func (q *queued) ready() bool { return !q.late || q.entry.unappliedKeys == 0 }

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
	// Wake, if not zero, is the time at which Next must be called again.
	Wake time.Duration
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
		t.undecided = slices.DeleteFunc(t.undecided, func(id ID) bool { return id.Version == e.Version })
	}
	e.Version, e.decidedBy = s.Version, nil
	if i := s.Entry.condition(); i >= 0 {
		e.decidedBy = r.enqueue(e, i, step{Effect: &s.Entry.Effects[i]})
		e.decidedBy.undecided = append(e.decidedBy.undecided, ID{s.Version, uint32(i)})
		return
	}
	for i, next := range steps(s.Entry.Effects) {
		r.enqueue(e, i, next)
	}
	if e.unapplied == 0 {
		r.work.Finished = append(r.work.Finished, e.Stored)
	}
}

// enqueue adds one of the entry's effects to the queue of its topic. The index becomes part of its ID.
func (r *Relay) enqueue(e *tracked, index int, s step) *target {
	effect := s.Effect
	t := r.byTopic[effect.Topic.ID]
	if t == nil {
		t = &target{topic: effect.Topic}
		r.byTopic[effect.Topic.ID], r.targets = t, append(r.targets, t)
	}
	t.queue = append(t.queue, queued{Item{ID{e.Version, uint32(index)}, effect}, s.late, e})
	if e.unapplied++; !s.late {
		e.unappliedKeys++
	}
	return t
}

// Next returns the work that is due. Call it after Add and Delivered, and at Work.Wake.
func (r *Relay) Next(now time.Duration) Work {
	w := r.work
	r.work = Work{}
	r.targets = slices.DeleteFunc(r.targets, func(t *target) bool {
		idle := len(t.queue)+len(t.undecided) == 0
		if idle {
			delete(r.byTopic, t.topic.ID)
		}
		return idle
	})
	for _, t := range r.targets {
		if len(t.queue) == 0 || !t.queue[0].ready() {
			continue
		}
		if t.attempts == 0 || now >= t.nextAttempt {
			w.Deliveries = append(w.Deliveries, r.send(t, now))
		}
		if w.Wake == 0 || t.nextAttempt < w.Wake {
			w.Wake = t.nextAttempt
		}
	}
	return w
}

// send returns a delivery of the longest prefix of a topic's queue that is ready and fits into deliveryBytes. It never
// skips an effect that is not ready, because the range would later discard that effect as a duplicate (T6).
func (r *Relay) send(t *target, now time.Duration) *Delivery {
	n := 0
	for size := 0; n < len(t.queue) && size < deliveryBytes && t.queue[n].ready(); n++ {
		size += t.queue[n].Size() + effectOverhead
	}
	d := &Delivery{Store: r.store, Topic: t.topic, KeyRange: keyspace.Full(), Items: make([]Item, n), Decided: t.queue[n-1].ID}
	for i := range d.Items {
		d.Items[i] = t.queue[i].Item
	}
	if len(t.undecided) > 0 {
		d.Decided = t.undecided[0]
	}
	if t.attempts == 0 {
		t.firstAttempt = now
	}
	t.inFlight, t.nextAttempt, t.attempts = d, now+DeliveryTimeout, t.attempts+1
	return d
}

// Delivered reports the result of a delivery. The error topic_not_found must mean that the topic was deleted: its
// effects are then dropped, and its conditions count as failed. After any other error the relay retries, for as long
// as it takes (T10).
func (r *Relay) Delivered(d *Delivery, receipt Receipt, err error, now time.Duration) {
	t := r.byTopic[d.Topic.ID]
	switch {
	case t == nil || t.inFlight != d:
		return // the delivery has timed out and was replaced
	case status.CodeOf(err) == status.TopicNotFound:
		r.dropped += uint64(len(d.Items))
		receipt = Receipt{}
	case err != nil:
		t.inFlight, t.err = nil, err
		t.nextAttempt = now + backoff.Policy{Min: minRetryDelay, Max: maxRetryDelay}.Delay(t.attempts)
		return
	}
	t.inFlight, t.attempts, t.err = nil, 0, nil
	applied := t.queue[:len(d.Items)]
	for _, q := range applied {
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
	}
	clear(applied)
	t.queue = t.queue[len(applied):]
}

// verdict returns the entry that replaces e once the condition of the given effect has been evaluated.
func (e *tracked) verdict(condition ID, held bool) Stored {
	next := &Entry{Reader: e.Entry.Reader, Input: e.Entry.Input, Rejected: !held}
	if held {
		next.Effects = slices.Concat(e.Entry.Effects[:condition.Index], e.Entry.Effects[condition.Index+1:])
	}
	return Stored{Key: e.Key, Version: e.Version, Entry: next}
}
