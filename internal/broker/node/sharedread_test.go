//go:build ci

package node_test

import (
	"math/bits"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/format/cursors"
)

// Readers of different parts of one range share a single scan of its batches.
func TestPartialReadersShareOneScan(t *testing.T) {
	const readers, records, size = 8, 2000, 1000
	metrics := prometheus.NewRegistry()
	b := open(t, vfs.NewMem(), func(c *node.Config) { c.Registry = metrics })
	create(t, b, "t", nil)
	for range records / 100 {
		batch := make([]string, 100)
		for i := range batch {
			batch[i] = strings.Repeat("v", size)
		}
		if err := produce(b, "t", batch...); err != nil {
			t.Fatal(err)
		}
	}
	all, err := b.Logs.Resolve(t.Context(), "t", logreader.Start{})
	if err != nil {
		t.Fatal(err)
	}
	var at [readers]string
	for i := range at {
		shift := 64 - bits.Len(readers-1)
		first := ident.Position(i) << shift
		at[i] = all.Share([]keyspace.KeyRange{{First: first, Last: first + 1<<shift - 1}}).Encode()
	}
	before, read := scanned(t, metrics), 0
	for ended := 0; ended < readers; {
		ended = 0
		for i := range at {
			d, err := b.Logs.Fetch(t.Context(), logreader.FetchRequest{Topic: "t", Start: logreader.Start{Kind: logreader.StartCursor, Cursor: at[i]}, MaxRecords: 70})
			if err != nil {
				t.Fatal(err)
			}
			if read += d.Records(); d.AtEnd {
				ended++
			}
			at[i] = d.Cursor
		}
	}
	if went := scanned(t, metrics) - before; read != records || went > 1.2*records*size {
		t.Errorf("%d readers scanned %d bytes for %d records of %d bytes", readers, went, read, size)
	}
	if end, err := cursors.Decode(at[0]); err != nil || len(end.KeyRanges()) != 1 {
		t.Errorf("a reader ends at %+v, %v", end, err)
	}
}
