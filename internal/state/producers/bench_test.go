package producers

import (
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
)

// BenchmarkBatch measures deduplicating a batch of 1,000 records with four batches in flight. "dense" is a
// topic with one range, where sequence numbers are consecutive. "sparse" has 64 ranges, so each sees every
// 64th.
func BenchmarkBatch(b *testing.B) {
	for _, c := range []struct {
		name string
		step uint64
	}{{"dense", 1}, {"sparse", 64}} {
		b.Run(c.name, func(b *testing.B) {
			const records, inFlight = 1000, 4
			s := New(1, keyspace.Full())
			h := batch.Producer{ID: RandomID([16]byte{1}), Session: 1, KeyRange: keyspace.Full()}
			sent := make([]Record, records)
			sequence := uint64(1)
			last := make([]uint64, inFlight)
			for n := 0; b.Loop(); n++ {
				for i := range sent {
					sent[i] = Record{Sequence: sequence, Position: ident.Position(sequence)}
					sequence += c.step
				}
				h.First = sent[0].Sequence
				h.Floor, h.Prev = last[n%inFlight], last[(n+inFlight-1)%inFlight]
				last[n%inFlight] = sent[records-1].Sequence
				now := ident.Timestamp(n)
				if v := s.Evaluate(&h, sent, now); v.Decision != Append {
					b.Fatal(v.Err)
				}
				if err := s.Accept(&h, sent, 1, ident.Offset(n*records), now); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
