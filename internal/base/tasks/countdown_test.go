package tasks

import "testing"

func TestCountdownFiresOnce(t *testing.T) {
	ended := 0
	step := Countdown(3, func() { ended++ })
	for n := range 5 {
		if step(); ended != min(max(n-1, 0), 1) {
			t.Errorf("after %d steps the callback ran %d times", n+1, ended)
		}
	}
}
