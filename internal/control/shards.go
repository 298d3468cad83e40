package control

import (
	"iter"
	"slices"
	"sync"

	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/consensus"
	"github.com/quirelog/quire/internal/segment"
	"github.com/quirelog/quire/status"
)

// shards is the catalog as the state machines of groups, one for each vnode.
type shards struct {
	// mu is for readers. Only the driver's goroutine changes the catalog.
	mu      sync.RWMutex
	catalog *catalog.Catalog
	changed func(Change)
}

func (s *shards) machine(id consensus.GroupID) Machine { return machine{s, VnodeOf(id)} }

// replace makes a change that takes long beside the readers: each fetch is one.
func (s *shards) replace(change func(*catalog.Catalog)) {
	draft := s.catalog.Draft()
	change(draft)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.catalog = draft
}

func (s *shards) set(state *catalog.State) {
	s.replace(func(c *catalog.Catalog) { c.Restore(state) })
}

// adopt takes the state of a log of before Raft.
func (s *shards) adopt(store *segment.Store, info segment.Info) error {
	state, err := loadBeforeRaft(store, info)
	if err == nil {
		s.set(state)
	}
	return err
}

func (s *shards) tell(c Change) {
	if s.changed != nil && c != (Change{}) {
		s.changed(c)
	}
}

// machine is one vnode as a Machine.
type machine struct {
	*shards
	vnode catalog.Vnode
}

// applied is what the catalog answered.
type applied struct {
	result catalog.Result
	err    error
}

// fork is of forker.
func (a applied) fork() consensus.GroupID {
	if a.result.Child == nil {
		return 0
	}
	return GroupOf(a.result.Child.Vnode())
}

// Apply is of Machine.
func (m machine) Apply(command []byte) (any, error) {
	cmd, err := catalog.UnmarshalCommand(command)
	if err != nil {
		return nil, err
	}
	var res catalog.Result
	if _, splits := cmd.(catalog.SplitVnode); splits {
		m.replace(func(c *catalog.Catalog) { res, err = c.Apply(m.vnode, cmd) })
	} else {
		m.mu.Lock()
		res, err = m.catalog.Apply(m.vnode, cmd)
		m.mu.Unlock()
	}
	if err == nil && !res.Repeated {
		change := changeBy(cmd, res)
		if res.Child != nil && res.Child != m.catalog.State(res.Child.Vnode()) {
			change.All = true // the child was here before its parent was split, and has gone on unseen
		}
		m.tell(change)
	}
	return applied{res, err}, nil
}

// Snapshot is of Machine.
func (m machine) Snapshot() iter.Seq[[]byte] {
	if s := m.catalog.State(m.vnode); s != nil {
		return s.Snapshot()
	}
	return slices.Values([][]byte(nil)) // of a member that has nothing yet
}

// Restore is of Machine.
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
		return status.New(status.DataCorrupt, "a snapshot of vnode %d stands for vnode %d", state.Vnode(), m.vnode)
	}
	m.set(state)
	m.tell(Change{All: true})
	return nil
}
