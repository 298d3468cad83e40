package membership

import (
	"sync"
	"sync/atomic"

	"github.com/quirelog/quire/internal/base/ident"
)

// lowKeyMemory tracks which nodes reject new keys or soon may. Each node reports its state in its lease renewals.
type lowKeyMemory struct {
	local func() bool
	peers sync.Map
	count atomic.Int32 // of peers
}

func (l *lowKeyMemory) set(peer ident.StoreID, low bool) {
	if !low {
		if _, was := l.peers.LoadAndDelete(peer); was {
			l.count.Add(-1)
		}
	} else if _, was := l.peers.Swap(peer, nil); !was {
		l.count.Add(1)
	}
}

func (l *lowKeyMemory) here() bool { return l.local != nil && l.local() }

// ReportKeyMemory sets the function that reports whether this node is low on key memory. Call it before the node joins.
func (m *Members) ReportKeyMemory(low func() bool) { m.keyMemory.local = low }

// SomeKeyMemoryLow reports whether this node is low on key memory, or another has last reported so.
func (m *Members) SomeKeyMemoryLow() bool { return m.keyMemory.count.Load() > 0 || m.keyMemory.here() }
