package quorum

import (
	"testing"

	"github.com/quirelog/quire/internal/format/batch"
)

// BenchmarkAppend replicates a batch of 64 records of 256 bytes from a leader to two followers, without disk,
// network or copying.
func BenchmarkAppend(b *testing.B) {
	builder := batch.NewBuilder(batch.Options{})
	for range 64 {
		if err := builder.Add(&batch.Record{Value: make([]byte, 256), Time: 1}); err != nil {
			b.Fatal(err)
		}
	}
	payload := builder.Finish()
	t := newTrio(b, nil)
	t.serve()
	// Batches that are in flight together need separate buffers.
	const depth = 1024
	ring := make([][]byte, depth)
	for i := range ring {
		ring[i] = append([]byte(nil), payload...)
	}
	b.SetBytes(int64(len(payload)))
	b.ReportAllocs()
	token := uint64(0)
	for b.Loop() {
		token++
		if err := t.ranges[0].Append(t.now, 1, token, ring[token%depth]); err != nil {
			b.Fatal(err)
		}
		if token%8 == 0 {
			t.settle()
			t.forget()
		}
	}
}
