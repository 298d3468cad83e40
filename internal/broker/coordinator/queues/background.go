package queues

import (
	"context"
	"time"
)

// maxTaskBackoff is the longest pause between two attempts of a backgroundTask.
const maxTaskBackoff = 30 * time.Second

// backgroundTask runs one attempt of a queue's upkeep at a time, and backs off after a failure. It is guarded by q.mu.
type backgroundTask struct {
	running   bool
	backoff   time.Duration
	notBefore time.Time
}

// start calls f in a goroutine, unless an attempt is running or has failed recently. It logs the message once the failures have lasted
// longer than a failover does. The caller must hold q.mu.
func (t *backgroundTask) start(q *instance, failureMessage string, f func(context.Context) error) {
	if t.running || time.Now().Before(t.notBefore) {
		return
	}
	t.running = q.env.Go(func() {
		err := f(q.env.Ctx)
		q.mu.Lock()
		defer q.mu.Unlock()
		defer q.notify()
		if t.running = false; err == nil || q.own.Err() != nil || q.env.Ctx.Err() != nil {
			t.backoff = 0
			return
		}
		t.backoff = min(max(2*t.backoff, time.Second/2), maxTaskBackoff)
		if t.notBefore = time.Now().Add(t.backoff); t.backoff == maxTaskBackoff {
			q.env.Log.Warn(failureMessage, "topic", q.topic, "queue", q.name, "err", err)
		}
	})
}
