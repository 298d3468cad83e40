package archive

import (
	"testing"
	"testing/synctest"
	"time"
)

// The pacer enforces its rate, and does not make up for a slow period with a burst.
func TestPacerLimitsRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p Pacer
		p.Begin(1 << 20)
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
