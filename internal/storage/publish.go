package storage

// publish makes a part visible to readers, and schedules its interval sync if it needs one.
func (s *Store) publish(p *part, generation uint64) {
	p.seg.publish(p, generation)
	if p.weak && !p.direct && p.seg.meta.Durability.Interval > 0 {
		s.intervals.schedule(p.seg)
	}
}

// publish makes one segment's batches of a group commit visible to readers. Unless the segment file was synced
// directly, it also marks the file as having unsynced data again: a concurrent checkpoint may have cleared that
// flag without syncing these batches.
func (g *Segment) publish(p *part, generation uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	at := g.durable
	for _, o := range p.ops {
		if o.kind == opAppend {
			g.index.add(&at, o.tip.tail.LastTime)
			p.cached = append(p.cached, cachedBatch{base: at.tail.Base, end: o.tip.tail.Base, batch: o.batch})
			at = o.tip
		}
	}
	g.store.tail.add(g, p.cached...)
	g.durable = p.end
	if p.direct {
		g.checkpointed = checkpointed{tip: p.end, sealed: p.seal}
		g.dirtyFrom.Store(0)
	} else {
		g.markDirty(generation)
	}
	if p.seal {
		g.sealed, g.sealing = true, true
	}
}

// applyTruncate resets the in-memory state of a segment that has been truncated to t.
func (g *Segment) applyTruncate(t tip) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.truncating = false
	g.term++
	g.truncations++
	g.submitted, g.durable = t, t
	if g.checkpointed.tip.length > t.length {
		g.checkpointed.tip = t
	}
	g.index.truncate(t.tail.Base)
	g.store.tail.drop(g)
	g.ends = nil
}

// cancelTruncate allows appends again after a truncation was rejected.
func (g *Segment) cancelTruncate() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.truncating = false
}

// cancelDelete restores the segment's state after a deletion was rejected.
func (g *Segment) cancelDelete() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.deleted, g.sealing = false, g.sealed
}
