package timeofday

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/quirelog/quire/internal/base/ident"
)

// Whatever the clock does, an age is at most the true age, and at least the time since it was first asked for.
func TestAgeIsNeverOverstated(t *testing.T) {
	offsets := rapid.SampledFrom([]time.Duration{0, 3 * time.Second, time.Minute, -time.Minute, year, -year})
	rapid.Check(t, func(t *rapid.T) {
		var (
			h       History
			ages    Ages[int]
			elapsed time.Duration
			stamps  []ident.Timestamp
			taken   []time.Duration
			asked   = map[int]time.Duration{}
		)
		for range 3 * maxPeriods {
			origin := epoch.Add(offsets.Draw(t, "offset"))
			h = h.With(elapsed, origin)
			elapsed += time.Duration(rapid.IntRange(0, 100).Draw(t, "seconds")) * time.Second
			now := origin.Add(elapsed)
			stamps, taken = append(stamps, now.Add(offsets.Draw(t, "lead").Abs())), append(taken, elapsed)
			i := rapid.IntRange(0, len(stamps)-1).Draw(t, "key")
			if _, ok := asked[i]; !ok {
				asked[i] = elapsed
			}
			if age := now.Sub(ages.Date(h, elapsed, i, stamps[i])); age > elapsed-taken[i]+Tolerance || age < elapsed-asked[i]-Tolerance {
				t.Fatalf("age is %v, want between %v and %v", age, elapsed-asked[i], elapsed-taken[i])
			}
		}
	})
}

func TestAgeIsExactAfterForwardStep(t *testing.T) {
	h := History{}.With(0, epoch).With(time.Hour, epoch.Add(year))
	var ages Ages[int]
	if got, want := ages.Date(h, 2*time.Hour, 1, epoch.Add(-time.Hour)), epoch.Add(year-time.Hour); got != want {
		t.Errorf("date is off by %v", got.Sub(want))
	}
}
