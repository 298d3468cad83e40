package outbox

import (
	"slices"
	"sort"
	"time"

	"github.com/quirelog/quire/internal/base/backoff"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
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
	// stallAfter is how long a lane's deliveries must have failed or gone unanswered before other effects bypass it.
	stallAfter = time.Second
	// maxOverlap limits the deliveries in flight in one lane, and maxOverlapBytes the effects that a further one repeats.
	maxOverlap      = 4
	maxOverlapBytes = 32 << 10
	// maxBusyLanes limits the deliveries in flight to one topic, apart from those of stalled lanes. A range keeps a copy
	// of its progress for each uncommitted delivery.
	maxBusyLanes = 64
)

// target is the state of the deliveries to one topic.
type target struct {
	topic Target
	// lanes partition the keyspace, in ascending order. There is only one unless some lane of the relay is stalled.
	lanes []*lane
	// stalled lists the lanes that were stalled at the last plan.
	stalled []*lane
	// rangeStarts holds the first positions of the topic's ranges, as last passed to SetRanges.
	rangeStarts []ident.Position
	// firstLane is the index of the lane that may send first, so that maxBusyLanes starves none.
	firstLane int
	// unapplied counts the effects in all lanes.
	unapplied int
	// undecided holds, in ID order, the conditional effects whose outcomes are not stored yet. conditions counts all
	// conditional effects that were ever queued.
	undecided  []undecided
	conditions int
}

// undecided is a conditional effect whose outcome is not stored yet.
type undecided struct {
	id    ID
	entry *tracked
	// number is the value of target.conditions when the effect was queued.
	number int
}

// lane holds all unapplied effects for one key range of a topic, in ID order. Any prefix of its queue is therefore a
// delivery without gaps (T6), whatever the other lanes do.
//
// New effects need not wait for the delivery in flight, which would add half a commit to each stage of a transaction. A further
// delivery repeats the effects in flight, so it has no gaps either, and the deliveries may arrive in any order.
type lane struct {
	target *target
	keys   keyspace.KeyRange
	queue  []queued
	// inFlight holds the deliveries that await their results, each covering a longer prefix of queue than the one before.
	// nextAttempt is when they are replaced, even if no result has arrived by then.
	inFlight    []flight
	nextAttempt time.Duration
	// attempts counts the deliveries since the last success, except overlapping ones. The first of them was sent at firstAttempt, and err
	// is the latest failure.
	attempts     int
	firstAttempt time.Duration
	err          error
	// stalled is set from stallAfter after firstAttempt until the next success. The head of a stalled lane is ready.
	stalled bool
	// waitsFor, if not nil, is the stalled lane that a new effect in this lane would depend on. It may be this lane.
	waitsFor *lane
	// rejected holds when each reader last had a transaction rejected because this lane is stuck.
	rejected map[string]time.Duration
}

// flight is a delivery that awaits its result.
type flight struct {
	*Delivery
	sent time.Duration
	// covers is the number of effects in the lane's queue that the delivery has, and bytes their size when it was sent.
	covers, bytes int
}

type queued struct {
	Item
	late  bool // see step
	entry *tracked
}

// ready reports whether the effect may be delivered. An append waits for its entry's puts, deletes and adds, so
// that a reader of the appended record finds them (T8).
func (q *queued) ready() bool { return !q.late || q.entry.unappliedKeys == 0 }

func newTarget(topic Target) *target {
	t := &target{topic: topic}
	t.lanes = []*lane{{target: t, keys: keyspace.Full()}}
	return t
}

// laneAt returns the lane that contains p. The lanes must be sorted, and one of them must contain p.
func laneAt(lanes []*lane, p ident.Position) *lane {
	return lanes[sort.Search(len(lanes), func(i int) bool { return p <= lanes[i].keys.Last })]
}

// laneOf returns the lane for an effect of the given state store.
func (t *target) laneOf(store ident.TopicID, it *Item) *lane {
	if len(t.lanes) == 1 {
		return t.lanes[0] // saves hashing the key
	}
	return laneAt(t.lanes, positionOf(store, it))
}

// detectStalls marks the lanes that have been failing for stallAfter, and reports whether there are new ones.
func (t *target) detectStalls(now time.Duration) (found bool) {
	for _, l := range t.lanes {
		if l.busy() && now-l.firstAttempt >= stallAfter {
			l.stalled, found = true, true
		}
	}
	return found
}

// sendDue adds the deliveries that are due to w, and the time of the next retry or stall. It reports whether a stalled
// lane was retried.
func (t *target) sendDue(store ident.TopicID, now time.Duration, w *Work) (retriedStalled bool) {
	busy := 0
	for _, l := range t.lanes {
		if l.busy() {
			busy++
		}
	}
	for i, first := 0, t.firstLane; i < len(t.lanes); i++ {
		l := t.lanes[(first+i)%len(t.lanes)]
		switch {
		case !l.ready(), l.attempts == 0 && busy >= maxBusyLanes:
			continue
		case l.attempts == 0:
			busy, t.firstLane = busy+1, (first+i+1)%len(t.lanes)
			w.Deliveries = append(w.Deliveries, l.send(store, now))
		case now >= l.nextAttempt:
			retriedStalled = retriedStalled || l.stalled
			w.Deliveries = append(w.Deliveries, l.send(store, now))
		case l.mayOverlap():
			w.Deliveries = append(w.Deliveries, l.launch(store, now))
		}
		if w.wakeAt(l.nextAttempt); !l.stalled {
			w.wakeAt(l.firstAttempt + stallAfter)
		}
	}
	return retriedStalled
}

// forgetCondition notes that the outcome of an entry's condition is stored.
func (t *target) forgetCondition(e *tracked) {
	t.undecided = slices.DeleteFunc(t.undecided, func(u undecided) bool { return u.entry == e })
}

func (l *lane) ready() bool { return len(l.queue) > 0 && l.queue[0].ready() }

// busy reports whether the lane awaits a result or a retry, and is not stalled yet.
func (l *lane) busy() bool { return l.attempts > 0 && !l.stalled }

// mayOverlap reports whether effects are ready beyond those in flight, and should be sent now. A lane that is failing or has much
// in flight gains nothing from that.
func (l *lane) mayOverlap() bool {
	n := len(l.inFlight)
	if n == 0 || n == maxOverlap || l.attempts > 1 || l.stalled || len(l.target.lanes) > 1 {
		return false
	}
	last := &l.inFlight[n-1]
	return last.bytes <= maxOverlapBytes && last.covers < len(l.queue) && l.queue[last.covers].ready()
}

// send starts an attempt, whose delivery replaces any that are in flight.
func (l *lane) send(store ident.TopicID, now time.Duration) *Delivery {
	if l.attempts == 0 {
		l.firstAttempt = now
	}
	l.inFlight, l.nextAttempt, l.attempts = nil, now+DeliveryTimeout, l.attempts+1
	return l.launch(store, now)
}

// launch returns a delivery of the longest prefix of the queue that is ready and fits into deliveryBytes. It never
// skips an effect that is not ready, because the range would later discard that effect as a duplicate (T6).
func (l *lane) launch(store ident.TopicID, now time.Duration) *Delivery {
	n := 0
	size := 0
	for ; n < len(l.queue) && size < deliveryBytes && l.queue[n].ready(); n++ {
		size += l.queue[n].Size() + effectOverhead
	}
	t := l.target
	d := &Delivery{Store: store, Topic: t.topic, KeyRange: l.keys, Items: make([]Item, n), Decided: l.queue[n-1].ID}
	for i := range d.Items {
		d.Items[i] = l.queue[i].Item
	}
	// The watermark covers all lanes, because a range forgets outcomes regardless of their positions.
	if len(t.undecided) > 0 {
		d.Decided = t.undecided[0].id
	}
	l.inFlight = append(l.inFlight, flight{d, now, n, size})
	return d
}

// flightOf returns the index of a delivery in inFlight, or -1 if its result no longer counts.
func (l *lane) flightOf(d *Delivery) int {
	return slices.IndexFunc(l.inFlight, func(f flight) bool { return f.Delivery == d })
}

// fail schedules a retry of all deliveries in flight.
func (l *lane) fail(err error, now time.Duration) {
	l.inFlight, l.err = nil, err
	l.nextAttempt = now + backoff.Policy{Min: minRetryDelay, Max: maxRetryDelay}.Delay(l.attempts)
}

// succeed dequeues the effects of the i-th delivery in flight, and calls applied for each. That completes the earlier ones too.
func (l *lane) succeed(i int, applied func(*queued)) {
	done := l.queue[:l.inFlight[i].covers]
	for i := range done {
		applied(&done[i])
	}
	clear(done)
	l.queue = l.queue[len(done):]
	l.target.unapplied -= len(done)
	l.inFlight, l.attempts, l.err, l.stalled, l.rejected = slices.Delete(l.inFlight, 0, i+1), 0, nil, false, nil
	for i := range l.inFlight {
		l.inFlight[i].covers -= len(done)
	}
	if len(l.inFlight) > 0 {
		sent := l.inFlight[0].sent
		l.attempts, l.firstAttempt, l.nextAttempt = 1, sent, sent+DeliveryTimeout
	}
}
