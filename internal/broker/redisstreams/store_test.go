package redisstreams

import (
	"bytes"
	"errors"
	"fmt"
	"runtime"
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/redisstream"
	"github.com/quirelog/quire/status"
)

const topic = catalog.RedisStreamTopic

// OpenBroker opens an in-memory broker with the topic. TestMain sets it, because package node imports this one, so that only
// the external tests can import it.
var OpenBroker func(*testing.T) Broker

// openStore returns a store without background work on an in-memory broker.
func openStore(t *testing.T, limits Limits) *Store {
	t.Helper()
	return New(t.Context(), Config{Broker: OpenBroker(t), Limits: limits})
}

func mustDo(t *testing.T, s *Store, key string, run func(*Txn)) {
	t.Helper()
	if err := s.do(topic, []byte(key), run); err != nil {
		t.Fatal(err)
	}
}

func fieldsOf(n uint64) []byte {
	return redisstream.AppendStrings(nil, []byte("n"), fmt.Appendf(nil, "%030d", n))
}

func addEntries(n int) func(*Txn) {
	return func(t *Txn) {
		for range n {
			t.Emit(redisstream.Add(redisstream.ID{Ms: t.Last.Ms + 1}, fieldsOf(t.Last.Ms+1)))
		}
	}
}

func liveHeap() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // the first one only moves pooled buffers
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// On a real clock, the timers of brokers, even those of earlier tests, would free memory between the two measurements.
func TestMemoryEstimateMatchesHeap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, shape := range []struct{ streams, entries, groups int }{{1500, 1, 0}, {1000, 1, 1}, {10, 2000, 2}} {
			s := openStore(t, Limits{})
			for i := range shape.streams {
				mustDo(t, s, fmt.Sprint("stream", i), func(t *Txn) {
					addEntries(shape.entries)(t)
					for g := range shape.groups {
						ids := make([]redisstream.ID, shape.entries)
						for i := range ids {
							ids[i].Ms = uint64(i + 1)
						}
						t.Emit(redisstream.SetGroup(fmt.Sprint("group", g), redisstream.ID{}, 0))
						t.Emit(redisstream.Deliver(fmt.Sprint("group", g), "consumer", 1, ids, true))
					}
				})
			}
			synctest.Wait()
			with, estimate := liveHeap(), s.bytes.Load()
			s.mu.Lock()
			s.queues = map[streamName]*Queue{}
			s.mu.Unlock()
			if heap := with - liveHeap(); estimate < heap*8/10 || estimate > heap*16/10 {
				t.Errorf("%+v: the estimate is %d bytes, and the heap has %d", shape, estimate, heap)
			}
		}
	})
}

func TestCacheStaysWithinItsLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = 64 << 10
		s := openStore(t, Limits{CacheBytes: limit})
		for i := range 500 {
			if mustDo(t, s, fmt.Sprint("stream", i), addEntries(1)); s.bytes.Load() > 2*limit {
				t.Fatalf("%d streams take %d bytes", i+1, s.bytes.Load())
			}
		}
		mustDo(t, s, "stream0", addEntries(500))
		mustDo(t, s, "stream0", func(txn *Txn) {
			if first := txn.Entry(redisstream.ID{Ms: 1}); txn.Len() != 501 || first.Fields != nil {
				t.Errorf("got %d entries, want 501 and the fields of the first evicted", txn.Len())
			}
			check := func(id redisstream.ID, e *redisstream.Entry) bool {
				if got := txn.Fields(e); !bytes.Equal(got, fieldsOf(id.Ms)) {
					t.Errorf("entry %v has the fields %q", id, got)
				}
				return true
			}
			txn.Each(redisstream.ID{}, redisstream.MaxID, check)
			txn.EachReverse(redisstream.ID{}, redisstream.ID{Ms: 20}, check)
		})
	})
}

func TestStreamIsFullAtItsLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openStore(t, Limits{MaxStreamBytes: 8000})
		for _, step := range []struct {
			change func(*Txn)
			full   bool
		}{{addEntries(50), false}, {addEntries(60), true}, {func(t *Txn) { t.Emit(redisstream.Trim(redisstream.ID{Ms: 60})) }, false}} {
			mustDo(t, s, "s", step.change)
			mustDo(t, s, "s", func(txn *Txn) {
				if _, full := txn.Full(); full != step.full {
					t.Errorf("with %d entries, full is %v", txn.Len(), full)
				}
			})
		}
	})
}

func TestFailedOperationHasNoEffect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, fault := openStore(t, Limits{}), errors.New("fault")
		var errs []error
		var queue *Queue
		for _, run := range []func(*Txn){addEntries(1), func(t *Txn) { addEntries(10)(t); t.Fault = fault }, addEntries(2)} {
			if q := s.Submit(topic, []byte("s"), funcOp{run, func(err error) { errs = append(errs, err) }}); q != nil {
				queue = q
			}
		}
		queue.Run()
		if got := fmt.Sprint(errs); got != "[<nil> fault <nil>]" {
			t.Errorf("got the results %s", got)
		}
		mustDo(t, New(t.Context(), s.cfg), "s", func(txn *Txn) {
			if txn.Len() != 3 {
				t.Errorf("got %d entries, want 3", txn.Len())
			}
		})
	})
}

func TestOperationIsRetriedAfterUnavailableRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, runs := openStore(t, Limits{}), 0
		mustDo(t, s, "s", func(txn *Txn) {
			if runs++; runs == 1 {
				txn.Fault = status.New(status.Unavailable, "no replica is reachable")
			}
		})
		if runs != 2 {
			t.Errorf("the operation ran %d times, want 2", runs)
		}
	})
}
