//go:build ci

package node_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/internal/testing/testscale"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// numbered returns a batch for one key whose values are the numbers in [from, to).
func numbered(key string, from, to int) []byte {
	b := batch.NewBuilder(batch.Options{})
	for i := from; i < to; i++ {
		if err := b.AddRecord(&record.Record{Key: []byte(key), Value: fmt.Append(nil, i)}); err != nil {
			panic(err)
		}
	}
	return b.Finish()
}

// tally counts the records read per key, and checks their order.
type tally map[string]int

func (y tally) take(t testing.TB, d logreader.Delivery) {
	t.Helper()
	each(t, d, func(v *batch.View) {
		key, n := string(v.Key), 0
		if _, err := fmt.Sscan(string(v.Value), &n); err != nil {
			t.Fatal(err)
		}
		if n != y[key] {
			t.Fatalf("key %s: got record %d, want %d", key, n, y[key])
		}
		y[key]++
	})
}

// drain reads to the end and returns the final cursor.
func (y tally) drain(t testing.TB, b *node.Broker, topic string, start logreader.Start, max int) string {
	t.Helper()
	for {
		d, err := b.Logs.Fetch(context.Background(), logreader.FetchRequest{Topic: topic, Start: start, MaxRecords: max})
		if err != nil {
			t.Fatal(err)
		}
		if d.Gap != nil {
			t.Fatalf("unexpected gap: %+v", d.Gap)
		}
		y.take(t, d)
		if len(d.Slices) == 0 && d.AtEnd {
			return d.Cursor
		}
		start = logreader.Start{Kind: logreader.StartCursor, Cursor: d.Cursor}
	}
}

func send(b *node.Broker, topic string, raw []byte) error {
	ch := make(chan error, 1)
	b.Topics.Produce(topics.ProduceRequest{Topic: topic, Batch: raw}, func(_ leader.Result, err error) { ch <- err })
	return <-ch
}

func activeRangesOf(t testing.TB, b *node.Broker, topic string) int {
	t.Helper()
	d, err := b.Health.DescribeTopic(context.Background(), topic)
	if err != nil {
		t.Fatal(err)
	}
	n := 0
	for _, r := range d.Ranges {
		if len(r.Children) == 0 {
			n++
		}
	}
	return n
}

// A cursor stays valid across splits, merges and restarts. Each key's records are read once and in order.
func TestCursorSurvivesSplitsAndMerges(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		b := open(t, fs)
		create(t, b, "t", nil)
		ctx := context.Background()
		written := tally{}
		rng := rand.New(rand.NewPCG(1, 2))
		write := func() {
			for range 40 {
				key := fmt.Sprint("k", rng.IntN(20))
				n := 1 + rng.IntN(5)
				if err := send(b, "t", numbered(key, written[key], written[key]+n)); err != nil {
					t.Fatal(err)
				}
				written[key] += n
			}
		}
		type reader struct {
			seen   tally
			cursor string
		}
		var readers []*reader
		for step := range testscale.Pick(12, 30) {
			write()
			d, err := b.Logs.Fetch(ctx, logreader.FetchRequest{Topic: "t", MaxRecords: 1 + rng.IntN(100)})
			if err != nil {
				t.Fatal(err)
			}
			r := &reader{tally{}, d.Cursor}
			r.seen.take(t, d)
			readers = append(readers, r)
			switch rng.IntN(5) {
			case 4:
				err = b.Topics.Admin().RestripeTopic(ctx, "t")
			case 0, 1:
				err = b.Topics.Admin().SplitTopic(ctx, "t", nil)
			case 2:
				if activeRangesOf(t, b, "t") > 1 {
					err = b.Topics.Admin().MergeTopic(ctx, "t")
				}
			case 3:
				if err := b.Close(); err != nil {
					t.Fatal(err)
				}
				b = open(t, fs)
			}
			if err != nil {
				t.Fatalf("step %d: %v", step, err)
			}
		}
		write()
		for i, r := range readers {
			r.seen.drain(t, b, "t", logreader.Start{Kind: logreader.StartCursor, Cursor: r.cursor}, 1+rng.IntN(50))
			if fmt.Sprint(r.seen) != fmt.Sprint(written) {
				t.Errorf("reader %d saw %v, want %v", i, r.seen, written)
			}
		}
	})
}

// Appends that run concurrently with splits and merges all succeed, exactly once and in order per key.
func TestAppendsSurviveSplitsAndMerges(t *testing.T) {
	b := open(t, vfs.NewMem())
	create(t, b, "t", map[string]string{"segment-bytes": "65536"})
	ctx := context.Background()
	const writers, each = 8, 300
	var wg sync.WaitGroup
	for w := range writers {
		wg.Go(func() {
			key := fmt.Sprint("w", w)
			var pipeline sync.WaitGroup
			for i := range each {
				pipeline.Add(1)
				b.Topics.Produce(topics.ProduceRequest{Topic: "t", Batch: numbered(key, i, i+1)}, func(_ leader.Result, err error) {
					if err != nil {
						t.Errorf("append %d of %s: %v", i, key, err)
					}
					pipeline.Done()
				})
			}
			pipeline.Wait()
		})
	}
	for i := range 12 {
		var err error
		if i%3 == 2 {
			err = b.Topics.Admin().MergeTopic(ctx, "t")
		} else {
			err = b.Topics.Admin().SplitTopic(ctx, "t", nil)
		}
		if err != nil {
			t.Error(err)
		}
	}
	wg.Wait()
	seen := tally{}
	seen.drain(t, b, "t", logreader.Start{}, 0)
	for w := range writers {
		if n := seen[fmt.Sprint("w", w)]; n != each {
			t.Errorf("writer %d: %d records, want %d", w, n, each)
		}
	}
}

// Appends that arrive while a range is frozen are queued and keep their order.
func TestQueuedAppendsKeepOrderAcrossSplit(t *testing.T) {
	fs := faultfs.New(faultfs.Config{})
	b := open(t, fs)
	create(t, b, "t", nil)
	if err := send(b, "t", numbered("k", 0, 1)); err != nil {
		t.Fatal(err)
	}
	hold, syncing := make(chan struct{}), make(chan struct{}, 100)
	fs.SetInjector(func(op faultfs.Op) faultfs.Fault {
		if op.Kind == faultfs.SyncData {
			syncing <- struct{}{}
			<-hold
		}
		return faultfs.Fault{}
	})
	split := make(chan error, 1)
	go func() { split <- b.Topics.Admin().SplitTopic(context.Background(), "t", nil) }()
	<-syncing // the range is frozen, and its segment is being sealed
	const n = 20
	appended := make(chan error, n)
	for i := 1; i <= n; i++ {
		b.Topics.Produce(topics.ProduceRequest{Topic: "t", Batch: numbered("k", i, i+1)}, func(_ leader.Result, err error) { appended <- err })
	}
	close(hold)
	fs.SetInjector(nil)
	for range n {
		if err := <-appended; err != nil {
			t.Error(err)
		}
	}
	if err := <-split; err != nil {
		t.Error(err)
	}
	seen := tally{}
	seen.drain(t, b, "t", logreader.Start{}, 0)
	if seen["k"] != n+1 {
		t.Errorf("%d records, want %d", seen["k"], n+1)
	}
}

// A batch with keys from several ranges is split among them.
func TestBatchMaySpanRanges(t *testing.T) {
	b := open(t, vfs.NewMem())
	create(t, b, "t", nil)
	ctx := context.Background()
	for range 3 {
		if err := b.Topics.Admin().SplitTopic(ctx, "t", nil); err != nil {
			t.Fatal(err)
		}
	}
	raw := batch.NewBuilder(batch.Options{Compression: batch.S2})
	for i := range 100 {
		rec := &record.Record{Key: fmt.Append(nil, "k", i%10), Value: fmt.Append(nil, i/10)}
		if err := raw.AddRecord(rec); err != nil {
			t.Fatal(err)
		}
	}
	if err := send(b, "t", raw.Finish()); err != nil {
		t.Fatal(err)
	}
	seen := tally{}
	seen.drain(t, b, "t", logreader.Start{}, 7)
	for i := range 10 {
		if n := seen[fmt.Sprint("k", i)]; n != 10 {
			t.Errorf("key %d: %d records, want 10", i, n)
		}
	}
}

// Batches without keys are spread evenly over the ranges.
func TestKeylessBatchesSpread(t *testing.T) {
	b := open(t, vfs.NewMem())
	create(t, b, "t", nil)
	for range 3 {
		if err := b.Topics.Admin().SplitTopic(context.Background(), "t", nil); err != nil {
			t.Fatal(err)
		}
	}
	for range 40 {
		raw := batch.NewBuilder(batch.Options{})
		if err := raw.AddRecord(&record.Record{Value: []byte("v")}); err != nil {
			t.Fatal(err)
		}
		if err := send(b, "t", raw.Finish()); err != nil {
			t.Fatal(err)
		}
	}
	d, err := b.Health.DescribeTopic(context.Background(), "t")
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range d.Ranges {
		if len(r.Children) == 0 && r.Records != 10 {
			t.Errorf("range %v has %d records, want 10", r.ID, r.Records)
		}
	}
}

// A split without a key divides the recent load, so both children get a substantial share even if one key has
// half of the writes.
func TestSplitHalvesLoad(t *testing.T) {
	b := open(t, vfs.NewMem())
	create(t, b, "t", nil)
	for i := range 100 {
		for _, key := range []string{"hot", fmt.Sprint("k", i)} {
			if err := send(b, "t", numbered(key, i, i+1)); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := b.Topics.Admin().SplitTopic(context.Background(), "t", nil); err != nil {
		t.Fatal(err)
	}
	for i := range 100 {
		for _, key := range []string{"hot", fmt.Sprint("k", i)} {
			if err := send(b, "t", numbered(key, i, i+1)); err != nil {
				t.Fatal(err)
			}
		}
	}
	d, err := b.Health.DescribeTopic(context.Background(), "t")
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range d.Ranges[1:] {
		if r.Records < 50 {
			t.Errorf("range %v got %d of 200 records", r.ID, r.Records)
		}
	}
}

func TestInvalidSplitsAndMergesAreRejected(t *testing.T) {
	b := open(t, vfs.NewMem())
	create(t, b, "t", nil)
	ctx := context.Background()
	if err := b.Topics.Admin().MergeTopic(ctx, "t"); status.CodeOf(err) != status.InvalidArgument {
		t.Errorf("merge of one range: %v", err)
	}
	if err := b.Topics.Admin().SplitTopic(ctx, "none", nil); status.CodeOf(err) != status.TopicNotFound {
		t.Errorf("split of a missing topic = %v, want topic_not_found", err)
	}
	if err := b.Topics.Admin().SplitTopic(ctx, "t", []byte("k")); err != nil {
		t.Fatal(err)
	}
	if err := b.Topics.Admin().SplitTopic(ctx, "t", []byte("k")); status.CodeOf(err) != status.InvalidArgument {
		t.Errorf("split at a range boundary = %v, want invalid_argument", err)
	}
	produceAll(t, b, "t", numbers(0, 10))
}

// Concurrent splits and merges all terminate and leave the topic usable.
func TestConcurrentSplitsAndMerges(t *testing.T) {
	b := open(t, vfs.NewMem())
	create(t, b, "t", nil)
	var wg sync.WaitGroup
	for i := range 8 {
		wg.Go(func() {
			for range 10 {
				var err error
				if i%2 == 0 {
					err = b.Topics.Admin().SplitTopic(context.Background(), "t", nil)
				} else {
					err = b.Topics.Admin().MergeTopic(context.Background(), "t")
				}
				switch status.CodeOf(err) {
				case "", status.Unavailable, status.InvalidArgument:
				default:
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	produceAll(t, b, "t", numbers(0, 100))
	got, _ := readAll(t, b, "t", logreader.Start{}, 0)
	if len(got) != 100 {
		t.Errorf("%d records, want 100", len(got))
	}
}

// After a power failure at any point of a split or merge, the topic has all its records and accepts appends.
func TestSplitAndMergeSurvivePowerLoss(t *testing.T) {
	for seed := range uint64(40) {
		fs := faultfs.New(faultfs.Config{Seed: seed})
		b := open(t, fs)
		create(t, b, "t", nil)
		written := tally{}
		write := func(b *node.Broker) {
			for i := range 6 {
				key := fmt.Sprint("k", i)
				if err := send(b, "t", numbered(key, written[key], written[key]+2)); err != nil {
					t.Fatal(err)
				}
				written[key] += 2
			}
		}
		write(b)
		if seed%2 == 1 {
			if err := b.Topics.Admin().SplitTopic(context.Background(), "t", nil); err != nil {
				t.Fatal(err)
			}
			write(b)
		}
		// Crash after a seed-dependent number of disk operations.
		fs.CrashAt(fs.Changes() + int64(seed/2) + 1)
		if seed%2 == 0 {
			_ = b.Topics.Admin().SplitTopic(context.Background(), "t", nil) // either outcome is valid
		} else {
			_ = b.Topics.Admin().MergeTopic(context.Background(), "t")
		}
		image := fs.Crash(faultfs.CrashOptions{})
		after := open(t, image)
		write(after)
		seen := tally{}
		seen.drain(t, after, "t", logreader.Start{}, 3)
		if fmt.Sprint(seen) != fmt.Sprint(written) {
			t.Errorf("seed %d: read %v, want %v", seed, seen, written)
		}
	}
}

// A restripe opens a new segment in each active range.
func TestRestripeRollsAllRanges(t *testing.T) {
	b := open(t, vfs.NewMem())
	create(t, b, "t", nil)
	ctx := context.Background()
	if err := b.Topics.Admin().SplitTopic(ctx, "t", nil); err != nil {
		t.Fatal(err)
	}
	segments := func() (n int) {
		d, err := b.Health.DescribeTopic(ctx, "t")
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range d.Ranges {
			n += len(r.Segments)
		}
		return n
	}
	for i := range 20 {
		if err := send(b, "t", numbered(fmt.Sprint("k", i), 0, 1)); err != nil {
			t.Fatal(err)
		}
	}
	before := segments()
	if err := b.Topics.Admin().RestripeTopic(ctx, "t"); err != nil {
		t.Fatal(err)
	}
	if now := segments(); now != before+2 {
		t.Errorf("got %d segments, want 2 more than %d", now, before)
	}
	if err := b.Topics.Admin().RestripeTopic(ctx, "no"); status.CodeOf(err) != status.TopicNotFound {
		t.Errorf("restripe of a missing topic = %v, want topic_not_found", err)
	}
}

// A split beyond max-ranges is rejected before any segment is sealed.
func TestSplitRespectsMaxRanges(t *testing.T) {
	b := open(t, vfs.NewMem())
	create(t, b, "t", map[string]string{"max-ranges": "3"})
	ctx := context.Background()
	for range 2 {
		if err := b.Topics.Admin().SplitTopic(ctx, "t", nil); err != nil {
			t.Fatal(err)
		}
	}
	if err := send(b, "t", numbered("k", 0, 1)); err != nil {
		t.Fatal(err)
	}
	before, err := b.Health.DescribeTopic(ctx, "t")
	if err != nil {
		t.Fatal(err)
	}
	if err := b.Topics.Admin().SplitTopic(ctx, "t", nil); status.CodeOf(err) != status.LimitReached {
		t.Errorf("split beyond the limit of 3 ranges = %v, want limit_reached", err)
	}
	after, err := b.Health.DescribeTopic(ctx, "t")
	if err != nil || fmt.Sprint(after.Ranges) != fmt.Sprint(before.Ranges) {
		t.Errorf("rejected split changed the ranges from %v to %v, %v", before.Ranges, after.Ranges, err)
	}
	if _, err := b.Topics.Admin().AlterTopic(ctx, "t", map[string]string{"max-ranges": "1"}); err != nil {
		t.Fatal(err)
	}
	if err := b.Topics.Admin().MergeTopic(ctx, "t"); err != nil || activeRangesOf(t, b, "t") != 2 {
		t.Errorf("a merge above the limit: %v", err)
	}
}
