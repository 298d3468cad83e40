package coordinator_test

import (
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/broker/coordinator"
)

// One record of a key is leased and thousands are queued after it. Other keys are still delivered, the key's
// records follow in order, and no record is delivered twice, even after a restart and a split.
func TestKeyBacklogDoesNotBlockOtherKeys(t *testing.T) {
	fs := vfs.NewMem()
	cfg := coordinator.Config{MaintenanceEvery: 10 * time.Millisecond, MaxLine: 20}
	d := openWith(t, fs, 0, cfg)
	d.create("t")
	d.set("order", "key")
	const hot = 12_000
	values := make([]string, hot)
	for i := range values {
		values[i] = fmt.Sprint("h", i)
	}
	d.produce("t", values...)
	d.produce("t", "c0", "w0")
	held := d.await(1)
	d.want(held, "h0/1")
	cold := d.await(1)
	d.want(cold, "c0/1")
	d.settle(ack, cold...)
	d.settle(ack, held...)
	if err := d.Topics.Admin().SplitTopic(t.Context(), "t", nil); err != nil {
		t.Fatal(err)
	}
	d.produce("t", "h12000", "c1")

	next := map[byte]int{'h': 1, 'c': 1}
	const claims = 200
	for i := range claims {
		if i == claims/2 {
			d.close()
			d = openWith(t, fs, 0, cfg)
		}
		for _, r := range d.await(10) {
			n, err := strconv.Atoi(string(r.Value[1:]))
			if key := r.Value[0]; err != nil || n != next[key] {
				t.Fatalf("got record %s, want number %d", r.Value, next[key])
			}
			next[r.Value[0]]++
			d.settle(ack, r)
		}
	}
	if next['c'] != 2 || next['w'] != 1 || next['h'] < claims/2 {
		t.Errorf("after %d claims, deliveries per key = %v", claims, next)
	}
	if depth, left := int(d.describe().Depth), hot+1-next['h']; depth < left-10 || depth > left+10 {
		t.Errorf("queue depth = %d, want about %d", depth, left)
	}
}

// A consumer that claims until it gets an empty response has received every record, even if a key is lagging
// and the prefetch memory is exhausted.
func TestQueueDrainsWithNonBlockingClaims(t *testing.T) {
	d := openWith(t, vfs.NewMem(), 0, coordinator.Config{MaxLine: 4, ReadAheadBytes: 1})
	d.create("t")
	d.set("order", "key")
	const records = 200
	for i := range records / 4 {
		d.produce("t", fmt.Sprint("h", i), fmt.Sprint("h", i), fmt.Sprint("h", i), fmt.Sprint("c", i))
	}
	for left := records; left > 0; {
		got := d.claim(10, 0)
		if len(got) == 0 {
			t.Fatalf("claim returned nothing with %d records left", left)
		}
		d.settle(ack, got...)
		left -= len(got)
	}
}

// A single worker always finds a ready record of the lagging key. Other keys must be delivered nevertheless.
func TestLaggingKeyDoesNotStarveOtherKeys(t *testing.T) {
	d := open(t, vfs.NewMem())
	d.create("t")
	d.set("order", "key")
	d.produce("t", slices.Repeat([]string{"a"}, 5000)...)
	d.produce("t", "b")
	for range 2500 {
		records := d.await(1)
		if d.settle(ack, records...); string(records[0].Value) == "b" {
			return
		}
	}
	t.Error("other key was not delivered within the first half of the backlog")
}

// A key backlog that is too large to be counted after a split is estimated.
func TestDepthOfLargeKeyBacklogIsEstimatedAfterSplit(t *testing.T) {
	d := openWith(t, vfs.NewMem(), 0, coordinator.Config{MaxLine: 4})
	d.create("t")
	d.set("order", "key")
	var total uint64
	for _, c := range []struct{ thousands, tolerance uint64 }{{150, 0}, {100, 2500}} {
		for range c.thousands {
			d.produce("t", slices.Repeat([]string{"hot"}, 1000)...)
		}
		if err := d.Topics.Admin().SplitTopic(t.Context(), "t", nil); err != nil {
			t.Fatal(err)
		}
		d.produce("t", "cold")
		total += c.thousands * 1000
		// The queue must read past the backlog and the split to deliver the last record.
		records := d.await(2)
		for string(records[len(records)-1].Value) != "cold" {
			records = d.await(2)
		}
		d.settle(ack, records[len(records)-1])
		if depth := d.describe().Depth; depth < total-c.tolerance || depth > total+c.tolerance {
			t.Errorf("depth = %d, want %d with a tolerance of %d", depth, total, c.tolerance)
		}
	}
}
