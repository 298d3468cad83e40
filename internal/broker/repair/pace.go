package repair

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/storage"
)

const (
	// minWorkTime is the minimum time that a copy runs between pauses.
	minWorkTime = 20 * time.Millisecond
	// pauseFactor is the ratio of pause to work time while producers are using the disk.
	pauseFactor = 3
	// busyInterval defines a busy disk: one on which writers wait for a sync more often than once per this
	// interval.
	busyInterval = 50 * time.Millisecond
)

// pace throttles a copy while producers are using the disk. The copy never waits for a sync, so any awaited
// sync indicates another writer.
type pace struct {
	store   *storage.Store
	since   time.Time
	awaited uint64
	// shared is set if producers were active at the last check.
	shared bool
}

func newPace(store *storage.Store) *pace {
	return &pace{store: store, since: time.Now(), awaited: store.SyncedAppendRounds(), shared: true}
}

// throttle blocks until the next piece may be copied.
func (p *pace) throttle(ctx context.Context) {
	worked := time.Since(p.since)
	if worked < minWorkTime {
		return
	}
	rounds := p.store.SyncedAppendRounds() - p.awaited
	if p.shared = time.Duration(rounds)*busyInterval > worked; p.shared {
		tasks.Pause(ctx, pauseFactor*worked)
	}
	p.since, p.awaited = time.Now(), p.store.SyncedAppendRounds()
}
