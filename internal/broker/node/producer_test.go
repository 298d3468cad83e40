//go:build ci

package node_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/producers"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/internal/testing/testscale"
	"github.com/quirelog/quire/status"
)

// randomProducerID returns a fixed ID of the kind that unnamed producers choose at random, distinct for each n.
func randomProducerID(n int) batch.ProducerID {
	return producers.RandomID([16]byte{1: byte(n), 2: byte(n >> 8)})
}

// sequences returns a producer's batch with the sequence numbers first to last. Record n has the value "v<n>".
// The keys cycle through k0, k1 and k2, unless key is given.
func sequences(h batch.Producer, first, last uint64, key ...string) []byte {
	h.First = first
	if !h.KeyRange.Valid() || h.KeyRange == (keyspace.KeyRange{}) {
		h.KeyRange = keyspace.Full()
	}
	b := batch.NewBuilder(batch.Options{Producer: &h})
	for n := first; n <= last; n++ {
		k := fmt.Sprint("k", n%3)
		if key != nil {
			k = key[0]
		}
		if err := b.Add(&batch.Record{Key: []byte(k), Value: fmt.Append(nil, "v", n), Sequence: n}); err != nil {
			panic(err)
		}
	}
	return b.Finish()
}

// produceResult is the outcome of Produce.
type produceResult struct {
	leader.Result
	err error
}

func (a produceResult) String() string {
	switch {
	case a.err != nil:
		return string(status.CodeOf(a.err))
	case a.Duplicate:
		return "repeated"
	}
	return "appended"
}

func produceAsync(b *node.Broker, topic string, raw []byte) <-chan produceResult {
	ch := make(chan produceResult, 1)
	b.Topics.Produce(topics.ProduceRequest{Topic: topic, Batch: raw}, func(res leader.Result, err error) { ch <- produceResult{res, err} })
	return ch
}

// expectProduce appends a batch and checks the outcome. Like a real producer it retries no_quorum, which can
// occur on a slow machine while the range is recovering.
func expectProduce(t testing.TB, b *node.Broker, topic string, raw []byte, want string) produceResult {
	t.Helper()
	a := <-produceAsync(b, topic, bytes.Clone(raw))
	for tries := 1; tries < 10 && want != "no_quorum" && status.CodeOf(a.err) == status.NoQuorum; tries++ {
		a = <-produceAsync(b, topic, bytes.Clone(raw))
	}
	if a.String() != want {
		t.Fatalf("%v (%v), want %s", a, a.err, want)
	}
	return a
}

// A retried batch is deduplicated and gets its original result, across rolls, crashes, splits and merges.
func TestProducerRetryIsDeduplicated(t *testing.T) {
	fs := vfs.NewCrashableMem()
	var b *node.Broker
	crash := func() {
		left := fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50, RNG: rand.New(rand.NewPCG(1, 2))})
		_ = b.Close()
		fs = left
		b = open(t, fs)
	}
	ctx := context.Background()
	reshape := func(f func(context.Context, string) error) func() {
		return func() {
			if err := f(ctx, "t"); err != nil {
				t.Fatal(err)
			}
		}
	}
	split := reshape(func(ctx context.Context, name string) error { return b.Topics.Admin().SplitTopic(ctx, name, nil) })
	merge := reshape(func(ctx context.Context, name string) error { return b.Topics.Admin().MergeTopic(ctx, name) })
	roll := func() {
		for range 2 {
			if err := send(b, "t", numbered("filler", 0, 5000)); err != nil {
				t.Fatal(err)
			}
		}
	}
	for name, befall := range map[string][]func(){
		"nothing":                      nil,
		"a roll":                       {roll},
		"two rolls":                    {roll, roll},
		"a crash":                      {crash},
		"a roll and a crash":           {roll, crash, crash},
		"a split":                      {split},
		"a split and a crash":          {split, crash},
		"a crash and a split":          {crash, split},
		"a merge":                      {split, merge},
		"a merge of a split":           {split, split, merge, merge},
		"merges with crashes":          {split, crash, split, crash, merge, crash, merge, crash},
		"a merge after only a crash":   {split, crash, merge},
		"crashes with nothing between": {crash, crash, split, crash, crash},
	} {
		t.Run(name, func(t *testing.T) {
			fs = vfs.NewCrashableMem()
			b = open(t, fs)
			create(t, b, "t", map[string]string{"segment-bytes": "65536"})
			h := batch.Producer{ID: randomProducerID(1), Session: 1}
			first := expectProduce(t, b, "t", sequences(h, 1, 5, "k"), "appended")
			h.Prev = 5
			second := expectProduce(t, b, "t", sequences(h, 6, 9, "k"), "appended")
			for _, f := range befall {
				f()
			}
			if again := expectProduce(t, b, "t", sequences(h, 6, 9, "k"), "repeated"); again.AppendTime != second.AppendTime {
				t.Errorf("append time = %d, but the retry returned %d", second.AppendTime, again.AppendTime)
			}
			h.Prev = 0
			if again := expectProduce(t, b, "t", sequences(h, 1, 5, "k"), "repeated"); again.AppendTime != first.AppendTime {
				t.Errorf("append time = %d, but the retry returned %d", first.AppendTime, again.AppendTime)
			}
			h.Floor, h.Prev = 9, 9
			expectProduce(t, b, "t", sequences(h, 10, 12, "k"), "appended")
			expectProduce(t, b, "t", sequences(h, 10, 12, "k"), "repeated")
			h.Floor, h.Prev = 9, 13
			if a := <-produceAsync(b, "t", sequences(h, 14, 14, "k")); a.err == nil {
				t.Errorf("append after a sequence gap = %v, want an error", a)
			}

			var got []string
			all, _ := readAll(t, b, "t", logreader.Start{}, 0)
			for _, v := range all {
				if strings.HasPrefix(v, "v") {
					got = append(got, v)
				}
			}
			same(t, got, numbers(1, 13))
		})
	}
}

// Child ranges deduplicate batches that their parent appended, even before they have records of their own.
func TestChildRangesDeduplicateRetries(t *testing.T) {
	b := open(t, vfs.NewMem())
	create(t, b, "t", nil)
	h := batch.Producer{ID: randomProducerID(1), Session: 1}
	expectProduce(t, b, "t", sequences(h, 1, 5, "k"), "appended")
	for range 4 {
		if err := b.Topics.Admin().SplitTopic(context.Background(), "t", nil); err != nil {
			t.Fatal(err)
		}
		expectProduce(t, b, "t", sequences(h, 1, 5, "k"), "repeated")
	}
	if err := b.Topics.Admin().MergeTopic(context.Background(), "t"); err != nil {
		t.Fatal(err)
	}
	expectProduce(t, b, "t", sequences(h, 1, 5, "k"), "repeated")
}

// No response may depend on uncommitted records (I13). A duplicate waits for the original append and shares its
// outcome.
func TestDuplicateWaitsForCommit(t *testing.T) {
	fs := faultfs.New(faultfs.Config{})
	b := open(t, fs)
	create(t, b, "t", nil)
	h := batch.Producer{ID: randomProducerID(1), Session: 1}
	expectProduce(t, b, "t", sequences(h, 1, 1), "appended")

	hold, syncing := make(chan error), make(chan struct{}, 100)
	fs.SetInjector(func(op faultfs.Op) faultfs.Fault {
		if op.Kind != faultfs.SyncData {
			return faultfs.Fault{}
		}
		syncing <- struct{}{}
		return faultfs.Fault{Err: <-hold}
	})
	h.Prev = 1
	first := produceAsync(b, "t", sequences(h, 2, 2))
	<-syncing
	again := produceAsync(b, "t", sequences(h, 2, 2))
	early := produceAsync(b, "t", sequences(batch.Producer{ID: h.ID, Session: 1, Prev: 3}, 4, 4))
	old := produceAsync(b, "t", sequences(batch.Producer{ID: h.ID, Session: 0}, 9, 9))
	for what, ch := range map[string]<-chan produceResult{"a repetition": again, "an early one": early, "one of an old session": old} {
		select {
		case a := <-ch:
			close(hold)
			t.Fatalf("%s completed with %v before the records it depends on were committed", what, a)
		default:
		}
	}
	hold <- errors.New("input/output error")
	fs.SetInjector(nil)
	close(hold)
	for _, ch := range []<-chan produceResult{first, again, early, old} {
		if a := <-ch; a.String() != "store_failed" {
			t.Errorf("after a failed sync: %v", a)
		}
	}
	_ = b.Close()
	b = open(t, fs.Crash(faultfs.CrashOptions{}))
	expectProduce(t, b, "t", sequences(h, 2, 2), "appended") // the failed append did not survive the crash
	got, _ := readAll(t, b, "t", logreader.Start{}, 0)
	same(t, got, numbers(1, 3))
}

// A batch rejected by a full disk is not treated as a duplicate when it is retried.
func TestRetryAfterFullDiskIsNotDuplicate(t *testing.T) {
	fs := faultfs.New(faultfs.Config{Capacity: 3 << 20})
	b := open(t, fs)
	create(t, b, "t", nil)
	create(t, b, "big", nil)
	h := batch.Producer{ID: randomProducerID(1), Session: 1}
	expectProduce(t, b, "t", sequences(h, 1, 2), "appended")
	filler := strings.Repeat("x", 100<<10)
	for produce(b, "big", filler) == nil {
	}
	long := strings.Repeat("k", 4000)
	n := uint64(3)
	for ; ; n++ {
		h.Floor, h.Prev = n-1, n-1
		if a := <-produceAsync(b, "t", sequences(h, n, n, long)); a.err != nil {
			if a.String() != "disk_full" {
				t.Fatal(a.err)
			}
			break
		}
	}
	if err := b.Topics.Admin().DeleteTopic(context.Background(), "big"); err != nil {
		t.Fatal(err)
	}
	eventually(t, "an append after space returned", func() bool {
		a := <-produceAsync(b, "t", sequences(h, n, n, long))
		if a.err == nil && a.Duplicate {
			t.Error("retry of a rejected batch was treated as a duplicate")
		}
		return a.err == nil
	})
	expectProduce(t, b, "t", sequences(h, n, n, long), "repeated")
	got, _ := readAll(t, b, "t", logreader.Start{}, 0)
	same(t, got, numbers(1, int(n)+1))
}

// Producer state survives a power failure at any step of writing its snapshot to a new segment. Recovery uses
// the previous segment until the snapshot is complete.
func TestProducerSnapshotSurvivesPowerLoss(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		// Make each chunk of the snapshot a separate group commit.
		small := func(c *node.Config) { c.Store.RoundBytes = 64 << 10 }
		before := faultfs.New(faultfs.Config{})
		b := open(t, before, small)
		create(t, b, "t", nil)
		const producers, records = 80, 8000 // too large for one snapshot chunk
		last := func(n int) []byte {
			h := batch.Producer{ID: randomProducerID(n), Session: 1, First: 1, KeyRange: keyspace.Full()}
			raw := batch.NewBuilder(batch.Options{Producer: &h})
			for i := range uint64(records) {
				if err := raw.Add(&batch.Record{Key: []byte("k"), Sequence: 1 + 2*i}); err != nil {
					panic(err)
				}
			}
			return raw.Finish()
		}
		for n := range producers {
			expectProduce(t, b, "t", last(n), "appended")
		}
		if err := b.Close(); err != nil {
			t.Fatal(err)
		}
		for step := 1; ; step += testscale.Pick(3, 1) {
			fs := before.Clone()
			b := open(t, fs, small)
			steps := 0
			fs.SetInjector(func(op faultfs.Op) faultfs.Fault {
				// Count only segment files, because the number of journal writes varies between runs.
				if (op.Kind == faultfs.SyncData || op.Kind == faultfs.Write) && strings.Contains(op.Path, "/segments/") {
					if steps++; steps == step {
						return faultfs.Fault{Err: errors.New("input/output error")}
					}
				}
				return faultfs.Fault{}
			})
			err := produce(b, "t", "v1")
			_ = b.Close()
			b = open(t, fs.Crash(faultfs.CrashOptions{Survive: 100}))
			expectProduce(t, b, "t", last(0), "repeated")
			expectProduce(t, b, "t", last(producers-1), "repeated")
			_ = b.Close()
			if err == nil {
				if step < 6 {
					t.Errorf("only %d steps ran, want at least 5, including two state writes", step-1)
				}
				return
			}
		}
	})
}

// Batches that violate the producer protocol are rejected with specific errors.
func TestInvalidProducerBatchesAreRejected(t *testing.T) {
	b := open(t, vfs.NewMem())
	create(t, b, "t", nil)
	h := batch.Producer{ID: producers.NamedID([16]byte{9}), Session: 2}
	expectProduce(t, b, "t", sequences(h, 5, 5), "appended")
	old := h
	old.Session = 1
	expectProduce(t, b, "t", sequences(old, 6, 6), "producer_fenced")
	expectProduce(t, b, "t", sequences(h, 5, 5, "another key"), "repeated")
	h.Floor, h.Prev = 7, 7
	expectProduce(t, b, "t", sequences(h, 8, 8), "appended")
	back := h
	back.Floor, back.Prev = 3, 8
	expectProduce(t, b, "t", sequences(back, 9, 9), "appended") // a lower floor is ignored
	expectProduce(t, b, "t", sequences(batch.Producer{ID: h.ID, Session: 2}, 6, 6), "repeated")
	a := <-produceAsync(b, "t", sequences(batch.Producer{ID: h.ID, Session: 2}, 9, 11))
	var refusal *leader.Rejection
	if !errors.As(a.err, &refusal) || a.String() != "partial_duplicate" || fmt.Sprint(refusal.Appended) != "[9]" {
		t.Errorf("batch with one duplicate record = %v, want partial_duplicate", a.err)
	}
	narrow := batch.Producer{ID: randomProducerID(2), Session: 1, KeyRange: keyspace.KeyRange{First: 1, Last: 1}}
	expectProduce(t, b, "t", sequences(narrow, 1, 1), "invalid_argument")

	if err := b.Topics.Sessions().CloseProducer("no", randomProducerID(100), 1); status.CodeOf(err) != status.TopicNotFound {
		t.Errorf("CloseProducer on a missing topic = %v, want topic_not_found", err)
	}
}

// The state of a closed producer does not come back when the log is replayed.
func TestClosedProducerStaysClosedAfterRestart(t *testing.T) {
	fs := vfs.NewMem()
	b := open(t, fs)
	create(t, b, "t", nil)
	h := batch.Producer{ID: randomProducerID(1), Session: 1}
	expectProduce(t, b, "t", sequences(h, 1, 1), "appended")
	if err := b.Topics.Sessions().CloseProducer("t", h.ID, 1); err != nil {
		t.Fatal(err)
	}
	expectProduce(t, b, "t", sequences(h, 1, 1), "appended") // violates the protocol, but shows that the state is gone
	if err := b.Topics.Sessions().CloseProducer("t", h.ID, 1); err != nil {
		t.Fatal(err)
	}
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	b = open(t, fs)
	expectProduce(t, b, "t", sequences(h, 1, 1), "appended")
}

// The state of an unnamed producer expires two hours after its last use, by the log clock.
func TestProducerStateExpires(t *testing.T) {
	var elapsed atomic.Int64
	clock := func() time.Time { return time.Unix(1_700_000_000, elapsed.Load()) }
	b := open(t, vfs.NewMem(), func(c *node.Config) { c.Clock = clock })
	create(t, b, "t", nil)
	h := batch.Producer{ID: randomProducerID(1), Session: 1}
	expectProduce(t, b, "t", sequences(h, 1, 1), "appended")
	elapsed.Add(int64(producers.RandomLifetime - time.Second))
	expectProduce(t, b, "t", sequences(h, 1, 1), "repeated")
	elapsed.Add(int64(time.Second))
	expectProduce(t, b, "t", sequences(h, 1, 1), "appended")
}

// The broker never splits a batch with sequence numbers. It rejects the batch and returns the range boundaries.
func TestProducerBatchSpanningRangesIsRejected(t *testing.T) {
	b := open(t, vfs.NewMem())
	create(t, b, "t", nil)
	h := batch.Producer{ID: randomProducerID(1), Session: 1}
	keys := []string{"k0", "k1", "k2"}
	at := func(key string) ident.Position { return keyspace.PositionOf([]byte(key)) }
	slices.SortFunc(keys, func(x, y string) int { return cmp.Compare(at(x), at(y)) })
	if err := b.Topics.Admin().SplitTopic(context.Background(), "t", []byte(keys[1])); err != nil {
		t.Fatal(err)
	}
	a := <-produceAsync(b, "t", sequences(h, 1, 3))
	var refusal *leader.Rejection
	if !errors.As(a.err, &refusal) || refusal.Err.Code != status.RangeMoved || fmt.Sprint(refusal.Cuts) != fmt.Sprint([]ident.Position{at(keys[1])}) {
		t.Fatalf("%v, with %v", a.err, refusal)
	}
	// The same applies if the batch's predecessor may be in the other range.
	h.Prev = 2
	if a := <-produceAsync(b, "t", sequences(h, 3, 3, keys[2])); !errors.As(a.err, &refusal) || len(refusal.Cuts) != 1 {
		t.Errorf("got %v, want an error with the range boundary", a.err)
	}
	got, _ := readAll(t, b, "t", logreader.Start{}, 0)
	same(t, got, nil)
}
