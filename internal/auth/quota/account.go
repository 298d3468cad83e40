package quota

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/status"
)

// Config describes an account. All fields must be set.
type Config struct {
	// Owner names the account in errors, for example "tenant acme".
	Owner string
	Quota acl.Quota
	// Topics returns the account's current number of topics.
	Topics func(context.Context) (int, error)
	// Measure computes the account's stored bytes in the background and passes the result to done.
	Measure func(done func(bytes uint64))
	// Hit is called for each request that is delayed or rejected because of the quota.
	Hit func(limit acl.Limit, refused bool)
}

// Account tracks the usage of one tenant or identity against its quota.
type Account struct {
	cfg         Config
	rates       [len(acl.Quota{})]*bucket
	connections atomic.Int64
	creating    *semaphore.Weighted
	storage     storage
}

// NewAccount returns an account with no usage.
func NewAccount(cfg Config) *Account {
	a := &Account{cfg: cfg, creating: semaphore.NewWeighted(1)}
	for _, limit := range append(Read.rates(), Write.rates()...) {
		if n := cfg.Quota[limit]; n > 0 {
			a.rates[limit] = &bucket{tokens: rate.NewLimiter(rate.Limit(n), int(min(n, math.MaxInt32)))}
		}
	}
	return a
}

func (a *Account) reject(limit acl.Limit, retryAfter time.Duration, advice string) error {
	a.cfg.Hit(limit, true)
	err := status.NewReason(status.ReasonQuotaReached, "%s has reached its quota %s=%d: %s", a.cfg.Owner, limit, a.cfg.Quota[limit], advice)
	err.RetryAfter = retryAfter
	return err
}

// bucket is a token bucket that can go into debt. A nil bucket is unlimited.
type bucket struct {
	mu     sync.Mutex
	tokens *rate.Limiter
}

func (b *bucket) take(n int) {
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	if burst := b.tokens.Burst(); n > burst { // a rate.Limiter cannot reserve more than its burst
		b.tokens.SetBurstAt(now, n)
		defer b.tokens.SetBurstAt(now, burst)
	}
	b.tokens.ReserveN(now, n)
}

// maxDebt caps the wait time that is reported for an overdrawn token bucket.
const maxDebt = 24 * time.Hour

// debt returns the time until the bucket's balance is no longer negative.
func (b *bucket) debt() time.Duration {
	if b == nil {
		return 0
	}
	seconds := max(-b.tokens.Tokens(), 0) / float64(b.tokens.Limit())
	return time.Duration(min(seconds, maxDebt.Seconds()) * float64(time.Second))
}
