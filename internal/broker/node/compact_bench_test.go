//go:build ci

package node_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
)

// BenchmarkCompaction compacts 64 MiB of live 1 KiB values on a real disk while 16 writers put other keys. It
// reports the compaction rate, and put latency with and without compaction.
func BenchmarkCompaction(b *testing.B) {
	for _, mib := range []int64{32, 100, 1 << 20} {
		b.Run(fmt.Sprintf("limit=%dMiB", mib), func(b *testing.B) { compaction(b, mib<<20) })
	}
}

func reportLatencies(b *testing.B, when string, all []time.Duration) {
	slices.Sort(all)
	b.ReportMetric(float64(all[len(all)/2].Microseconds()), when+"-p50-µs")
	b.ReportMetric(float64(all[len(all)*99/100].Microseconds()), when+"-p99-µs")
}

func compaction(b *testing.B, perSecond int64) {
	const values = 64 << 10
	for b.Loop() {
		br, err := node.Open(node.Config{Dir: b.TempDir(), MaintenanceInterval: time.Hour, CompactRate: perSecond})
		if err != nil {
			b.Fatal(err)
		}
		if _, err := br.Tenants.CreateTopic(context.Background(), "c", catalog.Cache, nil); err != nil {
			b.Fatal(err)
		}
		random := rand.New(rand.NewPCG(1, 2))
		value := make([]byte, 1000)
		for i := 0; i < values; {
			one := batch.NewBuilder(batch.Options{})
			for range 1024 {
				for j := range value {
					value[j] = byte(random.Uint32())
				}
				if err := one.Add(&batch.Record{Key: fmt.Appendf(nil, "key%09d", i), Value: value}); err != nil {
					b.Fatal(err)
				}
				i++
			}
			done := make(chan error, 1)
			br.Topics.Produce(topics.ProduceRequest{Topic: "c", Batch: one.Finish()}, func(_ leader.Result, err error) { done <- err })
			if err := <-done; err != nil {
				b.Fatal(err)
			}
		}
		before := bytesOf(b, br, "c")
		quiet := putsFor(b, br, func() { <-time.After(2 * time.Second) })
		var took time.Duration
		during := putsFor(b, br, func() {
			began := time.Now()
			if err := br.Topics.Admin().CompactTopic(context.Background(), "c"); err != nil {
				b.Fatal(err)
			}
			for {
				d, err := br.Health.DescribeTopic(context.Background(), "c")
				if err != nil {
					b.Fatal(err)
				}
				if d.Ranges[0].Start > values {
					break
				}
				<-time.After(10 * time.Millisecond)
			}
			took = time.Since(began)
		})
		b.ReportMetric(float64(before)/(1<<20)/took.Seconds(), "MiB/s")
		reportLatencies(b, "quiet", quiet)
		reportLatencies(b, "during", during)
		if err := br.Close(); err != nil {
			b.Fatal(err)
		}
	}
}

// putsFor puts values while f runs, and returns the latency of each put.
func putsFor(b *testing.B, br *node.Broker, f func()) (all []time.Duration) {
	stop := make(chan struct{})
	var mu sync.Mutex
	var writers sync.WaitGroup
	for w := range 16 {
		writers.Go(func() {
			var own []time.Duration
			for i := 0; ; i++ {
				select {
				case <-stop:
					mu.Lock()
					defer mu.Unlock()
					all = append(all, own...)
					return
				default:
				}
				began := time.Now()
				put(b, br, "c", fmt.Sprint("put", w, i%100), "some value of a put")
				own = append(own, time.Since(began))
			}
		})
	}
	f()
	close(stop)
	writers.Wait()
	return all
}
