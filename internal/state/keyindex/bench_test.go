package keyindex_test

import (
	"encoding/binary"
	"runtime"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/state/cache"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// BenchmarkReplay measures replay and lookups for a cache with a million 16-byte keys, written in batches of
// 1,000 records.
func BenchmarkReplay(b *testing.B) {
	const keys, size = 1_000_000, 1000
	var log [][]byte
	builder := batch.NewBuilder(batch.Options{})
	name := func(i int) []byte {
		k := binary.BigEndian.AppendUint64(nil, uint64(i)*0x9e3779b97f4a7c15)
		return binary.BigEndian.AppendUint64(k, uint64(i))
	}
	for i := range keys {
		if err := builder.Add(&batch.Record{Key: name(i), Value: []byte("a value")}); err != nil {
			b.Fatal(err)
		}
		if builder.Count() == size {
			stored := builder.Finish()
			batch.Stamp{Epoch: 1, Base: ident.Offset(i + 1 - size), AppendTime: t0}.Apply(stored)
			log = append(log, stored)
		}
	}
	var s cache.State
	b.Run("fold", func(b *testing.B) {
		for b.Loop() {
			s = cache.New(1, keyspace.Full())
			if err := s.BeginExtent(keyindex.Extent{Range: 1, KeyRange: keyspace.Full(), Epoch: 1}); err != nil {
				b.Fatal(err)
			}
			var r batch.Reader
			for _, stored := range log {
				if err := r.Reset(stored); err != nil {
					b.Fatal(err)
				}
				if err := s.Replay(&r); err != nil {
					b.Fatal(err)
				}
			}
		}
		b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/keys, "ns/key")
	})
	b.Run("get", func(b *testing.B) {
		for i := 0; b.Loop(); i = (i + 7919) % keys {
			if a := s.Get(name(i), t0); !a.Found {
				b.Fatal(i)
			}
		}
	})
	runtime.KeepAlive(log)
}
