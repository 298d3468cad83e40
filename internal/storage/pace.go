package storage

import (
	"sync/atomic"
	"time"
)

const (
	// slowSyncTime is the sync time from which committing inline loses. It saves a few handoffs between goroutines, of 15 to
	// 30 µs each. It costs between half a sync and a whole one, because the caller reads neither requests nor acknowledgements
	// meanwhile. With a higher limit, a disk just below it would be slower than one just above it.
	slowSyncTime = 300 * time.Microsecond
	// slowSyncStreak is how many syncs in a row must be slow before the disk counts as slow. A fast disk has slow syncs too,
	// whenever the machine is busy.
	slowSyncStreak = 16
	// slowRoundTime is the duration from which a single group commit counts as slow, whatever the cause.
	slowRoundTime = 2 * time.Millisecond
	// slowRoundMemory is the number of group commits for which a slow one is remembered.
	slowRoundMemory = 4
)

// commitPace predicts from recent group commits whether the next one will be quick. Only quick may be called without
// writer.roundMu.
type commitPace struct {
	// slowSyncs counts the consecutive slow syncs of the journal, up to slowSyncStreak.
	slowSyncs int
	// slowRounds is the number of quick group commits that must complete before quick returns true again.
	slowRounds atomic.Int32
}

func (p *commitPace) recordSync(took time.Duration) {
	if p.slowSyncs = min(p.slowSyncs+1, slowSyncStreak); took < slowSyncTime {
		p.slowSyncs = 0
	}
}

func (p *commitPace) recordRound(r RoundStats) {
	if r.Took >= slowRoundTime || r.Journal && p.slowSyncs == slowSyncStreak {
		p.slowRounds.Store(slowRoundMemory)
	} else if p.slowRounds.Load() > 0 {
		p.slowRounds.Add(-1)
	}
}

func (p *commitPace) quick() bool { return p.slowRounds.Load() == 0 }

// SyncsQuickly reports whether the last group commits were so fast that Lead is worth blocking the caller for.
func (s *Store) SyncsQuickly() bool { return s.writer.pace.quick() }
