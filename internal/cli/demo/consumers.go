package demo

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

// workers is the number of queue consumers, claimSize is the number of records per claim, and members is the
// size of the consumer group.
const (
	workers   = 8
	claimSize = 200
	members   = 3
)

// share consumes the earthquakes twice: through a queue, in which one record always fails, and through a
// consumer group.
func (r *run) share(ctx context.Context) (s Step, err error) {
	begin := time.Now()
	poison, err := r.drainQueue(ctx)
	if err != nil {
		return s, err
	}
	queued := time.Since(begin)
	if err := r.loadParts(ctx); err != nil {
		return s, err
	}
	begin = time.Now()
	parts, err := r.readWithGroup(ctx)
	if err != nil {
		return s, err
	}
	grouped := time.Since(begin)
	total := len(r.quakes.records)
	s = Step{Name: "share", Title: "7  Share the work: a queue with 8 workers, and a consumer group with 3 members"}
	s.addLine("queue: %s records in %s, each delivered once and durably acknowledged", count(total-1), formatDuration(queued))
	s.addLine("one record failed %d times and became a dead letter without blocking the rest: %.40s...", poison.Attempts, poison.Value)
	s.addLine("consumer group: %s, %s and %s records in %s, in order per key, across a split",
		count(parts[0]), count(parts[1]), count(parts[2]), formatDuration(grouped))
	s.Facts = map[string]any{
		"records": total, "queue_us": micros(queued), "attempts": poison.Attempts, "group_us": micros(grouped), "parts": parts,
	}
	return s, nil
}

// drainQueue acknowledges all earthquakes except the first, which it nacks until it becomes a dead letter.
func (r *run) drainQueue(ctx context.Context) (dead client.DeadLetter, err error) {
	queue, poison := r.client.Queue(mainTopic, "alarms"), r.quakes.records[0].Value
	var mu sync.Mutex
	left := map[string]int{} // expected deliveries per value; a few values occur twice
	for i := range r.quakes.records[1:] {
		left[string(r.quakes.records[i+1].Value)]++
	}
	working, workingCtx := errgroup.WithContext(ctx)
	for range workers {
		working.Go(func() error {
			for {
				jobs, err := queue.Claim(workingCtx, claimSize)
				if err != nil || len(jobs) == 0 {
					return err
				}
				var good, bad []string
				mu.Lock()
				for i := range jobs {
					if bytes.Equal(jobs[i].Value, poison) {
						bad = append(bad, jobs[i].Receipt)
						continue
					}
					good = append(good, jobs[i].Receipt)
					left[string(jobs[i].Value)]--
				}
				mu.Unlock()
				if len(bad) > 0 {
					err = queue.Nack(workingCtx, 0, bad...)
				}
				if len(good) > 0 {
					err = errors.Join(err, queue.Ack(workingCtx, good...))
				}
				if err != nil {
					return err
				}
			}
		})
	}
	if err := working.Wait(); err != nil {
		return dead, err
	}
	for value, n := range left {
		if n != 0 {
			return dead, violation("record %q has the wrong delivery count: expected minus actual is %d", value, n)
		}
	}
	return r.awaitDeadLetter(ctx, queue, poison)
}

// awaitDeadLetter waits until the poison record appears as a dead letter.
func (r *run) awaitDeadLetter(ctx context.Context, queue *client.Queue, poison []byte) (dead client.DeadLetter, err error) {
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for {
		for letter, err := range queue.DeadLetters(ctx) {
			if err == nil && !bytes.Equal(letter.Value, poison) {
				err = violation("unexpected dead letter %q", letter.Value)
			}
			return letter, err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return dead, ctx.Err()
		}
	}
}

// loadParts writes the earthquakes to a topic with one range per group member.
func (r *run) loadParts(ctx context.Context) error {
	if _, err := r.client.Admin().CreateTopic(ctx, sharedTopic, client.TopicConfig{}); err != nil {
		return err
	}
	for range members - 1 {
		if err := r.client.Admin().SplitTopic(ctx, sharedTopic, nil); err != nil {
			return err
		}
	}
	producer := r.client.NewProducer(sharedTopic)
	for _, rec := range r.quakes.records {
		if err := producer.Send(ctx, rec, nil); err != nil {
			return errors.Join(err, producer.Close(ctx))
		}
	}
	return producer.Close(ctx)
}

// readWithGroup reads the earthquakes with a consumer group while their topic is split once more. It returns
// the record counts of the members, largest first.
func (r *run) readWithGroup(ctx context.Context) (parts []int, err error) {
	var mu sync.Mutex
	seen := newVerifier(r.quakes)
	parts = make([]int, members)
	reading, stop := context.WithCancel(ctx)
	defer stop()
	take := func(member int, recs []record.Record) error {
		mu.Lock()
		defer mu.Unlock()
		for _, rec := range recs {
			if err := seen.check(rec); err != nil {
				return err
			}
		}
		if parts[member] += len(recs); seen.read == len(r.quakes.records) {
			stop()
		}
		return nil
	}
	all := make([]*client.Member, members)
	for i := range all {
		if all[i], err = r.client.Group(sharedTopic, "observers").Join(ctx); err != nil {
			return nil, err
		}
	}
	var group errgroup.Group
	for i, m := range all {
		group.Go(func() (err error) {
			for err == nil {
				var recs []record.Record
				if recs, err = m.PollMax(reading, 1000); err == nil {
					err = take(i, recs)
				}
			}
			if reading.Err() != nil && ctx.Err() == nil {
				err = m.Commit(ctx)
			}
			return errors.Join(err, m.Close())
		})
	}
	group.Go(func() error { return r.client.Admin().SplitTopic(ctx, sharedTopic, nil) })
	err = group.Wait()
	slices.Sort(parts)
	slices.Reverse(parts)
	return parts, err
}
