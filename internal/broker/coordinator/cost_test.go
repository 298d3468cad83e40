package coordinator_test

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// backlog appends at least the given number of records, cycling through the given number of keys.
func (d *session) backlog(records, keys int) {
	for n := 0; n < records; {
		b := batch.NewBuilder(batch.Options{})
		for range 50 {
			if err := b.Add(&batch.Record{Key: fmt.Append(nil, n%keys), Value: []byte("work")}); err != nil {
				d.t.Fatal(err)
			}
			n++
		}
		d.append("t", b)
	}
}

// BenchmarkClaimAndAck has eight workers that claim and ack a backlog one record at a time, without disk or
// network I/O.
func BenchmarkClaimAndAck(b *testing.B) {
	for _, c := range []struct {
		order string
		keys  int
	}{{"none", 10_000}, {"key", 10_000}, {"key", 100}, {"key", 2}} {
		b.Run(fmt.Sprintf("order=%s,keys=%d", c.order, c.keys), func(b *testing.B) {
			d := openWith(b, vfs.NewMem(), 0, coordinator.Config{})
			d.create("t")
			d.set("order", c.order)
			d.backlog(b.N+20_000, c.keys)
			var done atomic.Int64
			var workers sync.WaitGroup
			b.ReportAllocs()
			b.ResetTimer()
			for range 8 {
				workers.Go(func() {
					for done.Add(1) <= int64(b.N) {
						m := &quirev1.ClaimRequest{Topic: "t", Queue: "q", WaitMs: 60_000}
						d.settle(ack, ask[*quirev1.ClaimResponse](d, wire.TypeClaimRequest, m).Records...)
					}
				})
			}
			workers.Wait()
		})
	}
}
