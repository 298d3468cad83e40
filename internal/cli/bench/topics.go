package bench

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// createConcurrency is the number of topics created concurrently, which lets the broker batch their syncs.
const createConcurrency = 64

// createTopics creates the topics. Their names include the seed, to avoid collisions with other runs.
func (r *run) createTopics(ctx context.Context) error {
	r.progressf("creating %d topic(s)", r.Topics)
	r.names = make([]string, r.Topics)
	for i := range r.names {
		r.names[i] = fmt.Sprintf("bench-%x-%d", r.Seed, i)
	}
	settings := map[string]string{"fsync": r.Fsync}
	if r.Ranges > int(catalog.DefaultSettings().MaxRanges) {
		settings["max-ranges"] = strconv.Itoa(r.Ranges)
	}
	cfg := client.TopicConfig{Settings: settings, Type: r.shape.topic}
	return r.eachTopic(ctx, func(ctx context.Context, name string) error {
		_, err := r.clients[0].Admin().CreateTopic(ctx, name, cfg)
		// Split the topic until it has the requested number of ranges. While it is empty, the splits divide the
		// keyspace evenly.
		for n := 1; n < r.Ranges && err == nil; n++ {
			err = r.clients[0].Admin().SplitTopic(ctx, name, nil)
		}
		return err
	})
}

// deleteTopics deletes the run's topics, even if the run's context was canceled.
func (r *run) deleteTopics() error {
	if len(r.clients) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), stallTimeout)
	defer cancel()
	return r.eachTopic(ctx, func(ctx context.Context, name string) error {
		return r.clients[0].Admin().DeleteTopic(ctx, name)
	})
}

// eachTopic calls f for each topic with bounded concurrency, and stops at the first error.
func (r *run) eachTopic(ctx context.Context, f func(context.Context, string) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	names := make(chan string)
	var working sync.WaitGroup
	for range min(createConcurrency, len(r.names)) {
		working.Go(func() {
			for name := range names {
				if err := f(ctx, name); err != nil {
					cancel(err)
				}
			}
		})
	}
	for _, name := range r.names {
		select {
		case names <- name:
			continue
		case <-ctx.Done():
		}
		break
	}
	close(names)
	working.Wait()
	return context.Cause(ctx)
}

// verify reads back and checks all records, and returns how many it read.
func (r *run) verify(ctx context.Context) (there uint64, err error) {
	if !r.Verify {
		return 0, nil
	}
	r.progressf("reading back and verifying")
	v := NewVerifier(r.content, r.ledger)
	began := time.Now()
	for i, name := range r.names {
		v.Topic(i)
		if err := r.readTopic(ctx, r.clients[0], name, v.Check, nil); err != nil {
			return v.Read(), err
		}
	}
	if err := v.Complete(); err != nil {
		return v.Read(), err
	}
	r.progressf("verified %d records in %s", v.Read(), time.Since(began).Round(time.Millisecond))
	r.result.Verified = true
	return v.Read(), nil
}

// readTopic passes each record, up to the current end of a topic, to the "check" callback. The optional "at"
// callback is called after each record and can save the cursor.
func (r *run) readTopic(
	ctx context.Context, c *client.Client, name string, check func(key, value []byte) error, at func(*client.Reader),
) error {
	reading, err := c.Read(ctx, name, client.FromStart(), client.ReadReuseMemory())
	if err != nil {
		return err
	}
	for rec, err := range reading.All() {
		if err != nil {
			return err
		}
		if err := check(rec.Key, rec.Value); err != nil {
			return err
		}
		if at != nil {
			at(reading)
		}
	}
	return nil
}
