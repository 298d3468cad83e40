package controlplane

import (
	"fmt"
	"slices"

	"github.com/quirelog/quire/internal/metadata/multiraft"
	"github.com/quirelog/quire/status"
)

// deliver applies the committed entries of a Ready and dispatches its role changes, proposal outcomes, read
// results, snapshot requests and join requests.
func (d *Driver) deliver(r *multiraft.Ready) {
	for _, c := range r.Committed {
		d.apply(c)
	}
	for _, o := range r.Roles {
		if p := d.replicas[o.Group]; p != nil {
			p.leading, p.leader, p.term = o.Leading, o.Store, o.Term
			p.campaigned = p.campaigned && !o.Leading
		}
	}
	// Publish the new status before any waiting caller is woken.
	for _, id := range d.order {
		d.publishStatus(d.replicas[id])
	}
	for _, o := range r.Outcomes {
		if p := d.replicas[o.Group]; p != nil {
			p.end(o.Token, outcomeError(o))
		}
	}
	for _, a := range r.Reads {
		d.onReadIndex(a)
	}
	for _, id := range r.SnapshotsWanted {
		d.offerSnapshot(id)
	}
	for _, s := range r.UnknownPeers {
		d.maybeJoin(s)
	}
}

func outcomeError(o multiraft.Outcome) error {
	switch o.Result {
	case multiraft.Decided:
		return nil
	case multiraft.Rejected:
		return status.New(status.Unavailable, "%s: the command was rejected", o.Group)
	}
	return errUnknown(o.Group)
}

func errUnknown(id multiraft.GroupID) error {
	return status.New(status.Unknown, "%s: lost leadership; the command may or may not have been committed", id)
}

// apply applies a group's committed entries to its state machine.
func (d *Driver) apply(c multiraft.Committed) {
	p := d.replicas[c.Group]
	if p == nil || d.err != nil {
		return
	}
	for _, e := range c.Entries {
		if e.Index <= p.meta.Index {
			continue // already covered by a snapshot
		}
		fork, err := p.apply(e)
		if fork != 0 {
			err = d.fork(fork, e.Index)
		}
		if err != nil {
			d.fail(fmt.Errorf("apply entry %d of %s: %w", e.Index, c.Group, err))
			return
		}
		if e.Kind == multiraft.MembersChange {
			// A membership change needs no work in the state machine. It takes effect when the driver reports
			// the entry as applied to multiraft.Host.
			d.must(d.host.Applied(c.Group, e.Index))
			m, err := d.host.Members(c.Group)
			d.must(err)
			p.meta.Membership, p.published = m, false
		}
	}
	d.must(d.host.Applied(c.Group, p.meta.Index))
}

// fork starts the Raft group for the new catalog shard that a split created at the given log entry, unless that
// group already exists locally.
func (d *Driver) fork(id multiraft.GroupID, entry uint64) error {
	s, forked, err := d.host.Fork(id, entry)
	if !forked {
		return err
	}
	if d.replicas[id] == nil {
		d.add(newReplica(id, s.Self, d.cfg.Machine(id)))
	}
	p := d.replicas[id]
	p.meta, p.published = s.Meta, false
	d.voidRoll()
	return nil
}

// must stops the driver if err is not nil. It is for calls to multiraft.Host that fail only if the driver has a
// bug.
func (d *Driver) must(err error) {
	if err != nil {
		d.fail(status.New(status.Internal, "%w", err))
	}
}

func (d *Driver) send(ms []multiraft.Message) {
	if d.cfg.Transport == nil {
		return
	}
	for _, m := range ms {
		d.cfg.Transport.Send(m.To, multiraft.EncodeMessage(m))
	}
}

// offerSnapshot builds a snapshot for lagging members and passes it to the host. It encodes in the background,
// because a leader that stopped sending heartbeats for that long would lose its leadership.
func (d *Driver) offerSnapshot(id multiraft.GroupID) {
	p := d.replicas[id]
	if p == nil {
		return
	}
	index, pieces := p.meta.Index, p.payload()
	d.tasks.Go(func() {
		var b []byte
		for piece := range pieces {
			b = append(b, piece...)
		}
		d.inbox.post(func() {
			if err := d.host.OfferSnapshot(id, index, b); err != nil {
				d.cfg.Log.Warn("cannot send snapshot to lagging member", "group", id, "err", err)
			}
		})
	})
}

// maybeJoin joins a group whose messages address this store as a member, if Config.Admit agrees.
func (d *Driver) maybeJoin(s multiraft.UnknownPeer) {
	if d.cfg.Admit == nil || !d.cfg.Admit(s) {
		return
	}
	if p := d.replicas[s.Group]; p != nil {
		if p.self >= s.Self {
			return // already joined since the message arrived
		}
		// The message addresses this store under a new Raft peer ID. That happens only after the store was
		// removed from the group, so discard its old state.
		d.must(d.host.Remove(s.Group))
		d.drop(s.Group)
	}
	if err := d.host.Join(s.Group, s.Self); err != nil {
		d.cfg.Log.Warn("cannot join raft group", "group", s.Group, "err", err)
		return
	}
	d.add(newReplica(s.Group, s.Self, d.cfg.Machine(s.Group)))
}

func (d *Driver) add(p *replica) {
	d.replicas[p.id] = p
	i, _ := slices.BinarySearch(d.order, p.id)
	d.order = slices.Insert(d.order, i, p.id)
	p.watches = d.watching(p.id)
	d.startRead(p.id)
	d.voidRoll()
}

func (d *Driver) drop(id multiraft.GroupID) {
	p := d.replicas[id]
	p.endAll(errUnknown(id), errClosed)
	p.read.end(status.New(status.Unavailable, "%s no longer has a replica on this node", id))
	d.board.publish(id, groupStatus{})
	delete(d.replicas, id)
	d.order = slices.DeleteFunc(d.order, func(o multiraft.GroupID) bool { return o == id })
	delete(d.lazy, id)
	d.voidRoll()
}

// laggingKeepFactor is the multiple of Config.KeepBytes to which an in-memory log may grow while a follower
// still needs its entries.
const laggingKeepFactor = 32

// trim compacts in-memory Raft logs that have grown too long. The entries stay on disk until the on-disk log is
// next rotated. It does nothing during a rotation, which must copy all entries that follow its snapshots.
func (d *Driver) trim() {
	if d.rolling != nil || d.err != nil {
		return
	}
	for _, id := range d.order {
		entries, bytes, err := d.host.LogSize(id)
		if err != nil || bytes < 2*d.cfg.KeepBytes {
			continue
		}
		keep := uint64(entries) * uint64(d.cfg.KeepBytes) / uint64(bytes)
		p := d.replicas[id]
		if p.meta.Index <= keep || bytes < laggingKeepFactor*d.cfg.KeepBytes && d.host.Behind(id, p.meta.Index-keep) {
			continue
		}
		// Compact fails harmlessly if the index is already compacted or precedes the snapshot.
		_ = d.host.Compact(id, p.meta.Index-keep)
	}
}
