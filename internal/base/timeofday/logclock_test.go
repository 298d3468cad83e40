package timeofday

import (
	"testing"
	"time"
)

func TestLogTimeContinuesAfterStepBack(t *testing.T) {
	var c LogClock
	const s = time.Second
	last, lastExpiry := epoch, epoch.Add(100*s)
	for _, step := range []struct {
		what                 string
		elapsed, clock, want time.Duration
	}{
		{"clock a minute ahead", 0, 60 * s, 60 * s},
		{"small step back", 0, 59 * s, 60 * s},
		{"corrected while idle", 10 * s, 10 * s, 70 * s},
		{"a year back", 20 * s, -year, 80 * s},
		{"corrected again", 30 * s, 30 * s, 90 * s},
		{"half speed after the last expiry", 60 * s, 60 * s, 110 * s},
		{"caught up", 170 * s, 170 * s, 170 * s},
	} {
		last = c.Now(epoch.Add(step.clock), last, lastExpiry, func() time.Duration { return step.elapsed })
		if got := last.Sub(epoch); got != step.want {
			t.Errorf("%s: log time is %v, want %v", step.what, got, step.want)
		}
	}
	if c.Lead() != 0 {
		t.Errorf("lead is %d after catching up", c.Lead())
	}
}

func TestBusyLogCatchesUp(t *testing.T) {
	var c LogClock
	last := epoch.Add(5 * time.Second)
	for elapsed := time.Duration(0); elapsed < 11*time.Second; elapsed += 777 * time.Microsecond {
		last = c.Now(epoch.Add(elapsed), last, 0, func() time.Duration { return elapsed })
	}
	if c.Lead() != 0 {
		t.Errorf("lead is %d after more than twice its length", c.Lead())
	}
}
