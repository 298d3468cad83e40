package bench

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/client"
)

// fanout measures end-to-end latency, from sending a record to its delivery, for subscribers at the tail of a
// topic.
func (r *run) fanout(ctx context.Context) error {
	f := &fan{run: r, times: NewLatencies(), gate: NewGate(r.Ahead, r.Subscribers)}
	if err := f.subscribe(ctx); err != nil {
		return err
	}
	if err := r.floorBefore(ctx); err != nil {
		return err
	}
	r.progressf("writing, with %d subscribers", r.Subscribers)
	spent, err := r.measureUsage(ctx, func() error { return f.follow(ctx) })
	if err != nil {
		return err
	}
	r.result.Errors, _ = r.ledger.Errors()
	r.count(f.gate.Total(), f.over.Sub(f.began))
	r.result.Latency = "from sending a record until a subscriber receives it, sampled every 8th record"
	r.result.Quantiles = f.times.Quantiles()
	spent()
	if err := r.floorAfter(ctx); err != nil {
		return err
	}
	if r.Verify {
		err = f.complete()
		r.result.Verified = err == nil
	}
	return err
}

// complete verifies that every subscriber received all records.
func (f *fan) complete() error {
	for _, s := range f.subscribers {
		if err := s.v.Complete(); err != nil {
			return err
		}
	}
	return nil
}

// sampleEvery is the sampling interval for delivery latency. Reading the clock for every record would cost more
// than the delivery.
const sampleEvery = 8

// fan holds the state shared by the writers and the subscribers.
type fan struct {
	*run
	times       *Latencies
	gate        *Gate
	subscribers []*subscriber
	// These fields measure stalls: "acked" between write acknowledgements, and "took" between deliveries to a
	// subscriber. Either may be nil.
	acked, took *pauses
	began, over time.Time
	// target is the number of records that each subscriber must receive, or 0 until writing has finished.
	target atomic.Uint64
}

// subscriber is one subscription with its verifier.
type subscriber struct {
	*fan
	index int
	sub   *client.Subscription
	v     *Verifier
}

// subscribe creates the subscribers, each on its own connection.
func (f *fan) subscribe(ctx context.Context) error {
	for i := range f.Subscribers {
		c, err := f.dial(ctx)
		if err != nil {
			return err
		}
		sub, err := c.Subscribe(ctx, f.names[0], client.FromStart())
		if err != nil {
			return err
		}
		f.subscribers = append(f.subscribers, &subscriber{
			fan: f, index: i, sub: sub, v: NewVerifier(f.content, f.ledger),
		})
	}
	return nil
}

// follow runs the write load and waits until the subscribers have received all records or stall.
func (f *fan) follow(ctx context.Context) error {
	f.began = time.Now()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var following sync.WaitGroup
	for _, s := range f.subscribers {
		following.Go(func() {
			if err := s.take(); err != nil {
				cancel(err)
			}
		})
	}
	finished := make(chan struct{})
	l := &load{run: f.run, records: f.Records, times: NewLatencies(), gate: f.gate.Pass, acked: f.acked}
	_, err := l.write(ctx)
	go func() {
		defer close(finished)
		following.Wait()
	}()
	if err == nil {
		f.target.Store(max(f.ledger.Acked(), 1))
		f.await(finished)
	}
	f.over = time.Now()
	for _, s := range f.subscribers {
		_ = s.sub.Close()
	}
	<-finished
	return context.Cause(ctx)
}

// await waits for the subscribers to finish. It gives up if none makes progress for stallTimeout.
func (f *fan) await(finished <-chan struct{}) {
	ticks := time.NewTicker(10 * time.Millisecond)
	defer ticks.Stop()
	before, since := f.gate.Total(), time.Now()
	for {
		// A subscriber that read the last record before the final record count was known is still waiting for
		// more, so close it.
		for _, s := range f.subscribers {
			if f.gate.Read(s.index) >= f.target.Load() {
				_ = s.sub.Close()
			}
		}
		select {
		case <-finished:
			return
		case <-ticks.C:
		}
		switch now := f.gate.Total(); {
		case now != before:
			before, since = now, time.Now()
		case time.Since(since) > stallTimeout:
			return
		}
	}
}

// take receives records until it has all that were written, or the subscription is closed.
func (s *subscriber) take() error {
	for rec, err := range s.sub.All() {
		if err != nil {
			return err
		}
		if s.Verify {
			if err := s.v.Check(rec.Key, rec.Value); err != nil {
				return err
			}
		}
		s.took.beat()
		n := s.gate.Took(s.index)
		if n%sampleEvery == 0 {
			s.times.Add(s.index, time.Since(rec.Time))
		}
		if target := s.target.Load(); target > 0 && n >= target {
			return nil
		}
	}
	return nil
}
