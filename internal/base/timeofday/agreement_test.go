package timeofday

import (
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
)

const (
	// epoch is the origin of a correct clock.
	epoch = ident.Timestamp(1_800_000_000_000_000)
	year  = 365 * 24 * time.Hour
	round = 300 * time.Millisecond
)

// member drives the Agreement of one of three nodes.
type member struct {
	Agreement
	elapsed time.Duration
}

// run exchanges samples for a while, given the errors of the clocks, and returns the error of the cluster time.
func (m *member) run(d, own time.Duration, others ...time.Duration) time.Duration {
	for end := m.elapsed + d; m.elapsed < end; m.elapsed += round {
		for i, off := range others {
			m.Observe(m.elapsed, ident.StoreID{byte(i)}, epoch.Add(m.elapsed+off), 0)
		}
		m.Update(m.elapsed, epoch.Add(own), 3)
	}
	return m.origin.Sub(epoch)
}

func TestClusterTimeStepsOnlyWithMajority(t *testing.T) {
	for _, step := range []time.Duration{time.Minute, -time.Minute, year, -year} {
		for name, c := range map[string]struct {
			lasts, own time.Duration
			others     []time.Duration
			want       time.Duration
		}{
			"own clock":                   {time.Minute, step, []time.Duration{0, 0}, 0},
			"own clock with a node down":  {time.Minute, step, []time.Duration{0}, 0},
			"own clock while isolated":    {time.Minute, step, nil, 0},
			"peer with the third down":    {time.Minute, 0, []time.Duration{step}, 0},
			"two in opposite directions":  {time.Minute, step, []time.Duration{-step, 0}, 0},
			"two for a moment":            {time.Second, 0, []time.Duration{step, step}, 0},
			"two for longer":              {3 * time.Second, 0, []time.Duration{step, step}, step},
			"all, without a confirmation": {round, step, []time.Duration{step, step}, step},
		} {
			var m member
			m.run(time.Second, 0, 0, 0)
			if got := m.run(c.lasts, c.own, c.others...); got != c.want {
				t.Errorf("%s, by %v: cluster time moved by %v, want %v", name, step, got, c.want)
			}
		}
	}
}

func TestSamplesDelayedByPauseMoveNothing(t *testing.T) {
	var m member
	m.run(time.Second, 0, 0, 0)
	m.elapsed += time.Minute
	if got := m.run(round, 0, -time.Minute, -time.Minute); got != 0 {
		t.Errorf("cluster time moved by %v", got)
	}
}

func TestStartingNodeDoesNotTrustItsClock(t *testing.T) {
	for _, own := range []time.Duration{year, -year} {
		var m member
		m.run(time.Minute, own)
		if m.run(time.Minute, own, 0); m.known {
			t.Fatal("two clocks that disagree settled the time")
		}
		m.Observe(m.elapsed, ident.StoreID{}, epoch.Add(m.elapsed), epoch.Add(m.elapsed))
		if got := m.run(round, own); got != 0 || !m.known {
			t.Errorf("cluster time is off by %v after a running node reported it", got)
		}
	}
}

func TestJoiningNodesOutvoteFounderAtOnce(t *testing.T) {
	var m member
	m.Assume(epoch.Add(year))
	m.run(time.Second, year)
	if got := m.run(round, year, 0, 0); got != 0 {
		t.Errorf("cluster time is off by %v", got)
	}
}

func TestLastAppendSettlesDisputeAtStart(t *testing.T) {
	for name, c := range map[string]struct {
		lastAppend, own time.Duration
		others          []time.Duration
		known           bool
	}{
		"own clock is behind the log":      {-time.Minute, -year, []time.Duration{0}, true},
		"peer is behind the log":           {-time.Minute, 0, []time.Duration{-2 * time.Minute}, true},
		"both are past the log":            {-time.Minute, time.Minute, []time.Duration{0}, false},
		"both are behind the log":          {year, time.Minute, []time.Duration{0}, false},
		"one is far past a log that leads": {time.Minute, year, []time.Duration{0}, false},
		"a majority is behind the log":     {time.Minute, 2 * time.Minute, []time.Duration{0, 0}, true},
		"alone":                            {-time.Minute, 0, nil, false},
	} {
		var m member
		m.Recall(epoch.Add(c.lastAppend))
		if off := m.run(time.Second, c.own, c.others...); m.known != c.known || m.known && off != 0 {
			t.Errorf("%s: known is %t, want %t; the time is off by %v", name, m.known, c.known, off)
		}
	}
}
