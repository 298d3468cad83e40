package plane

import (
	"slices"

	"go.etcd.io/raft/v3"

	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
	"github.com/quirelog/quire/internal/metadata/multiraft"
	"github.com/quirelog/quire/internal/replication/quorum"
)

// Disk is the durable state of a store's Raft groups, indexed by vnode.
type Disk [catalog.MaxVnodes]stored

// stored is the durable state of one group: a snapshot and the log after it. Self is zero if nothing is stored.
type stored struct {
	multiraft.State
	data []byte
}

// Bootstrap initializes the disk for an initial member of the root group.
func (d *Disk) Bootstrap(state multiraft.State) { *d = Disk{catalog.Root: {State: state}} }

// load restores the groups stored on disk.
func (c *Member) load() {
	for v := range catalog.Vnode(catalog.MaxVnodes) {
		d := &c.cfg.Disk[v]
		if c.groups[v].self = d.Self; d.Self != 0 {
			c.m.World.Must(c.host.Restore(controlplane.GroupOf(v), d.State))
			c.m.World.Must(c.Catalog.restore(v, d.Meta.Index, d.data))
		}
	}
}

// persist installs received snapshots and queues the Ready's Raft state for writing.
func (c *Member) persist(r *multiraft.Ready) {
	persist, number := slices.Clone(r.Persist), r.Batch
	for i, p := range persist {
		switch v := controlplane.VnodeOf(p.Group); {
		case p.Snapshot == nil && p.Forked:
			persist[i].Snapshot = &multiraft.Snapshot{Meta: c.groups[v].began, Data: c.Catalog.Encode(v)}
		case p.Snapshot != nil && p.Snapshot.Meta.Index >= c.Catalog.Index(v):
			c.m.World.Logf("n%d: takes a snapshot of vnode %d at %d", c.m.Number, v, p.Snapshot.Meta.Index)
			c.m.World.Must(c.Catalog.restore(v, p.Snapshot.Meta.Index, p.Snapshot.Data))
		}
	}
	d := c.cfg.Disk
	c.m.Disk.Submit(func() quorum.WriteOutcome {
		for _, p := range persist {
			d[controlplane.VnodeOf(p.Group)].persist(p)
		}
		return quorum.Durable
	}, func(done quorum.WriteOutcome) {
		if done == quorum.Durable {
			c.m.World.Must(c.host.Stored(number))
		}
	})
}

func (d *stored) persist(p multiraft.Persist) {
	if d.Self != p.Self {
		*d = stored{State: multiraft.State{Self: p.Self}}
	}
	if p.Snapshot != nil {
		d.Meta, d.data, d.Entries = p.Snapshot.Meta, p.Snapshot.Data, nil
	}
	for _, e := range p.Entries {
		if e.Index > d.Meta.Index {
			at := e.Index - d.Meta.Index - 1
			d.Entries = append(d.Entries[:at:at], e)
		}
	}
	if !raft.IsEmptyHardState(p.Hard) {
		d.Hard = p.Hard
	}
}

// unstored reports whether a Raft group created by a vnode split has no stored state of its own yet. It then
// exists only in its parent's log, which must not be compacted. A real broker avoids this by storing all groups
// whenever it compacts one.
func (c *Member) unstored() bool {
	return slices.ContainsFunc(c.host.Groups(), func(id multiraft.GroupID) bool {
		s, err := c.host.Durable(id, c.Catalog.Index(controlplane.VnodeOf(id)))
		return err == nil && s.Forked
	})
}

// compact stores a snapshot of vnode v and truncates its log.
func (c *Member) compact(v catalog.Vnode) {
	id, at := controlplane.GroupOf(v), c.Catalog.Index(v)
	if c.storing || at == 0 || c.unstored() {
		return
	}
	meta, err := c.host.Meta(id, at)
	if err != nil {
		return
	}
	data := c.Catalog.Encode(v)
	c.storing = true
	d := &c.cfg.Disk[v]
	c.m.Disk.Submit(func() quorum.WriteOutcome {
		if meta.Index > d.Meta.Index && meta.Index <= d.Meta.Index+uint64(len(d.Entries)) {
			d.Entries = slices.Clone(d.Entries[meta.Index-d.Meta.Index:])
			d.Meta, d.data = meta, data
		}
		return quorum.Durable
	}, func(done quorum.WriteOutcome) {
		c.storing = false
		if done == quorum.Durable {
			_ = c.host.Compact(id, meta.Index-min(meta.Index-1, uint64(c.m.World.Rand.IntN(c.cfg.Entries/2))))
		}
	})
}
