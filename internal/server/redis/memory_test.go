package redis

import "testing"

func TestOnlyLoneConnectionExceedsSharedMemory(t *testing.T) {
	s := &Server{cfg: Config{CommandMemory: 6400, SharedMemory: 1600}}
	a, b := &memoryAccount{server: s}, &memoryAccount{server: s}
	for i, step := range []struct {
		c     *memoryAccount
		bytes int
		fits  bool
	}{
		{a, 6000, true},
		{a, 1000, false}, // beyond CommandMemory
		{b, 100, false},
		{a, -5000, true},
		{b, 600, true},
		{a, 1, false},
		{b, -600, true},
		{a, 5000, true},
	} {
		if got := step.c.reserve(step.bytes); got != step.fits {
			t.Fatalf("step %d: reserve(%d) = %v with %d bytes in use", i, step.bytes, got, s.reserved.Load())
		}
	}
}
