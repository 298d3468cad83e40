package topics

import (
	"testing"
	"time"
)

func TestCompactionRateFollowsBacklogOfAllRanges(t *testing.T) {
	var p compactionPace
	var first, second int64
	idle, idleShare := p.readTime(64<<20), p.windowShare()
	p.report(&first, 1<<30)
	p.report(&first, 64<<20)
	p.report(&second, 128<<20)
	if busy := p.readTime(64 << 20); idle != 2*time.Second || busy != time.Second/2 || p.windowShare() >= idleShare {
		t.Errorf("64 MiB take %v without a backlog and %v with one, want 2s and 500ms with a larger window", idle, busy)
	}
	p.report(&first, 0)
	if p.report(&second, 0); p.readTime(64<<20) != idle {
		t.Errorf("the rate is %d after the backlog has gone", p.rate())
	}
}

func TestConfiguredCompactionRateIgnoresBacklog(t *testing.T) {
	p := compactionPace{fixed: 1 << 20}
	if p.report(new(int64), 1<<30); p.rate() != 1<<20 {
		t.Errorf("rate = %d", p.rate())
	}
}
