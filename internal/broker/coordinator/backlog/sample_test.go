package backlog

import (
	"strconv"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	rq "github.com/quirelog/quire/internal/state/queue"
)

const day = ident.Timestamp(1 << 50)

func noKey(keys []uint64) ([]bool, bool) { return make([]bool, len(keys)), true }

func TestSampleFindsOneOverdueJobAmongManyInConstantSpace(t *testing.T) {
	const n = 1_000_000
	s := newSample(false, day)
	for i := range n {
		s.add(day, day.Add(time.Hour+time.Duration(i)*time.Minute), nil)
	}
	s.add(day, day.Add(time.Minute), nil)
	if got, want := s.counts(day.Add(2*time.Minute), noKey), (rq.Counts{Ready: 1, Delayed: n, Since: day.Add(time.Minute)}); got != want {
		t.Errorf("counts = %+v, want %+v", got, want)
	}
	if got := s.counts(day.Add(time.Hour+n/2*time.Minute), noKey); !got.Estimated || got.Ready < n/2-10 || got.Ready > n/2+10 {
		t.Errorf("counts when half are due = %+v", got)
	}
	if len(s.later) > 512 {
		t.Errorf("the histogram has %d buckets", len(s.later))
	}
}

func TestSampleWithTooManyKeysIsEstimated(t *testing.T) {
	s := newSample(true, day)
	for i := range maxSampleKeys + 1 {
		if s.counts(day, noKey).Estimated {
			t.Fatalf("%d keys are estimated", i)
		}
		s.add(day, 0, []byte(strconv.Itoa(i)))
	}
	if !s.counts(day, noKey).Estimated || len(s.keys) > maxSampleKeys {
		t.Errorf("the sample is exact, with %d keys", len(s.keys))
	}
}

func TestExtrapolationKeepsProportions(t *testing.T) {
	got := extrapolateCounts(rq.Counts{Ready: 1, Delayed: 2, Blocked: 1}, 400)
	if want := (rq.Counts{Ready: 100, Delayed: 200, Blocked: 100, Estimated: true}); got != want {
		t.Errorf("counts = %+v, want %+v", got, want)
	}
}

func TestScanCacheIsBounded(t *testing.T) {
	c := &NewMeter(nil).scans
	for i := range 2 * maxScans {
		c.get(scanID{cursor: strconv.Itoa(i)})
	}
	if len(c.scans) != maxScans {
		t.Errorf("the cache has %d scans, want %d", len(c.scans), maxScans)
	}
}

func TestSampleEstimatesReadyJobsOfManyKeys(t *testing.T) {
	for _, c := range []struct{ keys, records, ready int }{{2000, 20_000, 2000}, {40_000, 200_000, 40_000}, {30_000, 30_000, 30_000}} {
		s := newSample(true, day)
		for i := range c.records {
			s.add(day, 0, []byte(strconv.Itoa(i%c.keys)))
		}
		got := s.counts(day, noKey)
		if ready := int(got.Ready); ready < c.ready*95/100 || ready > c.ready*105/100 || int(got.Ready+got.Blocked) != c.records || !got.Estimated {
			t.Errorf("%d records of %d keys: got %+v, want about %d ready", c.records, c.keys, got, c.ready)
		}
	}
}
