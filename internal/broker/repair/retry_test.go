package repair

import (
	"testing"
	"time"
)

func TestFailedCopyBacksOffUntilNodesChange(t *testing.T) {
	now := time.Unix(0, 0)
	m := missingSegment{due: now.Add(time.Second)}
	if m.ready(now, 1) {
		t.Error("a change of nodes cut short the leader's time to replicate the segment")
	}
	for _, seconds := range []time.Duration{1, 2, 4, 8, 16, 32, 60, 60} {
		m = m.failed(now, 1)
		if due := now.Add(seconds * time.Second); m.ready(due.Add(-1), 1) || !m.ready(due, 1) {
			t.Fatalf("the next attempt is after %v, want %d s", m.due.Sub(now), seconds)
		}
	}
	if !m.ready(now, 2) {
		t.Error("the copy waits although a node has come back")
	}
	if m = m.failed(now, 2); m.ready(now, 2) || !m.ready(now.Add(retryBackoff.Min), 2) {
		t.Errorf("the delay after a change of nodes is %v, want %v", m.delay, retryBackoff.Min)
	}
}
