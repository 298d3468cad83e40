package replica

import (
	"testing"
	"time"
)

// When the machine is suspended for an hour, the wall clock jumps and the stopwatch advances by the same
// amount. Setting the wall clock does not affect it.
func TestStopwatchCountsSuspendedTime(t *testing.T) {
	asleep, asked := 5*time.Hour, 0
	w := newStopwatch(func() time.Duration {
		asked++
		return asleep
	})
	skew := w.skew.Load()
	wants := func(what string, jump, want time.Duration, questions int) {
		t.Helper()
		asked = 0
		skew += int64(jump)
		if got := w.sleep(skew); got != want || asked != questions {
			t.Errorf("%s: slept for %v, asked %d times; want %v, %d", what, got, asked, want, questions)
		}
	}
	wants("awake", time.Microsecond, 0, 0)
	asleep += time.Hour
	wants("after an hour of sleep", time.Hour, time.Hour, 1)
	wants("awake again", 0, time.Hour, 0)
	wants("the time of day is set back", -24*time.Hour, time.Hour, 1)
	asleep += time.Minute
	wants("after another minute", time.Minute, time.Hour+time.Minute, 1)
	if got := w.Elapsed(); got < time.Hour+time.Minute || got > 2*time.Hour {
		t.Errorf("Elapsed() = %v, want 1h1m to 2h", got)
	}
}

func TestSuspendedTimeIsPlausible(t *testing.T) {
	if got := slept(); got < -time.Millisecond || slept()-got > time.Second {
		t.Errorf("the machine has slept for %v, and a moment later for %v", got, slept())
	}
}
