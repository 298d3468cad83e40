package control

import (
	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/ident"
)

// Change says what a command has changed, for those who keep something of their own
// beside the catalog. Whoever hears it looks at the state.
type Change struct {
	// Topic was created, altered or deleted, or its ranges were; or zero.
	Topic ident.TopicID
	// Retired: there are more segments to delete.
	Retired bool
	// Nodes: something that belongs to no topic is another.
	Nodes bool
	// All: anything may be another, as after a snapshot.
	All bool
}

// changeBy says what a command has changed.
func changeBy(cmd catalog.Command, r catalog.Result) Change {
	c := Change{Retired: len(r.Retired) > 0}
	switch cmd := cmd.(type) {
	case catalog.DeleteTopic:
		c.Topic = cmd.Topic
	case catalog.ConfirmRetired, catalog.AddVnodes:
	case catalog.SplitVnode:
		c.Retired = true // some are the child's now
	case catalog.RemoveNode:
		c.Nodes, c.All = true, cmd.AcceptLoss
	case catalog.NoteLoss:
		c.All = cmd.Loss.Accepted
	default:
		if r.Topic != nil {
			c.Topic = r.Topic.ID
		}
		c.Nodes = r.Topic == nil
	}
	return c
}
