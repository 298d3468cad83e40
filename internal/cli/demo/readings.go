package demo

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/status"
)

// changesKey is the counter to which the cache's queue adds one for each change.
var changesKey = []byte("changes")

// startReadings starts a subscriber, a consumer group and a queue on the cache. The returned function waits until each
// of them has verified that it received every change.
func (r *run) startReadings(ctx context.Context) (wait func() error, err error) {
	sub, err := r.client.Subscribe(ctx, latestTopic, client.FromEnd())
	if err != nil {
		return nil, err
	}
	readings, ctx := errgroup.WithContext(ctx)
	readings.Go(func() error {
		defer sub.Close()
		return r.verifyAll(sub)
	})
	readings.Go(func() error { return r.verifyAsGroup(ctx) })
	readings.Go(func() error { return r.countChanges(ctx) })
	return readings.Wait, nil
}

// verifyAll reads all earthquakes from sub and verifies each one.
func (r *run) verifyAll(sub *client.Subscription) error {
	seen := newVerifier(r.quakes)
	for rec, err := range sub.All() {
		if err == nil {
			err = seen.check(rec)
		}
		if err != nil || seen.read == len(r.quakes.records) {
			return err
		}
	}
	return violation("the subscription ended after %d records", seen.read)
}

// verifyAsGroup reads all changes of the cache as the member of a group, and verifies each one.
func (r *run) verifyAsGroup(ctx context.Context) (err error) {
	member, err := r.client.Group(latestTopic, "archive").Join(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, member.Close()) }()
	for seen := newVerifier(r.quakes); seen.read < len(r.quakes.records); {
		recs, err := member.PollMax(ctx, 1000)
		for i := 0; err == nil && i < len(recs); i++ {
			err = seen.check(recs[i])
		}
		if err != nil {
			return err
		}
	}
	return member.Commit(ctx)
}

// countChanges processes each change of the cache as a job, and counts the jobs in transactions.
func (r *run) countChanges(ctx context.Context) error {
	queue := r.client.Queue(latestTopic, "counting")
	for done := 0; done < len(r.quakes.records); {
		jobs, err := queue.Claim(ctx, client.MaxClaim, client.ClaimMaxWait(time.Second))
		if err != nil {
			return err
		}
		if len(jobs) == 0 {
			continue
		}
		var tx client.Tx
		tx.Add(classesTopic, changesKey, int64(len(jobs)))
		receipts := make([]string, len(jobs))
		for i := range jobs {
			receipts[i] = jobs[i].Receipt
		}
		if err := queue.Commit(ctx, &tx, receipts...); err == nil {
			done += len(jobs)
		} else if status.CodeOf(err) != status.StaleReceipt {
			return err
		}
	}
	sum, err := r.client.Counter(classesTopic).Get(ctx, changesKey)
	if err == nil && sum != int64(len(r.quakes.records)) {
		err = violation("the queue counted %d changes of the cache, want %d", sum, len(r.quakes.records))
	}
	return err
}
