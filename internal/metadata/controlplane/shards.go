package controlplane

import (
	"iter"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/multiraft"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/status"
)

// shards exposes the catalog as one state machine per vnode.
type shards struct {
	// mu protects readers of catalog. Only the driver goroutine writes, so it may read without mu.
	mu      sync.RWMutex
	catalog *catalog.Catalog
	recent  recentChanges
	changed func(Change)
	// mode is the newest write mode in catalog, and timeline is the root's. They are written under mu, so they are never older than what a
	// reader has seen.
	mode, timeline atomic.Uint64
}

func (s *shards) machine(id multiraft.GroupID) Machine { return machine{s, VnodeOf(id)} }

// replace applies a slow change to a copy of the catalog and then swaps the copy in. This avoids blocking
// readers, which include every fetch request. It returns the Change that apply reports.
func (s *shards) replace(apply func(*catalog.Catalog) Change) Change {
	draft := s.catalog.Draft()
	change := apply(draft)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.catalog = draft
	s.publish()
	s.recent.add(change)
	return change
}

// update is like replace for a fast change, which it applies in place.
func (s *shards) update(apply func(*catalog.Catalog) Change) Change {
	s.mu.Lock()
	defer s.mu.Unlock()
	change := apply(s.catalog)
	if change.Site || change.All {
		s.publish()
	}
	s.recent.add(change)
	return change
}

func (s *shards) publish() {
	s.mode.Store(uint64(s.catalog.WriteMode()))
	s.timeline.Store(s.catalog.Root().Timeline())
}

func (s *shards) set(state *catalog.State) {
	s.replace(func(c *catalog.Catalog) Change {
		c.Restore(state)
		return Change{All: true}
	})
}

// adopt loads the catalog from a legacy (pre-Raft) log.
func (s *shards) adopt(store *storage.Store, info storage.Info) error {
	state, err := loadBeforeRaft(store, info)
	if err == nil {
		s.set(state)
	}
	return err
}

func (s *shards) notify(c Change) {
	if s.changed != nil && c != (Change{}) {
		s.changed(c)
	}
}

// machine implements Machine for one vnode.
type machine struct {
	*shards
	vnode catalog.Vnode
}

// applied is the catalog's result for one command.
type applied struct {
	result catalog.Result
	err    error
}

// fork returns the Raft group of the vnode that the command split off, or 0 if there is none. It implements
// forker.
func (a applied) fork() multiraft.GroupID {
	if a.result.Child == nil {
		return 0
	}
	return GroupOf(a.result.Child.Vnode())
}

// Apply implements Machine.
func (m machine) Apply(command []byte) (any, error) {
	cmd, err := catalog.UnmarshalCommand(command)
	if err != nil {
		return nil, err
	}
	var res catalog.Result
	apply := func(c *catalog.Catalog) (change Change) {
		if res, err = c.Apply(m.vnode, cmd); err != nil || res.Repeated {
			return change
		}
		change = changeBy(cmd, res)
		if res.Child != nil && res.Child != c.State(res.Child.Vnode()) {
			change.All = true // the new vnode's snapshot arrived before the split, so its topics may have changed unnoticed
		}
		return change
	}
	if _, splits := cmd.(catalog.SplitVnode); splits {
		m.notify(m.replace(apply))
	} else {
		m.notify(m.update(apply))
	}
	return applied{res, err}, nil
}

// Snapshot implements Machine.
func (m machine) Snapshot() iter.Seq[[]byte] {
	if s := m.catalog.State(m.vnode); s != nil {
		return s.Snapshot()
	}
	return slices.Values([][]byte(nil)) // a new member has no state yet
}

// Restore implements Machine.
func (m machine) Restore(chunks iter.Seq[[]byte]) error {
	l := catalog.NewLoader()
	for c := range chunks {
		if err := l.Add(c); err != nil {
			return err
		}
	}
	state, err := l.State()
	if err != nil {
		return err
	}
	if state.Vnode() != m.vnode {
		return status.New(status.DataCorrupt, "snapshot belongs to vnode %d, expected vnode %d", state.Vnode(), m.vnode)
	}
	m.set(state)
	m.notify(Change{All: true})
	return nil
}
