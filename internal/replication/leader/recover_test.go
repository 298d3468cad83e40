package leader

import (
	"strings"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/state/producers"
)

// Recovery starts at the last producer snapshot, which is always close to the end of the segment.
func TestRecoveryFindsLastSnapshot(t *testing.T) {
	r, w := serve(t, catalog.Log)
	key := []byte(strings.Repeat("k", 1000))
	found := map[ident.Offset]bool{}
	for n := uint64(1); n <= 200; n++ {
		produce(t, r, w, n, key)
		if got := w.settle(r, quorum.Committed); len(got) != 1 || got[0].Err != nil {
			t.Fatalf("record %d is answered by %+v", n, got)
		}
		want := ident.Offset(0)
		for _, b := range w.batches {
			if h, err := batch.ParseHeader(b); err == nil && producers.StartsSnapshot(b) {
				want = h.Base
			}
		}
		found[want] = true
		x, cr := r.Recovery(w.topic, segments{w}, nil), w.topic.Ranges[0]
		if got, err := x.lastSnapshot(cr, cr.Open, w.tail.End); err != nil || got != want {
			t.Fatalf("after %d records the last snapshot is at %d, found %d, %v", n, want, got, err)
		}
		if behind := w.tail.End - want; behind > 25 {
			t.Fatalf("%d records behind the last snapshot", behind)
		}
	}
	if len(found) < 5 {
		t.Errorf("there were only %d snapshots", len(found))
	}
}
