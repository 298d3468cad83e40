package world

import (
	"time"

	"github.com/quirelog/quire/internal/replication/quorum"
)

// event is a scheduled callback. Events with the same time run in the order in which they were scheduled.
type event struct {
	at     quorum.Instant
	number uint64
	do     func()
}

// events is a min-heap of scheduled events.
type events []event

func (e events) less(i, j int) bool {
	return e[i].at < e[j].at || e[i].at == e[j].at && e[i].number < e[j].number
}

func (e *events) push(o event) {
	*e = append(*e, o)
	h := *e
	for i := len(h) - 1; i > 0; {
		up := (i - 1) / 2
		if !h.less(i, up) {
			return
		}
		h[i], h[up] = h[up], h[i]
		i = up
	}
}

func (e *events) pop() event {
	h := *e
	first := h[0]
	last := len(h) - 1
	h[0], h[last] = h[last], event{}
	h = h[:last]
	*e = h
	for i := 0; ; {
		low := 2*i + 1
		if low >= len(h) {
			return first
		}
		if low+1 < len(h) && h.less(low+1, low) {
			low++
		}
		if !h.less(low, i) {
			return first
		}
		h[i], h[low] = h[low], h[i]
		i = low
	}
}

// After schedules a function to run after d of simulated time.
func (w *World) After(d time.Duration, do func()) {
	w.queue.push(event{w.Now.Add(d), w.Unique(), do})
}

// Unique returns a number that is unique within the run.
func (w *World) Unique() uint64 {
	w.number++
	return w.number
}

// Every runs a function repeatedly, at random intervals within the given bounds.
func (w *World) Every(least, most time.Duration, do func()) {
	w.After(w.Between(least, most), func() {
		do()
		w.Every(least, most, do)
	})
}

// Run executes all events that are due by the given time, and advances the clock to that time.
func (w *World) Run(until quorum.Instant) {
	for len(w.queue) > 0 && w.queue[0].at <= until {
		o := w.queue.pop()
		w.Now = o.at
		w.Counts.Steps++
		o.do()
	}
	w.Now = until
}

// Between returns a random duration within the given bounds, inclusive.
func (w *World) Between(least, most time.Duration) time.Duration {
	return least + time.Duration(w.Rand.Int64N(int64(most-least)+1))
}

// Chance returns true with probability 1/n.
func (w *World) Chance(n int) bool { return w.Rand.IntN(n) == 0 }
