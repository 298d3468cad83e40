package membership

import (
	"testing"
	"time"
)

// Retention continues after a system suspend, but stops while the wall clock is set an hour ahead.
func TestSuspendIsNotClockJump(t *testing.T) {
	day, passed := time.Date(2026, 5, 1, 12, 0, 0, 0, time.UTC), time.Duration(0)
	c := NewClock(func() time.Time { return day })
	c.elapsed = func() time.Duration { return passed }
	for _, step := range []struct {
		what        string
		day, passed time.Duration
		sound       bool
	}{
		{"awake", time.Second, time.Second, true},
		{"after a sleep", time.Hour, time.Hour, true},
		{"set ahead", time.Hour, time.Second, false},
		{"set right", -time.Hour, time.Second, true},
	} {
		day, passed = day.Add(step.day), passed+step.passed
		if _, sound := c.Check(); sound != step.sound {
			t.Errorf("%s: sound is %v", step.what, sound)
		}
	}
}
