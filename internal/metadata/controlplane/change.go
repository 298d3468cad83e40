package controlplane

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// Change describes which part of the catalog a command changed. It carries no data: a subscriber reads the new
// state from the catalog.
type Change struct {
	// Topic is the topic that was created, altered or deleted, or whose ranges changed. It is zero if there is
	// none.
	Topic ident.TopicID
	// Retired is set if there are new segments to delete.
	Retired bool
	// Nodes is set if cluster-wide metadata, such as the nodes or access entries, changed.
	Nodes bool
	// Rebalance is set if an operator has requested a rebalance.
	Rebalance bool
	// Site is set if the write mode may have changed.
	Site bool
	// All is set if anything may have changed, for example after a snapshot was installed.
	All bool
}

// changeBy returns the Change caused by a command with the given result.
func changeBy(cmd catalog.Command, r catalog.Result) Change {
	c := Change{Retired: len(r.Retired) > 0}
	switch cmd := cmd.(type) {
	case catalog.DeleteTopic:
		c.Topic = cmd.Topic
	case catalog.ConfirmRetired, catalog.AddVnodes, catalog.PutBucket, catalog.DateObjects, catalog.ForgetObjects:
	case catalog.PutSite, catalog.NoteWriteMode:
		c.Site = true
	case catalog.SplitVnode:
		c.Retired = true // some segments awaiting deletion have moved to the new vnode
	case catalog.RemoveNode:
		c.Nodes, c.All = true, cmd.AcceptLoss
	case catalog.Rebalance:
		c.Nodes, c.Rebalance = true, cmd.Before > 0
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
