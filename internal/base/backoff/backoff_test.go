package backoff

import (
	"testing"
	"time"
)

func TestDelayDoublesUpToMax(t *testing.T) {
	p, previous := Policy{Min: time.Second, Max: 10 * time.Second}, time.Duration(0)
	for i, seconds := range []time.Duration{1, 2, 4, 8, 10, 10} {
		previous = p.Next(previous)
		if want := seconds * time.Second; previous != want || p.Delay(i+1) != want {
			t.Errorf("after %d failures, Next returned %v and Delay %v, want %v", i+1, previous, p.Delay(i+1), want)
		}
	}
}

func TestDelayDoesNotOverflow(t *testing.T) {
	for _, failures := range []int{35, 64, 1 << 30} {
		if got := (Policy{Min: time.Second, Max: time.Hour}).Delay(failures); got != time.Hour {
			t.Errorf("the delay after %d failures is %v, want 1h", failures, got)
		}
	}
	if got := (Policy{Max: time.Hour}).Delay(100); got != 0 {
		t.Errorf("a policy without a minimum delays by %v", got)
	}
}
