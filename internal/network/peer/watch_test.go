package peer

import (
	"testing"
	"testing/synctest"
	"time"
)

// A process that was paused must not consider all other nodes dead.
func TestClockStopsWhileProcessIsPaused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clock{began: time.Now(), maxTickGap: 300 * time.Millisecond}
		expect := func(want time.Duration) {
			t.Helper()
			if got := c.now(); got != want {
				t.Errorf("now() = %v, want %v", got, want)
			}
		}
		for range 10 {
			time.Sleep(100 * time.Millisecond)
			c.tick()
		}
		expect(time.Second)
		time.Sleep(200 * time.Millisecond)
		expect(1200 * time.Millisecond)
		time.Sleep(time.Hour)
		expect(1300 * time.Millisecond)
		c.tick()
		expect(1300 * time.Millisecond)
		time.Sleep(100 * time.Millisecond)
		expect(1400 * time.Millisecond)
	})
}
