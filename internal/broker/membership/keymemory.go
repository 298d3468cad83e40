package membership

import (
	"sync"
	"sync/atomic"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// fullKeyMemory is the set of stores whose nodes reject new keys. Each node reports its state in its lease renewals.
type fullKeyMemory struct {
	stores sync.Map
	count  atomic.Int32
}

func (f *fullKeyMemory) set(s ident.StoreID, full bool) {
	if !full {
		if _, was := f.stores.LoadAndDelete(s); was {
			f.count.Add(-1)
		}
	} else if _, was := f.stores.Swap(s, nil); !was {
		f.count.Add(1)
	}
}

// SetKeyMemoryFull records whether this node rejects new keys.
func (m *Members) SetKeyMemoryFull(full bool) { m.keysFull.set(m.self, full) }

// SomeKeyMemoryFull reports whether any node last reported that it rejects new keys.
func (m *Members) SomeKeyMemoryFull() bool { return m.keysFull.count.Load() > 0 }

// reportsKeyMemoryFull returns the value for this node's lease renewals.
func (m *Members) reportsKeyMemoryFull() bool {
	_, full := m.keysFull.stores.Load(m.self)
	return full && m.Level() >= catalog.CacheSettingsLevel
}
