package kv

import (
	"bytes"
	"reflect"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"

	"pgregory.net/rapid"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/state/cache"
)

func TestValueCacheReturnsMatchingRecord(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := &newValueShards(rapid.SampledFrom([]int64{1, 500, 20_000, 1 << 20}).Draw(t, "limit"), 1)[0]
		var written []cache.Value
		id := func(i int) valueID { return valueID{uint64(i % 2), uint64(i / 2 % 10), 1, uint64(i / 20)} }
		for i, size := range rapid.SliceOfN(rapid.SampledFrom([]int{0, 1, 900, chunkBytes - valueHeaderBytes, 100_000}), 1, 200).Draw(t, "sizes") {
			written = append(written, cache.Value{Found: true, Bytes: bytes.Repeat([]byte{byte(i)}, size), Expiry: ident.Timestamp(i), Written: 7})
			c.put(id(i), &written[i])
			for _, j := range []int{i, i / 2} {
				var v cache.Value
				if found := c.get(id(j), &v); found && !reflect.DeepEqual(v, written[j]) || !found && j == i && int64(valueHeaderBytes+size) <= c.limit/8 {
					t.Fatalf("value %d of %d: found %v with %d bytes", j, i, found, len(v.Bytes))
				}
			}
			kept := 0
			for _, chunk := range c.chunks {
				kept += cap(chunk.entries)
			}
			if int64(kept) > c.limit {
				t.Fatalf("%d bytes are kept", kept)
			}
		}
	})
}

func TestValueCacheKeepsRecentlyReadValue(t *testing.T) {
	c, v := &newValueShards(1<<20, 1)[0], cache.Value{Bytes: make([]byte, 1000)}
	for i := range 10_000 {
		c.put(valueID{1: uint64(i)}, &v)
		if !c.get(valueID{}, new(cache.Value)) {
			t.Fatalf("it is gone after %d others", i)
		}
	}
	if c.get(valueID{1: 1}, &v) {
		t.Error("one that nobody reads is still there")
	}
}

func TestValueCacheGrowsWithKeysNotWrites(t *testing.T) {
	for _, shape := range []struct{ keys, size, writes int }{{20_000, 256, 200_000}, {20, 100_000, 2000}} {
		c := newValueShards(1<<28, 32)
		versions := make([]uint64, shape.keys)
		id := func(key int) valueID { return valueID{1, uint64(key), 1, versions[key]} }
		value := make([]byte, shape.size)
		for n := range shape.writes {
			key := n
			if n >= shape.keys { // half of the keys are never written again
				key = n % (shape.keys / 2)
			}
			versions[key]++
			value[shape.size-1] = byte(versions[key])
			c.of(id(key)).put(id(key), &cache.Value{Bytes: value})
		}
		if live := shape.keys * (valueHeaderBytes + shape.size); c.bytes() > int64(2*live+minReclaimBytes+2<<20) {
			t.Errorf("%+v: the cache takes %d bytes for %d live bytes", shape, c.bytes(), live)
		}
		missing := 0
		for key := range shape.keys {
			var v cache.Value
			if !c.of(id(key)).get(id(key), &v) {
				missing++
			} else if len(v.Bytes) != shape.size || v.Bytes[shape.size-1] != byte(versions[key]) {
				t.Fatalf("%+v: key %d has the wrong value", shape, key)
			}
		}
		if missing > shape.keys/1000 { // a full bucket loses a key
			t.Errorf("%+v: %d keys are missing", shape, missing)
		}
	}
}

// The writer grows the table, and reclaims the chunks that hold the readers' values.
func TestValueCacheHitsWhileValuesMove(t *testing.T) {
	c := &newValueShards(minShardBytes, 1)[0]
	const kept = 16
	for i := range kept {
		c.put(valueID{1: uint64(i)}, &cache.Value{Bytes: bytes.Repeat([]byte{byte(i)}, 100)})
	}
	done := make(chan struct{})
	var readers sync.WaitGroup
	for range 2 {
		readers.Go(func() {
			for i := 0; ; i = (i + 1) % kept {
				var v cache.Value
				if !c.get(valueID{1: uint64(i)}, &v) || bytes.Count(v.Bytes, []byte{byte(i)}) != 100 {
					t.Errorf("key %d: got %v", i, v.Bytes)
					return
				}
				select {
				case <-done:
					return
				default:
				}
			}
		})
	}
	other := cache.Value{Bytes: make([]byte, 1000)}
	for i := range 30_000 {
		c.put(valueID{1: uint64(kept + i%600), 3: uint64(i)}, &other)
	}
	close(done)
	readers.Wait()
}

// BenchmarkValueCache shows with -cpu how lookups and writes scale.
func BenchmarkValueCache(b *testing.B) {
	const keys = 1 << 16
	var start atomic.Uint64
	c, value := newValueShards(256<<20, runtime.GOMAXPROCS(0)), cache.Value{Bytes: make([]byte, 256)}
	run := func(name string, f func(id valueID, v *cache.Value)) {
		b.Run(name, func(b *testing.B) {
			b.RunParallel(func(pb *testing.PB) {
				for v, key := value, start.Add(keys/7); pb.Next(); key++ {
					f(valueID{1: key % keys * 0x2545f4914f6cdd1d}, &v)
				}
			})
		})
	}
	run("put", func(id valueID, v *cache.Value) { c.of(id).put(id, v) })
	run("get", func(id valueID, v *cache.Value) { c.of(id).get(id, v) })
}
