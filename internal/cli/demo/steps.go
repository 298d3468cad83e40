package demo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/cli/devcluster"
)

// start starts the broker and creates the topics.
func (r *run) start(ctx context.Context) (s Step, err error) {
	if err := r.launch(ctx); err != nil {
		return s, err
	}
	for _, topic := range []string{mainTopic, liveTopic, rangesTopic, crashTopic} {
		if _, err := r.client.Admin().CreateTopic(ctx, topic, client.TopicConfig{}); err != nil {
			return s, err
		}
	}
	s = Step{Name: "start", Title: "1  Start a broker in a separate process"}
	s.addLine("pid %d at %s, ready after %s", r.broker.PID(), r.broker.Addr, formatDuration(r.broker.Recovery))
	s.addLine("default settings: every write is on stable storage before it is acknowledged")
	s.Facts = map[string]any{"pid": r.broker.PID(), "ready_us": micros(r.broker.Recovery)}
	return s, nil
}

// startTimeout is how long the broker may take to become ready.
const startTimeout = 30 * time.Second

// launch starts a broker on the data directory and connects to it.
func (r *run) launch(ctx context.Context) (err error) {
	line := append(r.Program[:len(r.Program):len(r.Program)], "--data", r.Dir, "--http", "off")
	if r.broker, err = devcluster.Launch(ctx, devcluster.Command{Line: line, Env: r.Env, Log: r.log}, startTimeout); err != nil {
		return err
	}
	r.client, err = client.Dial(ctx, r.broker.Addr, client.WithName("quire-demo"))
	return err
}

// load writes all earthquakes.
func (r *run) load(ctx context.Context) (s Step, err error) {
	q := r.quakes
	bar := r.meter("loading", len(q.records))
	defer bar.End()
	producer := r.client.NewProducer(mainTopic)
	var acked atomic.Int64
	begin := time.Now()
	for i := range q.records {
		if err := producer.Send(ctx, q.records[i], func(err error) {
			if err == nil {
				bar.Set(acked.Add(1))
			}
		}); err != nil {
			return s, errors.Join(err, producer.Close(ctx))
		}
	}
	if err := producer.Close(ctx); err != nil {
		return s, err
	}
	took := time.Since(begin)
	s = Step{Name: "load", Title: "2  Load the earthquakes of 2016, keyed by the reporting network"}
	s.addLine("%s records, %s, acknowledged in %s: %s", count(len(q.records)), size(q.bytes), formatDuration(took),
		rate(len(q.records), took))
	s.Facts = map[string]any{"records": len(q.records), "bytes": q.bytes, "us": micros(took)}
	return s, nil
}

// cursorAfter is the number of records after which readBack saves a cursor.
const cursorAfter = 10_000

// readBack reads all records and verifies them.
func (r *run) readBack(ctx context.Context) (s Step, err error) {
	bar := r.meter("reading", len(r.quakes.records))
	defer bar.End()
	begin := time.Now()
	reading, err := r.client.Read(ctx, mainTopic, client.FromStart())
	if err != nil {
		return s, err
	}
	seen := newVerifier(r.quakes)
	for rec, err := range reading.All() {
		if err != nil {
			return s, err
		}
		if err := seen.check(rec); err != nil {
			return s, err
		}
		if seen.read == cursorAfter {
			r.kept.cursor, r.kept.seen = reading.Cursor(), seen.clone()
		}
		bar.Set(int64(seen.read))
	}
	took := time.Since(begin)
	if seen.read != len(r.quakes.records) {
		return s, violation("read %d records, want %d", seen.read, len(r.quakes.records))
	}
	s = Step{Name: "read", Title: "3  Read the records back and verify them"}
	s.addLine("%s records in %s: each once, byte for byte, in order within each of %d keys",
		count(seen.read), formatDuration(took), len(r.quakes.perKey))
	s.addLine("one key has %s", r.largestKeys())
	s.Facts = map[string]any{"records": seen.read, "keys": len(r.quakes.perKey), "us": micros(took)}
	return s, nil
}

// largestKeys describes the key with the most records, to show the skew.
func (r *run) largestKeys() string {
	keys := make([]string, 0, len(r.quakes.perKey))
	for key := range r.quakes.perKey {
		keys = append(keys, key)
	}
	slices.SortFunc(keys, func(x, y string) int {
		return cmp.Or(len(r.quakes.perKey[y])-len(r.quakes.perKey[x]), strings.Compare(x, y))
	})
	largest := keys[0]
	n := len(r.quakes.perKey[largest])
	return fmt.Sprintf("a third of the load: %s records have the key %q", count(n), largest)
}

// end returns the closing step.
func (r *run) end() Step {
	took := time.Since(r.started)
	s := Step{Name: "end", Title: "All checks passed in " + formatDuration(took)}
	s.addLine("data: %s", Source)
	s.addLine("next: `quire serve`, then `quire topic create orders`, `quire produce orders` and `quire consume orders`")
	s.Facts = map[string]any{"us": micros(took), "source": Source}
	return s
}
