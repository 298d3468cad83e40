package controlplane

import (
	"errors"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/multiraft"
)

// restartHost recovers after a full disk has rejected a log record.
//
// Raft cannot retract state that it has asked to persist, but it tolerates losing that state in a crash. So
// restartHost simulates a crash of the host alone, by building a new host from the durable state. This is safe
// because the log does not contain the rejected record, and no vote or acknowledgement that depends on it has
// been sent. The state machines are kept, since they applied only durable entries.
//
// It must be called only after all outstanding writes have completed. The log accepted none of those that
// followed the rejected record.
func (d *Driver) restartHost() {
	why := d.rejected
	d.rejected = nil
	// Before rebuilding the Raft host, apply all entries that are known on disk to be committed. Raft may
	// deliver them in several Ready values.
	for d.err == nil && d.host.HasReady() {
		r := d.host.Ready()
		d.deliver(&multiraft.Ready{Committed: r.Committed, Outcomes: r.Outcomes})
	}
	if d.err != nil {
		return
	}
	d.cfg.Log.Warn("cannot append to the control plane log: disk is full", "err", why)
	host, err := multiraft.New(d.cfg.Host)
	d.must(err)
	for _, id := range d.order {
		p := d.replicas[id]
		d.failProposals(p, why)
		p.named = p.onDisk
		s, err := d.host.Durable(id, p.meta.Index)
		d.must(err)
		s.Meta = p.meta
		d.must(host.Restore(id, s))
		p.leading, p.leader, p.campaigned = false, ident.StoreID{}, false
		d.publishStatus(p)
	}
	if d.err != nil {
		return
	}
	d.host, d.waitingBatch = host, 0
	d.log.tail = d.log.seg.Tail() // resume after the last accepted record
	clear(d.lazy)
	d.failSyncs(why)
	if d.opening {
		d.fail(why)
	}
}

// failProposals fails a group's proposals after a log record was rejected. With a single member they have
// definitely failed. Otherwise the entries may have reached other members, so the outcome of submitted
// proposals is unknown.
func (d *Driver) failProposals(p *replica, why error) {
	if p.alone() {
		p.endAll(why, why)
		return
	}
	p.endAll(errors.Join(errUnknown(p.id), why), why)
}
