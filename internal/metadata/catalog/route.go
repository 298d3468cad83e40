package catalog

import (
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
)

// Route returns the vnode (catalog shard) that must apply cmd. If that vnode has split in the meantime and no
// longer owns the topic, it rejects the command. Once the split is applied locally, Route returns the new
// vnode.
func (c *Catalog) Route(cmd Command) Vnode {
	switch cmd := cmd.(type) {
	case CreateTopic:
		return c.Of(cmd.Name).vnode
	case AlterTopic:
		return c.vnodeOfTopic(cmd.Topic)
	case DeleteTopic:
		return c.vnodeOfTopic(cmd.Topic)
	case Grant:
		return c.vnodeOfTopic(cmd.Topic)
	case Roll:
		return c.vnodeOfTopic(cmd.Topic)
	case Split:
		return c.vnodeOfTopic(cmd.Topic)
	case Merge:
		return c.vnodeOfTopic(cmd.Topic)
	case OpenSession:
		return c.vnodeOfTopic(cmd.Topic)
	case AssignReplicas:
		return c.vnodeOfTopic(cmd.Topic)
	case Trim:
		return c.vnodeOfTopic(cmd.Topic)
	case SkipEpochs:
		return c.vnodeOfTopic(cmd.Topic)
	case NoteKafkaTxns:
		return c.vnodeOfTopic(cmd.Topic)
	case NoteTimes:
		return c.vnodeOfTopic(cmd.Topic)
	case RaiseFloors:
		return c.vnodeOfTopic(cmd.Topic)
	case BeginUpload:
		return c.vnodeOfTopic(cmd.Topic)
	case CommitUpload:
		return c.vnodeOfTopic(cmd.Topic)
	case ReleaseReplicas:
		return c.vnodeOfTopic(cmd.Topic)
	case rewriteCommand:
		return c.vnodeOfTopic(cmd.topic())
	case DateObjects:
		return cmd.Vnode
	case ForgetObjects:
		return cmd.Vnode
	case SplitVnode:
		return cmd.Child.Parent()
	case NoteWriteMode:
		return cmd.Vnode
	case NoteLoss:
		return cmd.Vnode
	case ConfirmRetired:
		for _, s := range c.visible {
			if slices.ContainsFunc(cmd.Retired, func(r Retired) bool { return s.retired[retiredCopy{r.Segment, r.Store}] == r.Topic }) {
				return s.vnode
			}
		}
	}
	return Root
}

// vnodeOfTopic returns the vnode that holds a topic or its tombstone. For an unknown topic it returns the root,
// which will report that the topic does not exist.
func (c *Catalog) vnodeOfTopic(id ident.TopicID) Vnode {
	if t, ok := c.Topic(id); ok {
		return c.Of(t.Name).vnode
	}
	if t, ok := c.Deleted(id); ok {
		return c.Of(t.Name).vnode
	}
	return Root
}

// Admit checks a command for a non-root vnode against the node list, which only the root has. It returns an
// error if the nodes span too few zones for the topic's settings. Call it before proposing the command.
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

// Due returns the next command that a vnode (catalog shard) must apply to catch up with the root vnode, or nil
// if there is none. It first returns commands that record lost nodes (C4) and the write mode, and then a split that the root has
// scheduled for the vnode (C3). Any node may propose the command, any number of times.
func (c *Catalog) Due(v Vnode) Command {
	s, losses := c.State(v), c.Root().losses
	switch {
	case s == nil:
	case len(s.losses) < len(losses):
		return NoteLoss{Vnode: v, Before: uint32(len(s.losses)), Loss: losses[len(s.losses)]}
	case s.site.Mode < c.Root().site.Mode:
		return NoteWriteMode{v, c.Root().site.Mode}
	case c.Table().Has(s.child()):
		return SplitVnode{Child: s.child()}
	}
	return nil
}
