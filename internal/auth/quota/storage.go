package quota

import (
	"context"
	"fmt"
	"slices"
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
	a.awaitMeasurement(ctx, most, 1)
	if a.storage.reserve(most, bytes) {
		return nil
	}
	return a.reject(acl.Storage, 0, storageAdvice)
}

const storageAdvice = "ask for a higher quota, or give up data: delete a topic, lower its retention, discard dead letters, or delete keys and compact their topic"

// StorageFull returns the account's stored bytes, and reports whether it rejects writes for lack of storage. It counts
// no hit. It measures the account only if that has been due for longer than slack, and ctx has not ended.
func (a *Account) StorageFull(ctx context.Context, slack time.Duration) (used uint64, full bool) {
	limit := a.cfg.Quota[acl.Storage]
	if limit == 0 {
		return 0, false
	}
	a.storage.mu.Lock()
	due := time.Since(a.storage.due) >= slack
	a.storage.mu.Unlock()
	if due && ctx.Err() == nil {
		a.awaitMeasurement(ctx, limit, 1)
	}
	used = a.storage.estimate()
	return used, used >= limit
}

// awaitMeasurement starts a storage measurement if one is due. It waits for the running measurement only if the
// estimate is stale, or leaves fewer than the needed bytes below the limit.
func (a *Account) awaitMeasurement(ctx context.Context, limit, needed uint64) {
	s := &a.storage
	if done, stale := s.refresh(a.cfg.Measure); done != nil && (stale || s.estimate()+needed > limit) {
		select {
		case <-done:
		case <-time.After(MaxDelay):
		case <-ctx.Done():
		}
	}
}

// ReserveTransaction charges the accounts for the bytes that a transaction is about to store. Unlike a single write, a
// transaction must fit entirely: if it would exceed a storage quota, no account is charged and an error is returned.
// The caller charges the rate limits with CountRates.
func (m Meter) ReserveTransaction(ctx context.Context, bytes int) error {
	for _, a := range m {
		if limit := a.cfg.Quota[acl.Storage]; limit > 0 {
			a.awaitMeasurement(ctx, limit, uint64(bytes))
		}
	}
	if full := m.reserveAll(uint64(bytes)); full != nil {
		return full.reject(acl.Storage, 0, fmt.Sprintf("a transaction of %d bytes does not fit; make it smaller, %s", bytes, storageAdvice))
	}
	return nil
}

// LimitsStorage reports whether one of the accounts has a storage quota.
func (m Meter) LimitsStorage() bool {
	return slices.ContainsFunc(m, func(a *Account) bool { return a.cfg.Quota[acl.Storage] > 0 })
}

// reserveAll atomically adds bytes to the usage of all accounts, or returns the first account that lacks the space.
// A client's Meter lists its identity before its tenant, so the locks are always taken in the same order.
func (m Meter) reserveAll(bytes uint64) (full *Account) {
	for _, a := range m {
		a.storage.mu.Lock()
		defer a.storage.mu.Unlock()
		if limit := a.cfg.Quota[acl.Storage]; limit > 0 && a.storage.estimateLocked()+bytes > limit {
			return a
		}
	}
	for _, a := range m {
		a.storage.written.Add(bytes)
	}
	return nil
}

func (s *storage) estimate() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.estimateLocked()
}

func (s *storage) estimateLocked() uint64 { return s.measured + s.written.Load() - s.before }

func (s *storage) reserve(most, bytes uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.estimateLocked() >= most {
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
