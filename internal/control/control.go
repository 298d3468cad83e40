// Package control drives the Raft groups of a store, and the catalog on them: a
// command is made durable on a majority of a group's members and applied on all of
// them. A store that is alone is a majority by itself.
//
// A Driver runs the host of internal/consensus with the disk, the state machines
// and the ticks. The logs of all groups are one segment of the store, written
// through its journal: what one Ready wants to be durable rides on the commit
// round of the users' records. FORMAT.md draws the log. A Control is the catalog
// on a Driver, with a group for each vnode. Every store is a member of all of them.
//
// What always holds: what a member promises to another leaves only after it is
// durable here; a command is answered only after it is committed and applied; a
// command whose token was applied before is refused (C2); a log is deleted only
// after the next one durably has all that it had.
//
// The package may be called from internal/node and internal/bench. A Control and a
// Driver are safe for concurrent use.
package control

import (
	"context"
	"fmt"

	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/consensus"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/segment"
	"github.com/quirelog/quire/status"
)

// Control is the catalog of a store.
type Control struct {
	driver  *Driver
	shards  *shards
	forward func(ctx context.Context, leader ident.StoreID, v catalog.Vnode, token consensus.Token, command []byte) error
}

// Open loads the catalog from its log in the store, or begins an empty one with the
// voters of the configuration. Without voters it stays empty until the leader of
// others takes this store in, and Config.Admit agrees. The groups and machines are
// those of the catalog.
func Open(store *segment.Store, cfg Config) (*Control, error) {
	s := &shards{catalog: catalog.NewCatalog(catalog.New()), changed: cfg.Changed}
	cfg.Groups, cfg.adopt, cfg.Machine, cfg.Host.Parent = []consensus.GroupID{Root}, s.adopt, s.machine, ParentGroup
	d, err := OpenDriver(store, cfg)
	if err != nil {
		return nil, fmt.Errorf("open the catalog: %w", err)
	}
	return &Control{driver: d, shards: s, forward: cfg.Forward}, nil
}

// Driver is what the catalog stands on: it takes the frames of other stores and
// changes the members.
func (c *Control) Driver() *Driver { return c.driver }

// View calls f with the catalog as of the commands that are applied here. f must not
// keep it; topics and ranges in it are immutable and may be kept.
func (c *Control) View(f func(*catalog.Catalog)) {
	c.shards.mu.RLock()
	defer c.shards.mu.RUnlock()
	f(c.shards.catalog)
}

// ViewRoot is View for what is of no topic.
func (c *Control) ViewRoot(f func(*catalog.State)) {
	c.View(func(all *catalog.Catalog) { f(all.Root()) })
}

// Nodes are those of the catalog, lost ones included.
func (c *Control) Nodes() (list []*catalog.Node) {
	c.ViewRoot(func(s *catalog.State) { list = s.Nodes() })
	return list
}

// Topics are all of the catalog, vnode by vnode.
func (c *Control) Topics() (list []*catalog.Topic) {
	c.View(func(all *catalog.Catalog) { list = all.Topics() })
	return list
}

// Receive takes a frame that the Transport of another store has sent; see
// Driver.Receive.
func (c *Control) Receive(from ident.StoreID, frame []byte) error {
	return c.driver.Receive(from, frame)
}

// Err is why the catalog takes no commands any more; nil while it does.
func (c *Control) Err() error { return c.driver.Err() }

// Close hands the leadership over, if others vote, and ends the log; see
// Driver.Close. It does not close the store.
func (c *Control) Close() { c.driver.Close() }

var errClosed = status.New(status.Unavailable, "the catalog is closed")
