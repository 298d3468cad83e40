//go:build simruntime

package clustersim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/quirelog/quire/client"
)

const (
	// clockTolerance is how far the cluster's time may be ahead of the true time, whatever one machine's clock shows.
	clockTolerance = time.Second
	// expiryTolerance is how long a value may outlive its TTL.
	expiryTolerance = 5 * time.Second
)

// delayedWorkload checks that every delayed job is delivered, and none before its time.
func delayedWorkload(w *world) {
	l, producer := w.emptyLog("delayed"), w.actor("delayed-producer")
	due := map[int]time.Time{}
	w.repeat(func(ctx context.Context) {
		r, longest := l.next(), 45*time.Second
		if w.steady {
			longest = maxPause
		}
		r.NotBefore = time.Now().Add(between(500*time.Millisecond, longest))
		due[number(r.Value)] = r.NotBefore
		l.write(ctx, producer, r)
	})
	delivered := l.view("delayed-worker")
	delivered.processJobs(func(job client.Job) {
		if early := time.Until(due[number(job.Value)]); early > clockTolerance {
			w.failf("early-job", "job %d was delivered %v before its time", number(job.Value), early)
		}
	})
	w.finally("job-lost", delivered.complete)
}

// expiringKey is a key whose TTL began at some time during its put, and so ends between earliest and latest.
type expiringKey struct {
	key              []byte
	earliest, latest time.Time
	expired          bool // a read has not found it
}

func ttlWorkload(w *world) {
	w.createTopic("sessions", client.TopicCache)
	w.expireKeys("sessions")
}

// expireKeys checks that values expire neither early nor much too late, and stay expired.
func (w *world) expireKeys(topic string) {
	var keys []*expiringKey
	for i := range 2 {
		a := w.actor(fmt.Sprint(topic, "-ttl", i))
		w.repeat(func(ctx context.Context) {
			ttl := between(time.Second, 2*time.Minute)
			k := &expiringKey{key: fmt.Append(nil, rand.Uint64()), earliest: time.Now().Add(ttl)}
			if _, err := a.Cache(topic).Put(ctx, k.key, value(0), client.TTL(ttl)); a.note(err) {
				k.latest = time.Now().Add(ttl)
				keys = append(keys, k)
				pick(keys...).check(ctx, a, topic)
			}
		})
	}
}

func (k *expiringKey) check(ctx context.Context, a *actor, topic string) {
	late, expired := time.Since(k.latest), k.expired
	_, found, err := a.Cache(topic).Get(ctx, k.key, readOptions()...)
	switch early := time.Until(k.earliest); {
	case a.failed(err):
	case !found && early > clockTolerance:
		a.w.failf("early-expiry", "%s expired at least %v early", k.key, early)
	case !found:
		k.expired = true
	case expired:
		a.w.failf("expiry-undone", "%s is back after it had expired", k.key)
	case late > expiryTolerance:
		a.w.failf("late-expiry", "%s has outlived its TTL by %v", k.key, late)
	}
}
