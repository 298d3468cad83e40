package catalog

import (
	"fmt"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/status"
)

// PinLevel makes a feature level permanent: nodes below it can no longer register. It precedes the first use of a
// feature whose data an older node would ignore rather than reject. A program that predates the command cannot read
// the catalog afterwards, so it cannot start on an existing data directory either. The command is idempotent.
type PinLevel struct {
	Level feature.Level
}

func (c PinLevel) apply(s *State) (Result, error) {
	switch {
	case s.vnode != Root || c.Level == 0:
		return Result{}, fmt.Errorf("%w: cannot record %d as the cluster's minimum feature level in vnode %d: the level must be positive and the vnode must be the root", ErrMalformed, c.Level, s.vnode)
	case s.pinnedLevel != 0 && s.pinnedLevel.Includes(c.Level):
		return Result{Repeated: true}, nil
	}
	for _, n := range s.nodes {
		if !n.Lost && !n.Level().Includes(c.Level) {
			return Result{}, status.New(status.NotSupported,
				"node %s has feature level %d, but %d is required: finish the upgrade, see `quire cluster nodes`", n.Name, n.Level(), c.Level)
		}
	}
	s.pinnedLevel = c.Level
	return Result{}, nil
}

// PinnedLevel returns the feature level below which nodes are rejected, or 0. Only the root vnode has it.
func (s *State) PinnedLevel() feature.Level { return s.pinnedLevel }

// checkPinnedLevel returns an error if a node is too old to register.
func (s *State) checkPinnedLevel(n *Node) error {
	if n.Level().Includes(s.pinnedLevel) {
		return nil
	}
	return status.New(status.NotSupported,
		"node %s has feature level %d, but this cluster has stored data that requires level %d: upgrade the node", n.Name, n.Level(), s.pinnedLevel)
}
