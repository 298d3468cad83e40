package logreader

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// readHalves reads the topic as two group members that each own half of the keys, and returns all their values.
func (c *fakeCluster) readHalves() (all []string) {
	c.t.Helper()
	start, err := c.log.locator.start()
	if err != nil {
		c.t.Fatal(err)
	}
	for _, half := range []keyspace.KeyRange{{Last: 1<<63 - 1}, {First: 1 << 63, Last: 1<<64 - 1}} {
		got, _ := c.fetchAll(FetchRequest{Start: after(start.Share([]keyspace.KeyRange{half}).Encode())})
		for _, v := range got {
			if !half.Contains(keyspace.PositionOf([]byte(keyOf(v)))) {
				c.t.Errorf("the reader of %v got %.20s", half, v)
			}
		}
		all = append(all, got...)
	}
	return all
}

func TestGroupMembersShareOneReadUntilExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t)
		c.produce(generation(0)...)
		got := c.readHalves()
		if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(generation(0)))) || c.reads != 1 {
			t.Errorf("got %q with %d reads, want every record once with 1 read", got, c.reads)
		}
		<-time.After(2*sharedExpiryInterval + time.Second)
		if c.readHalves(); c.reads != 2 {
			t.Errorf("got %d reads after the batch expired, want 2", c.reads)
		}
	})
}

// After a crash, such a topic can have different records at the same offsets.
func TestWeakTopicBypassesSharedCache(t *testing.T) {
	c := newFakeCluster(t)
	c.info.Settings.Ack = catalog.AckPrimary
	c.produce("lost")
	c.readHalves()
	c.failOver(1, 0)
	c.produce("new")
	if got := c.readHalves(); !slices.Equal(got, []string{"new"}) {
		t.Errorf("got %q, want new", got)
	}
}

func TestSharedCacheEvictsOldestAtLimit(t *testing.T) {
	c := newFakeCluster(t)
	const batches = defaultSharedBytes>>19 + 4
	for range batches {
		c.produce("k=" + strings.Repeat("x", 1<<19))
	}
	if got := c.readHalves(); len(got) != batches {
		t.Errorf("got %d records, want %d", len(got), batches)
	}
	cache := &c.log.cache.shared
	cache.mu.Lock()
	defer cache.mu.Unlock()
	if n := len(cache.order); cache.bytes > defaultSharedBytes || n == 0 || cache.order[n-1].header.End() != batches {
		t.Errorf("the cache has %d bytes in %d batches, want the newest up to %d bytes", cache.bytes, n, defaultSharedBytes)
	}
}

func TestSharedCacheWaitsForLoadInFlight(t *testing.T) {
	for _, firstErr := range []error{nil, errors.New("read failed")} {
		synctest.Test(t, func(t *testing.T) {
			var cache sharedBatchCache
			loaded := []*sharedBatch{{header: batch.Header{Count: 1}}}
			release, loads := make(chan struct{}), 0
			get := func(load func() ([]*sharedBatch, error)) *pending {
				return startRead(func() (Delivery, error) {
					b, err := cache.getOrLoad(segmentKey{}, ident.Offset(0), load)
					if err == nil && b != loaded[0] {
						t.Errorf("got batch %+v, want the loaded one", b)
					}
					return Delivery{}, err
				})
			}
			first := get(func() ([]*sharedBatch, error) {
				if <-release; firstErr != nil {
					return nil, firstErr
				}
				return loaded, nil
			})
			first.wantDone(t, false)
			second := get(func() ([]*sharedBatch, error) { loads++; return loaded, nil })
			second.wantDone(t, false)
			close(release)
			second.wantDone(t, true)
			if !errors.Is(first.err, firstErr) || second.err != nil || (loads == 1) != (firstErr != nil) {
				t.Errorf("first load returned %v: the second reader loaded %d times and got %v", first.err, loads, second.err)
			}
		})
	}
}
