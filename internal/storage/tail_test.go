package storage

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/testing/virtual"
)

func TestTailCacheExpiresOldBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cache, g := &tailCache{limit: 1 << 20}, &Segment{}
		cached := func(at ident.Offset) bool { return len(g.cache.get(at, 100, Limit{Records: 1})) > 0 }
		for at := range ident.Offset(3) {
			cache.add(g, cachedBatch{at, at + 1, make([]byte, 100)})
			virtual.Sleep(tailExpiryInterval + 1)
			if !cached(at) || at > 0 && cached(at-1) {
				t.Fatalf("after batch %d: it is cached: %v; the one before is cached: %v", at, cached(at), cached(at-1))
			}
		}
		virtual.Sleep(tailExpiryInterval)
		cache.mu.Lock()
		defer cache.mu.Unlock()
		if cached(2) || cache.bytes != 0 || cache.expiry != nil {
			t.Errorf("an idle cache holds %d bytes and has the timer %v", cache.bytes, cache.expiry)
		}
	})
}

func TestTailCacheKeepsNewestBatches(t *testing.T) { synctest.Test(t, testTailCacheKeepsNewestBatches) }

func testTailCacheKeepsNewestBatches(t *testing.T) {
	const limit, largest = 64 << 10, 500
	draw, cache := rand.New(rand.NewPCG(1, 0)), &tailCache{limit: limit}
	segments := []*Segment{{}, {}, {}}
	type added struct {
		seg *Segment
		cachedBatch
	}
	var all []added
	ends, dropped, g := map[*Segment]ident.Offset{}, map[*Segment]ident.Offset{}, segments[0]
	for n := range 5000 {
		if draw.IntN(30) == 0 {
			g = segments[draw.IntN(len(segments))]
		}
		if draw.IntN(400) == 0 {
			cache.drop(g)
			dropped[g] = ends[g]
		}
		c := cachedBatch{ends[g], ends[g] + 2, make([]byte, 1+draw.IntN(largest))}
		cache.add(g, c)
		if all, ends[g] = append(all, added{g, c}), c.end; n%20 > 0 {
			continue
		}
		newer := 0
		for i := len(all) - 1; i >= 0 && newer < 2*limit; i-- {
			a := all[i]
			newer += len(a.batch)
			got := a.seg.cache.get(a.base+1, ends[a.seg], Limit{Bytes: 1 << 20, Records: 1 << 20})
			switch {
			case len(got) == 0 && a.base >= dropped[a.seg] && newer < limit*7/8:
				t.Fatalf("batch was evicted with only %d newer bytes cached", newer)
			case len(got) == 0:
			case a.base < dropped[a.seg] || newer > limit:
				t.Fatalf("batch is still cached with %d newer bytes", newer)
			case &got[0][0] != &a.batch[0] || len(got) != int(ends[a.seg]-a.base)/2:
				t.Fatalf("%d batches from offset %d to %d", len(got), a.base, ends[a.seg])
			}
		}
	}
}
