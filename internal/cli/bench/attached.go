package bench

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

// attachedReaders is both the number of group members and the number of queue workers.
const attachedReaders = 2

// attached is a consumer group and a key-ordered queue that read a topic while its ranges are split and merged.
type attached struct {
	*run
	group, queue *follower
	reading      errgroup.Group
	// written is set when the writers have finished.
	written atomic.Bool
}

// follower verifies the records received by all readers of the group or the queue: each exactly once, and in
// order per key.
type follower struct {
	*pauses
	mu  sync.Mutex
	v   *Verifier
	got time.Time
}

// attach starts the group members and queue workers. They run until ctx is canceled or finish is called.
func (r *run) attach(ctx context.Context) (*attached, error) {
	follow := func() *follower {
		return &follower{pauses: newPauses(), v: NewVerifier(r.content, r.ledger), got: time.Now()}
	}
	a := &attached{run: r, group: follow(), queue: follow()}
	if _, err := r.clients[0].Queue(r.names[0], readerName).Alter(ctx, map[string]string{"order": "key"}); err != nil {
		return nil, err
	}
	for range attachedReaders {
		if _, err := r.dial(ctx); err != nil {
			return nil, err
		}
	}
	for _, c := range r.clients[len(r.clients)-attachedReaders:] {
		a.reading.Go(func() error { return a.poll(ctx, c) })
		a.reading.Go(func() error { return a.claim(ctx, c.Queue(r.names[0], readerName)) })
	}
	return a, nil
}

// poll runs one group member.
func (a *attached) poll(ctx context.Context, c *client.Client) error {
	m, err := c.Group(a.names[0], readerName).Join(ctx, client.PollMaxWait(pollWait))
	if err != nil {
		return err
	}
	defer m.Close()
	for a.more(a.group) {
		recs, err := m.Poll(ctx)
		if err != nil {
			return err
		}
		if err := a.group.take(recs); err != nil {
			return err
		}
	}
	return m.Commit(ctx) // otherwise the last records would be redelivered to the other member
}

// claim runs one queue worker.
func (a *attached) claim(ctx context.Context, q *client.Queue) error {
	worker := &quireQueue{q: q, wait: pollWait}
	for a.more(a.queue) {
		recs, err := worker.Claim(ctx, client.MaxClaim)
		if err == nil {
			err = a.queue.take(recs)
		}
		if err == nil && len(recs) > 0 {
			err = worker.Ack(ctx)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// more reports whether the group or queue tracked by f should keep reading: either the writers are still
// running, or records remain and reading has not stalled.
func (a *attached) more(f *follower) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return !a.written.Load() || f.v.Read() < a.ledger.Acked() && time.Since(f.got) < stallTimeout
}

func (f *follower) take(recs []record.Record) error {
	if len(recs) == 0 {
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.beat()
	f.got = time.Now()
	for i := range recs {
		if err := f.v.Check(recs[i].Key, recs[i].Value); err != nil {
			return err
		}
	}
	return nil
}

// finish waits for the readers and verifies that both the group and the queue received every record.
func (a *attached) finish() error {
	a.written.Store(true)
	if err := a.reading.Wait(); err != nil {
		return err
	}
	if err := a.group.v.Complete(); err != nil {
		return err
	}
	return a.queue.v.Complete()
}
