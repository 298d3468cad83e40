package quota

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/internal/access"
)

const (
	// measureEvery is how often the storage of an account is measured while its clients write.
	measureEvery = time.Second
	// measureShare: an account with many topics is measured for at most one part in so many of the time.
	measureShare = 10
)

// storage estimates what an account stores: the last measurement, which has what came through other brokers and what
// was deleted, and what was written here since. An idle account is not measured.
type storage struct {
	written atomic.Uint64

	mu sync.Mutex
	// measured is the last result, and before is what written was when that measurement began.
	measured, before uint64
	due              time.Time
	// measuring is closed when the running measurement ends; nil if there is none.
	measuring chan struct{}
}

func (a *Account) checkStorage(ctx context.Context) error {
	most := a.cfg.Quota[access.Storage]
	if most == 0 {
		return nil
	}
	s := &a.storage
	// Only a write after a pause, or one that would be refused, waits for the measurement.
	if done, stale := s.refresh(a.cfg.Measure); done != nil && (stale || s.estimate() >= most) {
		select {
		case <-done:
		case <-time.After(MaxDelay):
		case <-ctx.Done():
		}
	}
	if s.estimate() < most {
		return nil
	}
	return a.refuse(access.Storage, 0, "delete a topic, lower its retention, or delete keys and compact it")
}

func (s *storage) estimate() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.measured + s.written.Load() - s.before
}

// refresh begins a measurement if one is due, and gives the one that runs. stale says that it is long overdue.
func (s *storage) refresh(measure func(done func(uint64))) (done <-chan struct{}, stale bool) {
	s.mu.Lock()
	began := time.Now()
	begin := s.measuring == nil && !began.Before(s.due)
	if begin {
		s.measuring = make(chan struct{})
	}
	done, stale = s.measuring, began.Sub(s.due) > measureEvery
	s.mu.Unlock()
	if begin {
		before := s.written.Load()
		measure(func(bytes uint64) {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.measured, s.before = bytes, before
			s.due = time.Now().Add(max(measureEvery, measureShare*time.Since(began)))
			close(s.measuring)
			s.measuring = nil
		})
	}
	return done, stale
}
