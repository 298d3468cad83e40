package queues

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/base/backoff"
)

const (
	// The pause after a failed attempt of a backgroundTask doubles from minTaskBackoff to maxTaskBackoff.
	minTaskBackoff = time.Second / 2
	maxTaskBackoff = 30 * time.Second
	// quietFailures is the number of consecutive failures that are not logged, because any failover causes a few.
	quietFailures = 2
)

// backgroundTask runs one kind of a queue's background work, in at most one goroutine, and backs off after a failure. It has no
// timer: queue.Maintain starts it again. It is guarded by q.mu.
type backgroundTask struct {
	running bool
	// failures counts the consecutive failures. The last had the error err, and delays the next attempt until notBefore.
	failures  int
	err       error
	notBefore time.Time
}

// canStart reports whether start would make an attempt.
func (t *backgroundTask) canStart() bool { return !t.running && !time.Now().Before(t.notBefore) }

// progresses reports whether an attempt is running, and the previous one has not failed.
func (t *backgroundTask) progresses() bool { return t.running && t.err == nil }

// skipBackoff allows the next attempt at once, because a request depends on it.
func (t *backgroundTask) skipBackoff() { t.notBefore = time.Time{} }

// start calls work in a goroutine, unless an attempt is running or has failed recently. work is called without q.mu, and its
// context is canceled when the session closes.
func (t *backgroundTask) start(q *instance, failureMessage string, work func(context.Context) error) {
	t.startWhile(q, failureMessage, func() bool { return !t.running }, work)
}

// startWhile is like start, but calls work for as long as it succeeds and needed, which is called with q.mu held, returns true.
func (t *backgroundTask) startWhile(q *instance, failureMessage string, needed func() bool, work func(context.Context) error) {
	if !t.canStart() || !needed() {
		return
	}
	t.running = q.env.Go(func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		defer q.notify()
		for again := q.own.Err() == nil; again; again = t.err == nil && q.work.Err() == nil && needed() {
			var err error
			q.unlocked(func() { err = work(q.work) })
			t.noteResult(q, failureMessage, err)
		}
		t.running = false
	})
}

func (t *backgroundTask) noteResult(q *instance, failureMessage string, err error) {
	if t.err = err; err == nil {
		t.failures = 0
		return
	}
	t.failures++
	pause := backoff.Policy{Min: minTaskBackoff, Max: maxTaskBackoff}.Delay(t.failures)
	t.notBefore = time.Now().Add(pause)
	if (t.failures == quietFailures+1 || pause == maxTaskBackoff) && q.work.Err() == nil {
		q.env.Log.Warn(failureMessage, "topic", q.topic, "queue", q.name, "err", err)
	}
}
