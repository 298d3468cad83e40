package pacer

import (
	"testing"
	"testing/synctest"
	"time"
)

// The pacer enforces its rate, and does not make up for a slow period with a burst.
func TestPacerLimitsRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := New(1<<20, time.Second)
		copied := func(mib int) time.Duration {
			began := time.Now()
			for range mib {
				if err := p.Wait(t.Context(), 1<<20); err != nil {
					t.Fatal(err)
				}
			}
			return time.Since(began)
		}
		if took := copied(10); took != 10*time.Second {
			t.Errorf("copying 10 MiB took %v, want 10s", took)
		}
		time.Sleep(time.Minute) // a slow disk, in simulated time
		if took := copied(10); took < 9*time.Second {
			t.Errorf("copying 10 MiB after a pause took %v, want at least 9s", took)
		}
	})
}

func TestPacerAcceptsMoreThanItsBurstAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if pause := New(1000, 10*time.Millisecond).Reserve(2500); pause != 2500*time.Millisecond {
			t.Errorf("2,500 bytes at 1,000 a second pause for %v", pause)
		}
		if pause := New(0, time.Second).Reserve(1 << 30); pause != 0 {
			t.Errorf("a pacer without a rate pauses for %v", pause)
		}
	})
}
