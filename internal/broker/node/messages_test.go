//go:build ci

package node_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/record"
)

// messages returns a batch with the given message IDs from a new producer, as a restarted program would send
// it.
func messages(producer int, ids ...string) []byte {
	b := batch.NewBuilder(batch.Options{Producer: &batch.Producer{ID: randomProducerID(producer), Session: 1, KeyRange: keyspace.Full()}})
	for i, id := range ids {
		rec := batch.Record{Key: []byte("key"), Value: []byte(id), Sequence: uint64(i + 1)}
		if id != "" {
			rec.Headers = []record.Header{record.MessageID(id)}
		}
		if err := b.Add(&rec); err != nil {
			panic(err)
		}
	}
	return b.Finish()
}

// Keyless records with a message ID are routed to the range that can deduplicate them, regardless of the
// producer or batch.
func TestKeylessMessagesAreDeduplicated(t *testing.T) {
	b := open(t, vfs.NewMem())
	create(t, b, "t", nil)
	batchOf := func(from, to int) []byte {
		out := batch.NewBuilder(batch.Options{})
		for n := from; n < to; n++ {
			rec := batch.Record{Value: fmt.Append(nil, "v", n), Headers: []record.Header{record.MessageID(fmt.Sprint("message ", n))}}
			if err := out.Add(&rec); err != nil {
				t.Fatal(err)
			}
		}
		return out.Finish()
	}
	expectProduce(t, b, "t", batchOf(0, 20), "appended")
	for range 3 {
		if err := b.Topics.Admin().SplitTopic(t.Context(), "t", nil); err != nil {
			t.Fatal(err)
		}
	}
	expectProduce(t, b, "t", batchOf(10, 30), "appended")
	expectProduce(t, b, "t", batchOf(0, 30), "repeated")
	got, _ := readAll(t, b, "t", logreader.Start{}, 0)
	slices.Sort(got)
	want := numbers(0, 30)
	slices.Sort(want)
	same(t, got, want)
}

// A restarted program resends its unacknowledged messages. Each is stored once, across splits, crashes, rolls
// and merges.
func TestMessageIDIsDeduplicated(t *testing.T) {
	fs := vfs.NewCrashableMem()
	b := open(t, fs)
	create(t, b, "t", map[string]string{"segment-bytes": "64KiB"})
	first := expectProduce(t, b, "t", messages(1, "a", "b"), "appended")
	again := expectProduce(t, b, "t", messages(2, "a", "b"), "repeated")
	if again.AppendTime != first.AppendTime || again.Version != first.Version {
		t.Errorf("first append returned %+v, but its retry returned %+v", first.Result, again.Result)
	}
	expectProduce(t, b, "t", messages(3, "b", "c", "", "c"), "appended")
	if err := b.Topics.Admin().SplitTopic(t.Context(), "t", nil); err != nil {
		t.Fatal(err)
	}
	expectProduce(t, b, "t", messages(4, "c"), "repeated")
	fs = fs.CrashClone(vfs.CrashCloneCfg{})
	b = open(t, fs)
	expectProduce(t, b, "t", messages(5, "a"), "repeated")
	expectProduce(t, b, "t", messages(6, "d"), "appended")
	if err := b.Topics.Admin().RestripeTopic(t.Context(), "t"); err != nil { // the new segment starts with a deduplication snapshot
		t.Fatal(err)
	}
	expectProduce(t, b, "t", messages(7, "d"), "repeated")
	if err := b.Topics.Admin().MergeTopic(t.Context(), "t"); err != nil {
		t.Fatal(err)
	}
	expectProduce(t, b, "t", messages(8, "b", "d"), "repeated")
	got, _ := readAll(t, b, "t", logreader.Start{}, 0)
	if fmt.Sprint(got) != "[a b c  d]" {
		t.Errorf("the topic has %q", got)
	}
	if _, err := b.Topics.Admin().AlterTopic(t.Context(), "t", map[string]string{"duplicate-window": "0"}); err != nil {
		t.Fatal(err)
	}
	expectProduce(t, b, "t", messages(9, "d"), "appended")
}

// The deduplication snapshot at the start of each segment does not count towards the size at which it is
// rolled.
func TestSnapshotDoesNotFillSmallSegments(t *testing.T) {
	b := open(t, vfs.NewMem())
	create(t, b, "t", map[string]string{"segment-bytes": "64KiB"})
	for from := 0; from < 5000; from += 1000 {
		ids := make([]string, 1000)
		for i := range ids {
			ids[i] = fmt.Sprint("message ", from+i)
		}
		expectProduce(t, b, "t", messages(from, ids...), "appended")
	}
	before := len(describe(t, b, "t").Segments)
	for n := range 50 {
		expectProduce(t, b, "t", messages(10_000+n, fmt.Sprint("another ", n)), "appended")
	}
	if more := len(describe(t, b, "t").Segments) - before; more > 2 {
		t.Errorf("50 records took %d segments", more)
	}
}
