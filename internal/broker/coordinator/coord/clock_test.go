package coord

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestSessionClockCountsPauseAsOneTick(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewSessionClock(time.Second)
		for _, step := range []struct{ passes, shows time.Duration }{
			{300 * time.Millisecond, 300 * time.Millisecond},
			{time.Second, 1300 * time.Millisecond},
			{time.Minute, 2300 * time.Millisecond},
			{time.Second, 3300 * time.Millisecond},
		} {
			time.Sleep(step.passes)
			before := c.Now()
			if c.Tick(); before != step.shows || c.Now() != step.shows {
				t.Errorf("after advancing %v: clock = %v before the tick and %v after, want %v", step.passes, before, c.Now(), step.shows)
			}
		}
	})
}
