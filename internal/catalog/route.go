package catalog

import (
	"slices"

	"github.com/quirelog/quire/internal/ident"
)

// Route says which vnode is to apply a command. A vnode that has been split meanwhile refuses what is not its
// own any more; once that is applied here, Route names the child.
func (c *Catalog) Route(cmd Command) Vnode {
	switch cmd := cmd.(type) {
	case CreateTopic:
		return c.Of(cmd.Name).vnode
	case AlterTopic:
		return c.home(cmd.Topic)
	case DeleteTopic:
		return c.home(cmd.Topic)
	case Grant:
		return c.home(cmd.Topic)
	case Roll:
		return c.home(cmd.Topic)
	case Split:
		return c.home(cmd.Topic)
	case Merge:
		return c.home(cmd.Topic)
	case OpenSession:
		return c.home(cmd.Topic)
	case AssignReplicas:
		return c.home(cmd.Topic)
	case Trim:
		return c.home(cmd.Topic)
	case SplitVnode:
		return cmd.Child.Parent()
	case NoteLoss:
		return cmd.Vnode
	case ConfirmRetired:
		for _, s := range c.seen {
			if slices.ContainsFunc(cmd.Retired, func(r Retired) bool { return s.retired[retiredCopy{r.Segment, r.Store}] == r.Topic }) {
				return s.vnode
			}
		}
	}
	return Root
}

// home is the vnode that has a topic, or remembers it. Of others the root says that they are not there.
func (c *Catalog) home(id ident.TopicID) Vnode {
	if t, ok := c.Topic(id); ok {
		return c.Of(t.Name).vnode
	}
	if t, ok := c.Deleted(id); ok {
		return c.Of(t.Name).vnode
	}
	return Root
}

// Admit refuses a command for what only the root knows, before another vnode is given it: that the nodes are in
// too few zones.
func (c *Catalog) Admit(cmd Command) error {
	switch cmd := cmd.(type) {
	case CreateTopic:
		if s := c.Of(cmd.Name); s.vnode != Root && s.byName[cmd.Name] == nil && cmd.check() == nil {
			return cmd.checkSpread(c.Root())
		}
	case AlterTopic:
		if t, ok := c.Topic(cmd.Topic); ok && c.Of(t.Name).vnode != Root && checkSettings(t.Type, cmd.Settings) == nil {
			return cmd.checkSpread(c.Root(), t)
		}
	}
	return nil
}

// Due is the next command by which a vnode follows what the root has decided, or nil: that a node is lost (C4),
// and that the vnode is to be split (C3). Anybody may propose it, any number of times.
func (c *Catalog) Due(v Vnode) Command {
	s, losses := c.State(v), c.Root().losses
	switch {
	case s == nil:
	case len(s.losses) < len(losses):
		return NoteLoss{Vnode: v, Before: uint32(len(s.losses)), Loss: losses[len(s.losses)]}
	case c.Table().Has(s.child()):
		return SplitVnode{Child: s.child()}
	}
	return nil
}
