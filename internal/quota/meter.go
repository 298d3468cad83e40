// Package quota holds clients to the quotas of their identity and their tenant, at one broker.
//
// A rate is a token bucket with one second of burst that may go into debt: a request is admitted while there is no
// debt, and is counted afterwards, whatever its size. The next one waits for the debt, or is refused if that takes
// longer than MaxDelay. Servers call Admit before they take a lock or a turn that other clients need.
package quota

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/access"
	"github.com/quirelog/quire/internal/tasks"
)

const (
	// MaxDelay is the longest that a request is slowed down before it is refused instead.
	MaxDelay = time.Second
	// refusalDelay keeps a client that tries again at once from keeping the broker busy.
	refusalDelay = 10 * time.Millisecond
)

// Use is what a request does.
type Use int

// The uses.
const (
	Read Use = iota
	Write
	// Free is a write that deletes or settles something. It is admitted when the storage is used up.
	Free
)

func (u Use) rates() []access.Limit {
	if u == Read {
		return []access.Limit{access.ReadBytes}
	}
	return []access.Limit{access.WriteRecords, access.WriteBytes}
}

// Meter has the accounts that a client is counted in. Nil is a client without a quota.
type Meter []*Account

// Admit slows a request down, or refuses it with the code quota.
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
		debt, a, limit = m.debt(use) // other clients of the account have waited as well
	}
	var err error
	if debt > MaxDelay {
		wait := debt.Round(time.Millisecond)
		err = a.refuse(limit, wait, "try again in "+wait.String())
	} else if use == Write {
		err = m.CheckStorage(ctx)
	}
	if err != nil {
		tasks.Pause(ctx, refusalDelay)
	}
	return err
}

// CheckStorage is the part of Admit that refuses a write when the storage is used up.
func (m Meter) CheckStorage(ctx context.Context) error {
	for _, a := range m {
		if err := a.checkStorage(ctx); err != nil {
			return err
		}
	}
	return nil
}

// Wait slows down a stream that has begun, for as long as that takes or until ctx ends.
func (m Meter) Wait(ctx context.Context, use Use) {
	if debt, a, limit := m.debt(use); debt > 0 {
		a.cfg.Hit(limit, false)
		tasks.Pause(ctx, debt)
	}
}

// Behind says whether a request would have to wait.
func (m Meter) Behind(use Use) bool {
	debt, _, _ := m.debt(use)
	return debt > 0
}

// debt is the longest one, with where it is.
func (m Meter) debt(use Use) (longest time.Duration, in *Account, of access.Limit) {
	for _, a := range m {
		for _, limit := range use.rates() {
			if d := a.rates[limit].debt(); d > longest {
				longest, in, of = d, a, limit
			}
		}
	}
	return longest, in, of
}

// CountWrite counts what a client has written.
func (m Meter) CountWrite(records, bytes int) {
	for _, a := range m {
		a.rates[access.WriteRecords].take(records)
		a.rates[access.WriteBytes].take(bytes)
		a.storage.written.Add(uint64(bytes))
	}
}

// CountRead counts what a client has read.
func (m Meter) CountRead(bytes int) {
	for _, a := range m {
		a.rates[access.ReadBytes].take(bytes)
	}
}

// ReadSize lowers the size of a read to half of what a second allows, so that a reader is slowed and not refused.
func (m Meter) ReadSize(size int) int {
	for _, a := range m {
		if most := a.cfg.Quota[access.ReadBytes]; most > 0 {
			size = int(min(uint64(size), (most+1)/2))
		}
	}
	return size
}

// Connect counts a connection until Disconnect, or refuses it.
func (m Meter) Connect() error {
	for i, a := range m {
		if n, most := a.connections.Add(1), a.cfg.Quota[access.Connections]; most > 0 && uint64(n) > most {
			m[:i+1].Disconnect()
			return a.refuse(access.Connections, time.Second, "close a connection")
		}
	}
	return nil
}

// Disconnect ends what Connect has begun.
func (m Meter) Disconnect() {
	for _, a := range m {
		a.connections.Add(-1)
	}
}

// CreateTopic calls create if there is room for another topic. Calls for one account run one after the other.
func (m Meter) CreateTopic(ctx context.Context, create func() error) error {
	for _, a := range m {
		most := a.cfg.Quota[access.Topics]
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
			return a.refuse(access.Topics, 0, "delete a topic")
		}
	}
	return create()
}
