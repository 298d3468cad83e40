package bench

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/client"
)

// groups measures how much many consumer groups slow down a topic's writers. Each repetition runs the writers
// three times: alone, while a minimal baseline server handles as many requests as the groups would send, and
// with the real groups.
func (r *run) groups(ctx context.Context) error {
	if _, err := r.warm(ctx); err != nil {
		return err
	}
	c := &groupsRun{run: r, times: NewLatencies(), polls: NewLatencies(), commits: NewLatencies()}
	for i := range r.Alternations {
		r.progressf("writing without groups, then with %d groups (round %d of %d)", r.Groups, i+1, r.Alternations)
		if err := c.alternate(ctx, i); err != nil {
			return err
		}
	}
	r.result.Errors, _ = r.ledger.Errors()
	r.count(c.written, c.took)
	r.result.Latency = "from sending a record to its acknowledgement, with the groups"
	r.result.Quantiles = c.times.Quantiles()
	polls, commits := c.polls.Quantiles(), c.commits.Quantiles()
	r.result.GroupsTimes = &GroupsTimes{
		Without: Median(c.without), Ratio: SpreadOf(c.ratios), Least: SpreadOf(c.least),
		PollP50: polls.P50, PollP99: polls.P99, CommitP50: commits.P50, CommitP99: commits.P99,
	}
	_, err := r.verify(ctx)
	return err
}

// GroupsTimes reports how writers and many groups affect each other.
type GroupsTimes struct {
	// Without is the median write rate with no consumer groups. Ratio is the write rate with groups divided by
	// the rate without them in the same repetition. Least is the same ratio when the groups' requests go to a
	// minimal baseline server instead of the broker; it is 0 if the broker's disk is not accessible.
	Without float64 `json:"per_second_without_groups"`
	Ratio   Spread  `json:"rate_with_groups"`
	Least   Spread  `json:"rate_with_least_server"`

	PollP50   float64 `json:"groups_poll_p50_us"`
	PollP99   float64 `json:"groups_poll_p99_us"`
	CommitP50 float64 `json:"groups_commit_p50_us"`
	CommitP99 float64 `json:"groups_commit_p99_us"`
}

// groupsRun holds the state of the groups workload, in which each group has one member.
type groupsRun struct {
	*run
	// These fields hold the write latencies, the record count and the elapsed time of the writes made while the
	// consumer groups were running.
	times   *Latencies
	written uint64
	took    time.Duration
	// These slices have one value per repetition of the benchmark. They hold the write rate without consumer
	// groups and, relative to it, the rates with groups and with a minimal baseline server handling the groups'
	// requests.
	without, ratios, least []float64

	polls, commits *Latencies
}

// alternate runs the write load three times: without consumer groups, with the groups' requests simulated
// against the baseline server, and with real groups.
func (c *groupsRun) alternate(ctx context.Context, turn int) error {
	written, took, err := c.write(ctx, NewLatencies())
	if err != nil {
		return err
	}
	without := float64(written) / took.Seconds()
	if c.hasFloor() {
		if err := c.writeWithBaseline(ctx, without); err != nil {
			return err
		}
	}
	members, err := c.join(ctx, turn)
	if err != nil {
		return err
	}
	working, stop := context.WithCancel(ctx)
	defer stop()
	var all errgroup.Group
	began := time.Now()
	for i, m := range members {
		all.Go(func() error { return c.follow(ctx, working.Done(), m, i, began) })
	}
	written, took, err = c.write(ctx, c.times)
	stop()
	if e := all.Wait(); err == nil {
		err = e
	}
	if err != nil {
		return err
	}
	c.written, c.took = c.written+written, c.took+took
	c.without = append(c.without, without)
	c.ratios = append(c.ratios, float64(written)/took.Seconds()/without)
	return c.eachGroup(ctx, func(ctx context.Context, i int) error {
		if err := members[i].Close(); err != nil {
			return err
		}
		return c.clients[0].Group(c.names[0], groupName(turn, i)).Delete(ctx)
	})
}

// writeWithBaseline runs the write load while the baseline server handles each group's polls and commits.
func (c *groupsRun) writeWithBaseline(ctx context.Context, without float64) error {
	asked := exchange{
		callers: c.Groups, connections: c.Connections, rate: float64(c.Groups) / c.PollEvery.Seconds(),
		steps: []request{{responseBytes: c.KeySize + c.Payload}, {requestBytes: cursorBytes, synced: true}},
	}
	return withPrepared(c.home, 1, func(files []vfs.File) error {
		working, stop := context.WithCancel(ctx)
		defer stop()
		answered := make(chan error, 1)
		go func() {
			_, err := asked.run(working.Done(), files[0])
			answered <- err
		}()
		written, took, err := c.write(ctx, NewLatencies())
		stop()
		c.least = append(c.least, float64(written)/took.Seconds()/without)
		return errors.Join(err, <-answered)
	})
}

// cursorBytes is the approximate size of a committed cursor.
const cursorBytes = 64

// write runs the write load once, and returns the number of acknowledged records and the elapsed time.
func (c *groupsRun) write(ctx context.Context, times *Latencies) (uint64, time.Duration, error) {
	before := c.ledger.Acked()
	took, err := (&load{run: c.run, times: times}).write(ctx)
	return c.ledger.Acked() - before, took, err
}

// groupName returns the name of group i. Each repetition of the benchmark uses new groups, which start at the
// end of the topic.
func groupName(turn, i int) string { return fmt.Sprintf("bench-%d-%d", turn, i) }

// join creates the groups and returns their members.
func (c *groupsRun) join(ctx context.Context, turn int) ([]*client.Member, error) {
	members := make([]*client.Member, c.Groups)
	err := c.eachGroup(ctx, func(ctx context.Context, i int) (err error) {
		members[i], err = c.clients[i%len(c.clients)].Group(c.names[0], groupName(turn, i)).Join(ctx,
			client.StartAt(client.FromEnd()), client.PollMaxWait(pollWait))
		return err
	})
	return members, err
}

// eachGroup calls do for each group, with bounded concurrency.
func (c *groupsRun) eachGroup(ctx context.Context, do func(ctx context.Context, i int) error) error {
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(createConcurrency)
	for i := range c.Groups {
		all.Go(func() error { return do(ctx, i) })
	}
	return all.Wait()
}

// follow polls and commits once per PollEvery interval until the writers have finished.
func (c *groupsRun) follow(ctx context.Context, written <-chan struct{}, m *client.Member, i int, start time.Time) error {
	pace := paceOf(i, c.Groups, float64(c.Groups)/c.PollEvery.Seconds())
	for n := uint64(0); ; n++ {
		select {
		case <-written:
			return nil
		default:
		}
		if _, ok := pace.wait(written, n, time.Since(start)); !ok {
			return nil
		}
		began := time.Now()
		recs, err := m.PollMax(ctx, 1)
		if err != nil {
			return err
		}
		if len(recs) == 0 {
			continue
		}
		polled := time.Now()
		for _, rec := range recs {
			if _, _, err := recognize(c.content, c.ledger, rec.Key, rec.Value); err != nil {
				return err
			}
		}
		if err := m.Commit(ctx); err != nil {
			return err
		}
		c.polls.Add(i, polled.Sub(began))
		c.commits.Add(i, time.Since(polled))
	}
}
