// Package quota enforces the quotas of identities and tenants on a single broker.
//
// A rate limit is a token bucket that holds one second of burst and can go into debt. A request is admitted if
// there is no debt and is charged afterwards, whatever its size. The next request waits until the debt is
// repaid, or is rejected if that would take longer than MaxDelay. Admit can block, so servers must call it
// before acquiring anything that other clients need.
package quota

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/base/tasks"
)

const (
	// MaxDelay is the longest that a request is delayed. A request that would have to wait longer is rejected.
	MaxDelay = time.Second
	// refusalDelay delays each rejection, so that a client that retries immediately cannot keep the broker
	// busy.
	refusalDelay = 10 * time.Millisecond
)

// Use classifies a request by the limits that apply to it.
type Use int

// The kinds of request.
const (
	Read Use = iota
	Write
	// Free is a write that deletes or acknowledges data. It is admitted even if the storage quota is exhausted.
	Free
)

func (u Use) rates() []acl.Limit {
	if u == Read {
		return []acl.Limit{acl.ReadBytes}
	}
	return []acl.Limit{acl.WriteRecords, acl.WriteBytes}
}

// Meter is the set of accounts that a client is charged to. It is nil for a client without quotas.
type Meter []*Account

// Admit delays a request as long as the rate limits require, or rejects it with status.Quota.
func (m Meter) Admit(ctx context.Context, use Use) error {
	if m == nil {
		return nil
	}
	return m.admit(ctx, use)
}

func (m Meter) admit(ctx context.Context, use Use) error {
	debt, a, limit := m.debt(use)
	if debt > 0 && debt <= MaxDelay {
		a.cfg.Hit(limit, false)
		tasks.Pause(ctx, debt)
		debt, a, limit = m.debt(use) // other clients of the account may have added debt meanwhile
	}
	var err error
	if debt > MaxDelay {
		wait := debt.Round(time.Millisecond)
		err = a.reject(limit, wait, "try again in "+wait.String())
	} else if use == Write {
		err = m.CheckStorage(ctx)
	}
	if err != nil {
		tasks.Pause(ctx, refusalDelay)
	}
	return err
}

// CheckStorage returns an error if a storage quota is exhausted. Admit calls it for writes.
func (m Meter) CheckStorage(ctx context.Context) error { return m.ReserveStorage(ctx, 0, false) }

// overdraftFactor is the multiple of its storage quota that an account may use to keep its consumers running.
const overdraftFactor = 2

// ReserveStorage charges the accounts for bytes that the broker stores on their behalf, or returns an error if
// a storage quota is exhausted. If overdraft is true, an account may use up to overdraftFactor times its quota.
func (m Meter) ReserveStorage(ctx context.Context, bytes int, overdraft bool) error {
	factor := uint64(1)
	if overdraft {
		factor = overdraftFactor
	}
	for _, a := range m {
		if err := a.checkStorage(ctx, factor, uint64(bytes)); err != nil {
			return err
		}
	}
	return nil
}

// Wait throttles an established stream. It blocks until the client is back within its rate limits or ctx is
// canceled, and never rejects.
func (m Meter) Wait(ctx context.Context, use Use) {
	if debt, a, limit := m.debt(use); debt > 0 {
		a.cfg.Hit(limit, false)
		tasks.Pause(ctx, debt)
	}
}

// InDebt reports whether the client has exceeded a rate limit, so that its next request would have to wait.
func (m Meter) InDebt(use Use) bool {
	debt, _, _ := m.debt(use)
	return debt > 0
}

// Debt returns how long the client's next request would have to wait.
func (m Meter) Debt(use Use) time.Duration {
	debt, _, _ := m.debt(use)
	return debt
}

// debt returns the longest wait that a rate limit of m's accounts currently imposes, and the account and limit
// that impose it.
func (m Meter) debt(use Use) (longest time.Duration, in *Account, of acl.Limit) {
	for _, a := range m {
		for _, limit := range use.rates() {
			if d := a.rates[limit].debt(); d > longest {
				longest, in, of = d, a, limit
			}
		}
	}
	return longest, in, of
}

// CountWrite charges a write to all accounts.
func (m Meter) CountWrite(records, bytes int) {
	m.CountRates(records, bytes)
	for _, a := range m {
		a.storage.written.Add(uint64(bytes))
	}
}

// CountRates charges a write to the rate limits of all accounts, but not to their storage.
func (m Meter) CountRates(records, bytes int) {
	for _, a := range m {
		a.rates[acl.WriteRecords].take(records)
		a.rates[acl.WriteBytes].take(bytes)
	}
}

// CountRead charges a read to all accounts.
func (m Meter) CountRead(bytes int) {
	for _, a := range m {
		a.rates[acl.ReadBytes].take(bytes)
	}
}

// ReadSize caps the size of one read at half of the quota's bytes per second, so that a client over its quota
// is delayed briefly rather than rejected.
func (m Meter) ReadSize(size int) int {
	for _, a := range m {
		if most := a.cfg.Quota[acl.ReadBytes]; most > 0 {
			size = int(min(uint64(size), (most+1)/2))
		}
	}
	return size
}

// LimitsEachBroker reports whether one of the limits applies to each broker separately, so that it matters to which
// brokers the client sends its requests.
func (m Meter) LimitsEachBroker() bool {
	for _, a := range m {
		q := &a.cfg.Quota
		if q[acl.Connections] > 0 || q[acl.ReadBytes] > 0 || q[acl.WriteBytes] > 0 || q[acl.WriteRecords] > 0 {
			return true
		}
	}
	return false
}

// Connect counts a new connection, or returns an error if that would exceed a limit. After success, the caller
// must eventually call Disconnect.
func (m Meter) Connect() error {
	for i, a := range m {
		if n, most := a.connections.Add(1), a.cfg.Quota[acl.Connections]; most > 0 && uint64(n) > most {
			m[:i+1].Disconnect()
			return a.reject(acl.Connections, time.Second, "close a connection")
		}
	}
	return nil
}

// Disconnect releases a connection counted by Connect.
func (m Meter) Disconnect() {
	for _, a := range m {
		a.connections.Add(-1)
	}
}

// CreateTopic calls create unless a topic limit has been reached. Calls for an account with such a limit are
// serialized.
func (m Meter) CreateTopic(ctx context.Context, create func() error) error {
	for _, a := range m {
		most := a.cfg.Quota[acl.Topics]
		if most == 0 {
			continue
		}
		if err := a.creating.Acquire(ctx, 1); err != nil {
			return err
		}
		defer a.creating.Release(1)
		n, err := a.cfg.Topics(ctx)
		if err != nil {
			return err
		}
		if uint64(n) >= most {
			return a.reject(acl.Topics, 0, "delete a topic")
		}
	}
	return create()
}
