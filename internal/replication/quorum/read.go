package quorum

import "github.com/quirelog/quire/internal/base/ident"

// pendingRead is a read waiting for a quorum to confirm that this process is still the leader.
type pendingRead struct {
	id, confirm uint64
	commit      ident.Offset
	until       Instant
}

// Commit returns the commit offset for a read that relies on the leader's lease, or false if the range is not
// serving. The caller must read its data first and check the lease with Leased afterwards. In the opposite
// order, the lease could expire and another leader could append before the data is read (R9).
func (r *Range) Commit() (ident.Offset, bool) {
	if r.state != Serving && !(r.state == Frozen && r.cfg.breaks(ruleLeaseFrozen)) || r.active == nil {
		return 0, false
	}
	return r.active.commit.End, true
}

// Leased reports whether this process holds a valid lease, which makes a lookup done before the call
// linearizable. It returns false while the range is frozen, because another process may already be leading it.
func (r *Range) Leased(now Instant) bool {
	r.advanceClock(now)
	if _, ok := r.Commit(); !ok || r.cfg.Leases == nil || r.promise > r.epoch {
		return false
	}
	return r.cfg.Leases.holds(r.now, r.cfg.Range, r.epoch, r.active)
}

// ReadQuorum asks a quorum to confirm that this process is still the leader, like Raft's ReadIndex. The result
// arrives in Ready.Reads under id. Unlike Leased, it makes no assumption about clocks.
func (r *Range) ReadQuorum(now Instant, id uint64) error {
	r.advanceClock(now)
	switch {
	case r.state == Frozen:
		return ErrFrozen
	case r.state != Serving:
		return ErrNotLeader
	case len(r.reads) >= r.cfg.MaxReads:
		return ErrOverloaded
	}
	if r.cfg.breaks(ruleConfirm) {
		r.next.Reads = append(r.next.Reads, Read{id, true, r.active.commit.End})
		return nil
	}
	r.confirm++
	r.reads = append(r.reads, pendingRead{id, r.confirm, r.active.commit.End, r.now.Add(10 * r.cfg.Retry)})
	return nil
}

// checkReads completes the reads that a quorum has confirmed.
func (r *Range) checkReads(s *stream, quorum int) {
	for len(r.reads) > 0 {
		w := r.reads[0]
		n := 0
		for i := range s.peers {
			if p := &s.peers[i]; !p.store.IsZero() && !p.excluded && p.confirm >= w.confirm {
				n++
			}
		}
		if n < quorum {
			return
		}
		r.next.Reads = append(r.next.Reads, Read{w.id, true, w.commit})
		r.reads = r.reads[1:]
	}
}

func (r *Range) expireReads() {
	for len(r.reads) > 0 && r.now >= r.reads[0].until {
		r.next.Reads = append(r.next.Reads, Read{ID: r.reads[0].id})
		r.reads = r.reads[1:]
	}
}

func (r *Range) failReads() {
	for _, w := range r.reads {
		r.next.Reads = append(r.next.Reads, Read{ID: w.id})
	}
	r.reads = nil
}
