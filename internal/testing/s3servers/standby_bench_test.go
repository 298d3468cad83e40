//go:build s3

package s3servers

import (
	"flag"
	"os"
	"slices"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/record"
)

// Each benchmark is one experiment, whose size comes from these flags and not from b.N. Run them with -benchtime 1x.
var (
	lagMB        = flag.Int("lag-mb", 300, "megabytes to write at 10 MB/s while the lag is sampled")
	smallMB      = flag.Int("small-mb", 100, "megabytes in the smaller promoted standby")
	largeMB      = flag.Int("large-mb", 1000, "megabytes in the larger promoted standby")
	throughputMB = flag.Int("throughput-mb", 250, "megabytes in each of the four runs that compare the primary's throughput")
)

// fill writes incompressible records of 1,000 bytes, with several batches in flight.
func (s *site) fill(megabytes int, megabytesPerSecond rate.Limit) error {
	const batchesPerMB = 10
	batch := make([]record.Record, 1000/batchesPerMB)
	for i := range batch {
		batch[i].Value = randomBytes(1000)
	}
	limiter := rate.NewLimiter(min(megabytesPerSecond*batchesPerMB, rate.Inf), batchesPerMB)
	writes, ctx := errgroup.WithContext(s.t.Context())
	writes.SetLimit(8)
	for n := 0; n < megabytes*batchesPerMB && limiter.Wait(ctx) == nil; n++ {
		writes.Go(func() error {
			_, err := s.Produce(ctx, "orders", batch...)
			return err
		})
	}
	return writes.Wait()
}

func startSites(b *testing.B) (primary, standby *site) {
	store := startStore(b, startGarage)
	primary, standby = startPrimary(b, store), newSite(b, store)
	standby.follow(primary)
	b.ReportMetric(0, "ns/op")
	return primary, standby
}

// BenchmarkStandbyLag samples the follower's lag at 10 MB/s, and compares its downloads with the values written.
func BenchmarkStandbyLag(b *testing.B) {
	primary, standby := startSites(b)
	began, done := time.Now(), make(chan error, 1)
	go func() { done <- primary.fill(*lagMB, 10) }()
	var lags []float64
	for len(lags) == 0 || len(done) == 0 {
		lags = append(lags, standby.metric("quire_standby_lag_seconds"))
		tasks.Pause(b.Context(), 100*time.Millisecond)
	}
	must(b, <-done)
	b.ReportMetric(float64(*lagMB)/time.Since(began).Seconds(), "written-MB/s")
	standby.catchUp()
	slices.Sort(lags)
	b.ReportMetric(lags[len(lags)/2], "p50-lag-s")
	b.ReportMetric(lags[len(lags)*99/100], "p99-lag-s")
	b.ReportMetric(standby.metric("quire_standby_downloaded_bytes_total")/1e6/float64(*lagMB), "downloaded/written")
}

// BenchmarkStandbyPromotion measures the time from the start of promote to the first write that the ready cluster acknowledges.
func BenchmarkStandbyPromotion(b *testing.B) {
	measure := func(megabytes int) float64 {
		primary, standby := startSites(b)
		for ; megabytes > 0; megabytes -= 1000 { // in steps, so that no wait exceeds waitTimeout
			must(b, primary.fill(min(megabytes, 1000), rate.Inf))
			standby.catchUp()
		}
		primary.kill()
		for node := range primary.nodes { // frees the space for the new cluster's replicas
			must(b, os.RemoveAll(primary.data(node)))
		}
		standby.stopFollower()
		began := time.Now()
		standby.promote("--accept-loss")
		defer standby.kill()
		standby.order("first")
		return time.Since(began).Seconds()
	}
	small, large := measure(*smallMB), measure(*largeMB)
	b.ReportMetric(small, "small-s")
	b.ReportMetric(large, "large-s")
	b.ReportMetric(large/small, "large/small")
}

// BenchmarkStandbyThroughput alternates runs with and without the follower. On one machine, the follower competes with
// the primary for the processors and the disk.
func BenchmarkStandbyThroughput(b *testing.B) {
	primary, standby := startSites(b)
	measure := func() float64 {
		began := time.Now()
		must(b, primary.fill(*throughputMB, rate.Inf))
		return float64(*throughputMB) / time.Since(began).Seconds()
	}
	var with, without [2]float64
	for i := range with {
		with[i] = measure()
		standby.catchUp()
		standby.stopFollower()
		without[i] = measure()
		standby.follow(primary)
	}
	b.Logf("MB/s with the follower: %.1f, without: %.1f", with, without)
	b.ReportMetric((with[0]+with[1])/(without[0]+without[1]), "with/without")
}
