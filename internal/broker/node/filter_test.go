//go:build ci

package node_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/testing/testscale"
	"github.com/quirelog/quire/record"
)

// packed writes compressed batches of a few kB that each expand to 7 MB, cycling through the given keys.
func packed(t *testing.T, b *node.Broker, batches int, keys ...string) {
	t.Helper()
	for range batches {
		bld := batch.NewBuilder(batch.Options{Compression: batch.Zstd})
		for i := range 70 {
			r := record.Record{Key: []byte(keys[i%len(keys)]), Value: make([]byte, 100_000)}
			if err := bld.AddRecord(&r); err != nil {
				t.Fatal(err)
			}
		}
		if err := send(b, "t", bld.Finish()); err != nil {
			t.Fatal(err)
		}
	}
}

// Filtered responses are limited by their uncompressed size, and each response advances the cursor.
func TestFilterLimitsUncompressedResponseSize(t *testing.T) {
	b := open(t, vfs.NewMem())
	create(t, b, "t", nil)
	batches := testscale.Pick(6, 20)
	packed(t, b, batches, "a", "b")
	for _, f := range []logreader.Filter{{Key: []byte("a")}, {Prefix: []byte{}}, {}} {
		n, start := 0, logreader.Start{}
		for answers := 0; ; answers++ {
			d, err := b.Logs.Fetch(context.Background(), logreader.FetchRequest{Topic: "t", Start: start, Filter: f})
			if err != nil {
				t.Fatal(err)
			}
			bytes, unpacked := 0, 0
			for _, s := range d.Slices {
				h, err := batch.ParseHeader(s.Batch)
				if err != nil {
					t.Fatal(err)
				}
				bytes, unpacked = bytes+len(s.Batch), unpacked+int(h.RawSize)
			}
			if bytes > wire.MaxFrame-wire.MaxFrame/16 || unpacked > 16<<20 {
				t.Fatalf("filter %+v: response is too large: %d bytes, %d decompressed", f, bytes, unpacked)
			}
			n += d.Records()
			if d.AtEnd {
				break
			}
			if d.Cursor == start.Cursor {
				t.Fatalf("filter %+v: response %d did not advance the cursor", f, answers)
			}
			start = logreader.Start{Kind: logreader.StartCursor, Cursor: d.Cursor}
		}
		if want := batches * map[bool]int{true: 35, false: 70}[f.Key != nil]; n != want {
			t.Errorf("filter %+v: %d records, want %d", f, n, want)
		}
	}
}

// One read scans only a limited number of bytes. If the filter matched nothing in them, the subscription must
// keep scanning instead of waiting for a new write.
func TestFilteredSubscriptionContinuesPastScanLimit(t *testing.T) {
	b := open(t, vfs.NewMem())
	create(t, b, "t", nil)
	packed(t, b, 30, "a")
	if err := produce(b, "t", "found"); err != nil { // has key k0
		t.Fatal(err)
	}
	s := subscribe(t, b, logreader.SubscribeRequest{Topic: "t", Filter: logreader.Filter{Key: []byte("k0")}})
	s.Grant(10, 1<<20)
	d, err := s.Next(t.Context())
	if err != nil || fmt.Sprint(values(t, d)) != "[found]" {
		t.Fatal(values(t, d), err)
	}
}

// A reader that fetches a few records at a time does not receive the whole large batch with each fetch.
func TestSmallFetchDoesNotSendWholeBatch(t *testing.T) {
	b := open(t, vfs.NewMem())
	create(t, b, "t", nil)
	const all = 1000
	bld := batch.NewBuilder(batch.Options{})
	for i := range all {
		r := record.Record{Key: []byte("k"), Value: fmt.Appendf(nil, "%d %01000d", i, 0)}
		if err := bld.AddRecord(&r); err != nil {
			t.Fatal(err)
		}
	}
	if err := send(b, "t", bld.Finish()); err != nil {
		t.Fatal(err)
	}
	n, start := 0, logreader.Start{}
	for n < all {
		d, err := b.Logs.Fetch(context.Background(), logreader.FetchRequest{Topic: "t", Start: start, MaxRecords: 90})
		if err != nil {
			t.Fatal(err)
		}
		bytes := 0
		for _, s := range d.Slices {
			bytes += len(s.Batch)
		}
		for _, v := range values(t, d) {
			if !strings.HasPrefix(v, fmt.Sprint(n, " ")) {
				t.Fatalf("got record %.10s, want %d", v, n)
			}
			n++
		}
		if bytes > 100*1100 {
			t.Fatalf("%d bytes for %d records", bytes, d.Records())
		}
		start = logreader.Start{Kind: logreader.StartCursor, Cursor: d.Cursor}
	}
}
