package membership

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
)

// manualClock is a Clock whose wall clock and elapsed time the test sets.
type manualClock struct {
	*Clock
	wall   time.Time
	passed time.Duration
	logged strings.Builder
}

func newManualClock(standalone bool) *manualClock {
	c := &manualClock{wall: time.Date(2026, 5, 1, 12, 0, 0, 0, time.UTC)}
	log := slog.New(slog.NewTextHandler(&c.logged, nil))
	c.Clock = newClock(func() time.Time { return c.wall }, func() time.Duration { return c.passed }, log, standalone)
	return c
}

func TestSingleBrokerFollowsAndLogsClockSteps(t *testing.T) {
	c := newManualClock(true)
	for _, step := range []struct {
		what         string
		wall, passed time.Duration
		steps        int
	}{
		{"awake", time.Second, time.Second, 0},
		{"after a suspend", time.Hour, time.Hour, 0},
		{"set ahead", time.Hour, time.Second, 1},
		{"set right", -time.Hour, time.Second, 2},
	} {
		c.wall, c.passed = c.wall.Add(step.wall), c.passed+step.passed
		if got := c.Timestamp().Time(); !got.Equal(c.wall) {
			t.Errorf("%s: time is %v, want %v", step.what, got, c.wall)
		}
		if logged := strings.Count(c.logged.String(), "clock stepped"); logged != step.steps || c.Steps() != uint64(step.steps) {
			t.Errorf("%s: %d steps logged and %d counted, want %d", step.what, logged, c.Steps(), step.steps)
		}
	}
}

func TestMemberIgnoresClockStepBeforeNextSample(t *testing.T) {
	c := newManualClock(false)
	want := ident.TimestampOf(c.wall)
	c.tick(3)
	c.observe(ident.StoreID{1}, want, 0)
	c.wall = c.wall.Add(time.Hour)
	if got := c.Timestamp(); got != want || c.Offset() != time.Hour {
		t.Errorf("time moved by %v with an offset of %v, want 0s and 1h", got.Sub(want), c.Offset())
	}
}
