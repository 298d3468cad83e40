package kv

import (
	"bytes"
	"reflect"
	"testing"

	"pgregory.net/rapid"

	"github.com/quirelog/quire/internal/base/ident"
)

func TestValueCacheReturnsMatchingRecord(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := valueCache{limit: rapid.SampledFrom([]int64{1, 500, 20_000, 1 << 20}).Draw(t, "limit")}
		var written []KeyValue
		id := func(i int) valueID { return valueID{uint64(i % 2), uint64(i / 2 % 10), 1, uint64(i / 20)} }
		for i, size := range rapid.SliceOfN(rapid.SampledFrom([]int{0, 1, 900, chunkBytes - valueHeaderBytes, 100_000}), 1, 200).Draw(t, "sizes") {
			written = append(written, KeyValue{Found: true, Value: bytes.Repeat([]byte{byte(i)}, size), Expiry: ident.Timestamp(i), Written: 7})
			c.put(id(i), &written[i])
			for _, j := range []int{i, i / 2} {
				var v KeyValue
				if found := c.get(id(j), &v); found && !reflect.DeepEqual(v, written[j]) || !found && j == i && int64(valueHeaderBytes+size) <= c.limit/8 {
					t.Fatalf("value %d of %d: found %v with %d bytes", j, i, found, len(v.Value))
				}
			}
			kept := 0
			for _, chunk := range c.chunks {
				kept += cap(chunk)
			}
			if int64(kept) > c.limit {
				t.Fatalf("%d bytes are kept", kept)
			}
		}
	})
}

func TestValueCacheKeepsRecentlyReadValue(t *testing.T) {
	c, v := valueCache{limit: 1 << 20}, KeyValue{Value: make([]byte, 1000)}
	for i := range 10_000 {
		c.put(valueID{1: uint64(i)}, &v)
		if !c.get(valueID{}, new(KeyValue)) {
			t.Fatalf("it is gone after %d others", i)
		}
	}
	if c.get(valueID{1: 1}, &v) {
		t.Error("one that nobody reads is still there")
	}
}
