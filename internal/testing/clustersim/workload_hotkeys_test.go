//go:build simruntime

package clustersim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

// valuesByKey returns the numbers of each key's records, in order.
func (w *world) valuesByKey(ctx context.Context, topic string) (map[string][]int, error) {
	records, err := w.readAll(ctx, topic)
	values := map[string][]int{}
	for _, r := range records {
		values[string(r.Key)] = append(values[string(r.Key)], number(r.Value))
	}
	return values, err
}

// configureHotQueue creates an ordered queue, whose retries may wait on disk.
func (w *world) configureHotQueue(topic string) {
	w.eventually("create", func(ctx context.Context) error {
		_, err := w.admin.Queue(topic, "q").Alter(ctx, map[string]string{"max-attempts": "0", "order": "key", "backoff": pick("0s", "11s")})
		return err
	})
}

// slowWork commits a job, or makes it wait on disk.
func (w *world) slowWork(job client.Job, to string, r record.Record) error {
	switch {
	case w.steady:
	case chance(60):
		return client.Snooze(pick(time.Second, 11*time.Second, 15*time.Second))
	case chance(60):
		return errors.New("the handler failed")
	}
	job.Tx.Append(to, r)
	return nil
}

// hotKeysWorkload gives the keys of an ordered queue backlogs that stay in the log, while jobs wait on disk, are canceled and run.
func hotKeysWorkload(w *world) {
	w.createTopic("hot", client.TopicLog)
	w.createTopic("hot-done", client.TopicLog)
	w.configureHotQueue("hot")
	producer, sent, bursts := w.client("hot-producer"), 0, 0
	ids, attempted, canceled := map[int]string{}, map[int]bool{}, map[int]bool{}
	w.repeat(func(ctx context.Context) {
		n, key := pick(1, 1, 3), fmt.Append(nil, "key", rand.N(4))
		if bursts < maxBursts && chance(6) {
			n, bursts = burstRecords+rand.N(30), bursts+1
		} else if w.steady && !chance(5) {
			return
		}
		var list []record.Record
		for range n {
			sent++
			list = append(list, record.Record{Key: key, Value: fmt.Append(nil, sent)})
		}
		got, err := producer.ProduceIDs(ctx, "hot", list...)
		for i := 0; err == nil && i < n; i++ {
			ids[number(list[i].Value)] = got[i]
		}
	})
	operator := w.client("hot-operator").Queue("hot", "q")
	w.repeat(func(ctx context.Context) {
		n := 1 + rand.N(sent+1)
		if w.steady || ids[n] == "" {
			return
		}
		if chance(2) {
			_, _ = operator.RunJob(ctx, ids[n])
			return
		}
		attempted[n] = true
		if _, err := operator.CancelJob(ctx, ids[n]); err == nil {
			canceled[n] = true
		}
	})
	for i := range 2 {
		q := w.client("hot-worker").Queue("hot", "q")
		w.consume("hot-worker", i > 0, func(ctx context.Context) error {
			return q.Process(ctx, func(_ context.Context, job client.Job) error {
				return w.slowWork(job, "hot-done", record.Record{Key: job.Key, Value: job.Value})
			}, client.ProcessWorkers(4), client.ClaimLease(5*time.Second))
		})
	}
	w.finalChecks = append(w.finalChecks, func() { w.expectEmptyQueue("hot") })
	w.finally("job-lost", func(ctx context.Context) error {
		all, err := w.valuesByKey(ctx, "hot")
		done, doneErr := w.valuesByKey(ctx, "hot-done")
		if err = errors.Join(err, doneErr); err != nil {
			return err
		}
		for _, key := range namesOf(all) {
			for _, n := range done[key] {
				if canceled[n] {
					w.failf("canceled-and-committed", "job %d", n)
				}
			}
			want := slices.DeleteFunc(all[key], func(n int) bool { return attempted[n] && !slices.Contains(done[key], n) })
			if !slices.Equal(want, done[key]) {
				return fmt.Errorf("key %s: committed %v, want %v", key, done[key], want)
			}
		}
		return nil
	})
}

// hotCounterWorkload does the same on a counter that is being compacted.
func hotCounterWorkload(w *world) {
	l := &changeLog{w: w, topic: "hits", counter: true, held: chance(2), ordered: true, keys: []string{"a", "b", "c", "d"}}
	var settings []string
	if l.held {
		settings = append(settings, "retention-hold-bytes=1GiB")
	}
	w.logf("held: %t", l.held)
	w.createTopic("hits", client.TopicCounter, settings...)
	w.createTopic("hits-queue", client.TopicLog)
	w.configureHotQueue("hits")
	writer, bursts := w.client("hits-writer"), 0
	w.repeat(func(ctx context.Context) {
		n, key := 1, pick(l.keys...)
		if bursts < maxBursts && chance(6) {
			n, bursts = burstRecords+rand.N(30), bursts+1
		} else if w.steady && !chance(5) {
			return
		}
		var adds sync.WaitGroup
		for range n {
			adds.Go(func() { _, _ = writer.Counter("hits").Add(ctx, []byte(key), 1) })
		}
		adds.Wait()
	})
	for i := range 2 {
		q := w.client("hits-worker").Queue("hits", "q")
		w.consume("hits-worker", i > 0, func(ctx context.Context) error {
			return q.Process(ctx, func(_ context.Context, job client.Job) error {
				return w.slowWork(job, "hits-queue", l.copyOf(&job.Record))
			}, client.ProcessWorkers(4), client.ClaimLease(5*time.Second))
		})
	}
	l.compactOften()
	w.finally("changes-missing", func(ctx context.Context) error { return l.checkCopy(ctx, "hits-queue", true) })
	w.finalChecks = append(w.finalChecks, func() { w.expectEmptyQueue("hits") })
}
