package topics

import (
	"testing"
)

func TestCompactionRateFollowsBacklogOfAllRanges(t *testing.T) {
	var p compactionPace
	var first, second int64
	idle, idleShare := p.rate(), p.windowShare()
	p.report(&first, 1<<30)
	p.report(&first, 64<<20)
	p.report(&second, 128<<20)
	if busy := p.rate(); idle != 32<<20 || busy != 128<<20 || p.windowShare() >= idleShare {
		t.Errorf("the rate is %d without a backlog and %d with one, want 32 and 128 MiB/s with a larger window", idle, busy)
	}
	p.report(&first, 0)
	if p.report(&second, 0); p.rate() != idle {
		t.Errorf("the rate is %d after the backlog has gone", p.rate())
	}
}

func TestConfiguredCompactionRateIgnoresBacklog(t *testing.T) {
	p := compactionPace{fixed: 1 << 20}
	if p.report(new(int64), 1<<30); p.rate() != 1<<20 {
		t.Errorf("rate = %d", p.rate())
	}
}
