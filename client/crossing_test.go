package client_test

import (
	"context"
	"fmt"
	"iter"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/testing/testscale"
	"github.com/quirelog/quire/record"
)

// tally checks the records read from a load. Each must arrive exactly once, and in key order if the reader
// guarantees that.
type tally struct {
	mu        sync.Mutex
	rng       *rand.Rand
	last      map[string]int
	seen      map[int]bool
	unordered bool
}

func (y *tally) take(rec record.Record) error {
	y.mu.Lock()
	defer y.mu.Unlock()
	i, err := strconv.Atoi(string(rec.Value))
	if err != nil || string(rec.Key) != string(keyOf(i)) {
		return fmt.Errorf("record %q of key %q was read and never written", rec.Value, rec.Key)
	}
	if y.seen[i] {
		return fmt.Errorf("record %d came twice", i)
	}
	y.seen[i] = true
	due, some := y.last[string(rec.Key)]
	if due += loadKeys + 1; !some {
		due = i % (loadKeys + 1)
	}
	if y.last[string(rec.Key)] = i; i != due && rec.Key != nil && !y.unordered {
		return fmt.Errorf("record %d of key %s came where %d was due", i, rec.Key, due)
	}
	return nil
}

// read returns the number of records read.
func (y *tally) read() int {
	y.mu.Lock()
	defer y.mu.Unlock()
	return len(y.seen)
}

// first consumes up to n records of an iteration.
func (y *tally) first(n int, all iter.Seq2[record.Record, error]) error {
	for rec, err := range all {
		if err == nil {
			err = y.take(rec)
		}
		if n--; err != nil || n == 0 {
			return err
		}
	}
	return nil
}

// few returns the number of records after which to abandon a reader.
func (y *tally) few() int {
	y.mu.Lock()
	defer y.mu.Unlock()
	return 1 + y.rng.IntN(200)
}

// shortReadings lists ways to read briefly, each resuming from the previous cursor.
var shortReadings = map[string]func(context.Context, *client.Client, client.From, *tally) (next string, err error){
	"read": func(ctx context.Context, c *client.Client, from client.From, y *tally) (string, error) {
		r, err := c.Read(ctx, "numbers", from)
		if err != nil {
			return "", err
		}
		err = y.first(0, r.All())
		return r.Cursor(), err
	},
	"read and leave": func(ctx context.Context, c *client.Client, from client.From, y *tally) (string, error) {
		r, err := c.Read(ctx, "numbers", from)
		if err != nil {
			return "", err
		}
		err = y.first(y.few(), r.All())
		return r.Cursor(), err
	},
	"fetch": func(ctx context.Context, c *client.Client, from client.From, y *tally) (string, error) {
		f, err := c.Fetch(ctx, "numbers", from, client.FetchMaxRecords(y.few()))
		for _, rec := range f.Records {
			if err == nil {
				err = y.take(rec)
			}
		}
		return f.Cursor, err
	},
	"subscribe": func(ctx context.Context, c *client.Client, from client.From, y *tally) (string, error) {
		ctx, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
		defer cancel()
		s, err := c.Subscribe(ctx, "numbers", from)
		if err != nil {
			return "", err
		}
		defer s.Close()
		if err = y.first(y.few(), s.All()); ctx.Err() != nil {
			err = nil // no more records
		}
		return s.Cursor(), err
	},
}

// Members join and leave while ranges are split and merged and the broker restarts. No member blocks forever on
// a part of a range that another member has read.
func TestGroupCrossesSplitsAndMerges(t *testing.T) {
	t.Parallel()
	crossing(t, func(r *restartable, round int) {
		if r.splitOrMerge(round); round%5 >= 3 {
			r.restart()
		}
	}, func(ctx context.Context, c *client.Client, y *tally) error {
		var members errgroup.Group
		for range 3 {
			members.Go(func() error { return y.member(ctx, c) })
		}
		return members.Wait()
	})
}

// member joins a group and reads for a while.
func (y *tally) member(ctx context.Context, c *client.Client) error {
	m, err := c.Group("numbers", "g").Join(ctx, client.PollMaxWait(50*time.Millisecond))
	if err != nil {
		return err
	}
	for range 1 + y.few()/20 {
		recs, err := m.PollMax(ctx, y.few())
		for _, rec := range recs {
			if err == nil {
				err = y.take(rec)
			}
		}
		if err != nil {
			return err
		}
	}
	if err := m.Commit(ctx); err != nil {
		return err
	}
	return m.Close()
}

// A queue delivers each record once while ranges are split and merged.
func TestQueueCrossesSplitsAndMerges(t *testing.T) {
	t.Parallel()
	crossing(t, (*restartable).splitOrMerge, func(ctx context.Context, c *client.Client, y *tally) error {
		y.unordered = true
		q := c.Queue("numbers", "q")
		jobs, err := q.Claim(ctx, y.few(), client.ClaimMaxWait(50*time.Millisecond))
		receipts := make([]string, len(jobs))
		for i, job := range jobs {
			if receipts[i] = job.Receipt; err == nil {
				err = y.take(job.Record)
			}
		}
		if err != nil || len(jobs) == 0 {
			return err
		}
		return q.Ack(ctx, receipts...)
	})
}

// crossing calls read repeatedly until it has read everything that a producer wrote, while faults are injected
// into the broker and the topic's ranges.
func crossing(t *testing.T, befall func(r *restartable, round int), read func(context.Context, *client.Client, *tally) error) {
	r := startBroker(t)
	c := r.client()
	if _, err := c.Admin().CreateTopic(t.Context(), "numbers", client.TopicConfig{}); err != nil {
		t.Fatal(err)
	}
	// Without a buffer most acknowledgements go uncounted, so each round has many more records.
	l := &load{acks: make(chan int, testscale.Pick(50, 0))}
	stop, written := make(chan struct{}), make(chan int, 1)
	var running sync.WaitGroup
	defer running.Wait()
	running.Go(func() {
		p := r.client().NewProducer("numbers", client.ProducerBatchRecords(20), client.ProducerMaxBuffered(32<<10))
		l.run(t, p, stop)
		if err := p.Close(t.Context()); err != nil {
			t.Error(err)
		}
		written <- l.next
	})
	running.Go(func() {
		defer close(stop)
		for round := range testscale.Pick(8, 20) {
			for range 100 {
				<-l.acks
			}
			befall(r, round)
		}
	})
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	y := &tally{rng: rand.New(rand.NewPCG(1, 2)), last: map[string]int{}, seen: map[int]bool{}}
	for all := -1; y.read() != all; {
		select {
		case all = <-written:
		default:
		}
		if err := read(ctx, c, y); err != nil {
			t.Fatalf("after %d records: %v", y.read(), err)
		}
	}
}
