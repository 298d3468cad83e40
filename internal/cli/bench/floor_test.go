//go:build ci

package bench

import (
	"testing"
	"time"

	"github.com/quirelog/quire/internal/testing/testscale"
)

// These tests measure the real disk for a fixed time.

func TestDurableWorkloadsReportFloor(t *testing.T) {
	opts := serve(t)
	opts.Dir, opts.FloorTime = t.TempDir(), testscale.Pick(100*time.Millisecond, time.Second)
	r, err := Run(t.Context(), Produce, shortSettings(Produce, nil), opts)
	if err != nil {
		t.Fatal(err)
	}
	f := r.Floor
	if f == nil || f.SyncP50 <= 0 || f.AnsweredP50 <= 0 || f.Growing <= 0 || f.FlushBytes < 256 || f.LoopbackP50 <= 0 {
		t.Fatalf("floor: %+v", f)
	}
	if *r.P50ToSync <= 0 || *r.P50ToAnswered <= 0 || *r.BytesToFloor <= 0 {
		t.Errorf("ratios: %g and %g", *r.P50ToSync, *r.BytesToFloor)
	}
	r, err = Run(t.Context(), Produce, shortSettings(Produce, func(s *Settings) { s.Batched, s.InFlight = false, 4 }), opts)
	if err != nil || r.Floor.AnsweredRate <= 0 || r.RateToAnswered == nil || *r.RateToAnswered <= 0 {
		t.Errorf("unbatched, with several in flight: %+v, %v", r.Floor, err)
	}
	r, err = Run(t.Context(), Produce, shortSettings(Produce, func(s *Settings) { s.Fsync = "1s" }), opts)
	if err != nil || r.Floor != nil {
		t.Errorf("without a sync for each write: floor %+v, %v", r.Floor, err)
	}
}

func TestFloorIsMeasured(t *testing.T) {
	const long = 50 * time.Millisecond
	syncs, answered := NewLatencies(), NewLatencies()
	dir := t.TempDir()
	n, err := syncFloor(t.Context(), dir, long, 1, syncs, answered)
	if err != nil || n == 0 || syncs.Quantiles().P50 <= 0 || answered.Quantiles().P50 <= 0 {
		t.Errorf("%d syncs, %+v, answered %+v, %v", n, syncs.Quantiles(), answered.Quantiles(), err)
	}
	if growing, received, err := fileFloors(t.Context(), dir, long, 64<<10); err != nil || growing <= 0 || received <= 0 {
		t.Errorf("%g and %g bytes/s, %v", growing, received, err)
	}
	if perSecond, err := streamingFloor(t.Context(), dir, long); err != nil || perSecond <= 0 {
		t.Errorf("%g bytes/s, %v", perSecond, err)
	}
	trips := NewLatencies()
	if err := loopbackFloor(trips); err != nil || trips.Quantiles().P50 <= 0 {
		t.Errorf("%+v, %v", trips.Quantiles(), err)
	}
}

func TestRequestWorkloadsReportBaselineRatio(t *testing.T) {
	opts := serve(t)
	opts.Dir, opts.FloorTime = t.TempDir(), 20*time.Millisecond
	for _, shape := range []string{Cache, Counter, Queue} {
		s := shortSettings(shape, func(s *Settings) {
			s.Keys, s.Connections, s.Batch = 100, 3, 2
			if shape != Queue {
				s.Records, s.Duration = 0, 20*time.Millisecond
			}
		})
		r, err := Run(t.Context(), shape, s, opts)
		if err != nil {
			t.Fatal(shape, err)
		}
		if r.RateToAnswered == nil || *r.RateToAnswered <= 0 {
			t.Errorf("%s: no ratio to %+v", shape, r.Floor)
		}
		if shape != Queue && (r.WritesToAnswered == nil || *r.WritesToAnswered <= 0) {
			t.Errorf("%s: no ratio of writes to %+v", shape, r.Floor)
		}
	}
}
