package quota

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/internal/auth/acl"
)

const (
	// measureInterval is the minimum time between measurements of an account's storage.
	measureInterval = time.Second
	// measureCostFactor limits the cost of measuring a large account: the next measurement waits at least this
	// many times as long as the last one took.
	measureCostFactor = 10
)

// storage estimates an account's stored bytes as the last measurement plus the bytes written through this
// broker since. Only measurements reflect deletions and writes through other brokers. An idle account is not
// measured.
type storage struct {
	written atomic.Uint64

	mu sync.Mutex
	// measured is the number of stored bytes that the last measurement found. The before field is the count of
	// written bytes when that measurement started, so that later writes can be added to the estimate.
	measured, before uint64
	due              time.Time
	// measuring is closed when the running measurement finishes. It is nil if none is running.
	measuring chan struct{}
}

// checkStorage returns an error if the account has used up its storage quota multiplied by the given factor.
// Otherwise it adds the given bytes to the usage. The check and the addition are atomic, so that concurrent
// callers cannot all take the last of the space.
func (a *Account) checkStorage(ctx context.Context, factor, bytes uint64) error {
	most := factor * a.cfg.Quota[acl.Storage]
	if most == 0 {
		return nil
	}
	s := &a.storage
	// Wait for the running storage measurement only if the current usage estimate is stale or has reached the
	// quota.
	if done, stale := s.refresh(a.cfg.Measure); done != nil && (stale || s.estimate() >= most) {
		select {
		case <-done:
		case <-time.After(MaxDelay):
		case <-ctx.Done():
		}
	}
	if s.reserve(most, bytes) {
		return nil
	}
	return a.reject(acl.Storage, 0, "delete a topic, lower its retention, discard dead letters, or delete keys and compact their topic")
}

func (s *storage) estimate() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.measured + s.written.Load() - s.before
}

func (s *storage) reserve(most, bytes uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.measured+s.written.Load()-s.before >= most {
		return false
	}
	s.written.Add(bytes)
	return true
}

// refresh starts measuring the account's storage if a measurement is due. It returns a channel that is closed
// when the running measurement finishes, or nil if none is running. It also reports whether the measurement was
// overdue by more than measureInterval.
func (s *storage) refresh(measure func(done func(uint64))) (done <-chan struct{}, stale bool) {
	s.mu.Lock()
	began := time.Now()
	begin := s.measuring == nil && !began.Before(s.due)
	if begin {
		s.measuring = make(chan struct{})
	}
	done, stale = s.measuring, began.Sub(s.due) > measureInterval
	s.mu.Unlock()
	if begin {
		before := s.written.Load()
		measure(func(bytes uint64) {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.measured, s.before = bytes, before
			s.due = time.Now().Add(max(measureInterval, measureCostFactor*time.Since(began)))
			close(s.measuring)
			s.measuring = nil
		})
	}
	return done, stale
}
