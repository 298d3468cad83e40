// Package controlplane runs the Raft groups of a store and replicates the catalog on them. A command is made durable
// on a majority of a group's voters and applied on every member. A single store is its own majority.
//
// A Driver connects the pure Raft host of package multiraft to the disk, the network, the clock and the state
// machines. The logs of all groups share one segment, which is written through the store's journal, so Raft
// writes join the same group commits as user records. FORMAT.md specifies the log format. A Control runs the
// catalog on a Driver, with one group per vnode. Every store is a member of every group.
//
// The package maintains these invariants:
//
//   - A vote or acknowledgement is sent only after it is durable locally.
//   - A command succeeds only after it is committed and applied.
//   - A command whose token has already been applied is rejected (C2).
//   - A log is deleted only after its replacement durably holds the same state.
//
// Control and Driver are safe for concurrent use.
package controlplane

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/multiraft"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/status"
)

// Control is a store's replica of the catalog.
type Control struct {
	driver  *Driver
	shards  *shards
	forward func(ctx context.Context, leader ident.StoreID, v catalog.Vnode, token multiraft.Token, command []byte) error
	// suspended is set by SuspendWrites.
	suspended atomic.Bool
}

// Open loads the catalog from the store's log, or bootstraps an empty one with cfg.Voters as its members.
// Without voters, the catalog stays empty until the leader of an existing cluster adds this store and
// Config.Admit agrees. Open overrides cfg.Groups and cfg.Machine.
func Open(store *storage.Store, cfg Config) (*Control, error) {
	s := &shards{catalog: catalog.NewCatalog(catalog.New()), changed: cfg.Changed}
	cfg.Groups, cfg.adopt, cfg.Machine, cfg.Host.Parent = []multiraft.GroupID{Root}, s.adopt, s.machine, parentGroup
	d, err := OpenDriver(store, cfg)
	if err != nil {
		return nil, fmt.Errorf("open the catalog: %w", err)
	}
	return &Control{driver: d, shards: s, forward: cfg.Forward}, nil
}

// Driver returns the underlying Driver.
func (c *Control) Driver() *Driver { return c.driver }

// View calls f with the locally applied catalog, under a read lock. f must not retain the catalog, but may
// retain its topics and ranges, which are immutable.
func (c *Control) View(f func(*catalog.Catalog)) {
	c.shards.mu.RLock()
	defer c.shards.mu.RUnlock()
	f(c.shards.catalog)
}

// ViewRoot is like View for the root vnode, which holds the cluster-wide metadata.
func (c *Control) ViewRoot(f func(*catalog.State)) {
	c.View(func(all *catalog.Catalog) { f(all.Root()) })
}

// WriteMode returns the newest mode that any local vnode has. It costs one atomic load.
func (c *Control) WriteMode() catalog.WriteMode { return catalog.WriteMode(c.shards.mode.Load()) }

// ReadOnly reports whether this node rejects writes.
func (c *Control) ReadOnly() bool { return c.suspended.Load() || c.WriteMode().ReadOnly() }

// SuspendWrites makes this process reject writes whatever the catalog's mode, or ends that.
func (c *Control) SuspendWrites(on bool) { c.suspended.Store(on) }

// Timeline returns the root vnode's timeline. It costs one atomic load.
func (c *Control) Timeline() uint64 { return c.shards.timeline.Load() }

// Site returns the root vnode's record of the site.
func (c *Control) Site() (site catalog.Site) {
	c.ViewRoot(func(s *catalog.State) { site = s.Site() })
	return site
}

// Nodes returns all nodes in the catalog, including lost ones.
func (c *Control) Nodes() (list []*catalog.Node) {
	c.ViewRoot(func(s *catalog.State) { list = s.Nodes() })
	return list
}

// Topics returns all topics in the catalog, grouped by vnode.
func (c *Control) Topics() (list []*catalog.Topic) {
	c.View(func(all *catalog.Catalog) { list = all.Topics() })
	return list
}

// Receive handles a frame sent by another store's Transport; see Driver.Receive.
func (c *Control) Receive(from ident.StoreID, frame []byte) error {
	return c.driver.Receive(from, frame)
}

// Err returns the error that stopped the catalog, or nil while it is running.
func (c *Control) Err() error { return c.driver.Err() }

// Close transfers leadership if there are other voters, and stops the driver; see Driver.Close. It does not
// close the store.
func (c *Control) Close() { c.driver.Close() }

var errClosed = status.New(status.Unavailable, "the catalog is closed")
