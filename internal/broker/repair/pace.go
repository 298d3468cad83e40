package repair

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/storage"
)

const (
	// minWorkTime is the minimum time of work before a pause that leaves the disk and the CPU to producers. A write may have to wait that long.
	minWorkTime = 300 * time.Microsecond
	// pauseFactor is how many times longer repair pauses than it copies while producers are using the disk.
	pauseFactor = 3
	// busyInterval defines a busy disk: one on which writers wait for a sync more often than once per this
	// interval.
	busyInterval = 50 * time.Millisecond
)

// pace throttles the repair of a segment while producers are using the disk. It detects them by counting the
// writers that wait for a disk sync, which repair itself never does.
type pace struct {
	store *storage.Store
	// since is the end of the last pause. awaited is the count of those writers at the time checked.
	since, checked time.Time
	awaited        uint64
	// shared is set if producers were active at the last check.
	shared bool
}

func newPace(store *storage.Store) *pace {
	return &pace{store: store, since: time.Now(), checked: time.Now(), awaited: store.SyncedAppendRounds(), shared: true}
}

// Pacer returns a function that throttles other background work, such as uploads, in the same way as a repair. Call it
// before copying each chunk. All time since its creation counts as work, so it must not outlive one piece of work.
func Pacer(store *storage.Store) func(context.Context) { return newPace(store).throttle }

// throttle blocks until repair may copy the next chunk of a segment.
func (p *pace) throttle(ctx context.Context) {
	worked := time.Since(p.since)
	if worked < minWorkTime {
		return
	}
	if period := time.Since(p.checked); period >= busyInterval {
		awaited := p.store.SyncedAppendRounds()
		p.shared = time.Duration(awaited-p.awaited)*busyInterval > period
		p.checked, p.awaited = time.Now(), awaited
	}
	if p.shared {
		tasks.Pause(ctx, pauseFactor*worked)
	}
	p.since = time.Now()
}
