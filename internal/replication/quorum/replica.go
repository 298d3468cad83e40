package quorum

import (
	"cmp"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// maxMarks is the number of recent batches whose end offsets and checksums a replica remembers. A
// retransmission of an older batch is acknowledged without comparing checksums.
const maxMarks = 256

// replica is the local replica of a segment that this store has not sealed yet.
type replica struct {
	seg Segment
	// The written field is the end position of the batches submitted to the disk, and the durable field is the
	// end position of the batches on stable storage.
	written, durable Tail
	created          bool // the segment's creation is durable
	pending          int  // writes in flight
	// full is set when the disk rejects an append, which also fails the appends submitted after it. The replica
	// accepts no batch until all of those have completed.
	full    bool
	damaged bool
	// commit is the highest commit offset received from the leader.
	commit ident.Offset
	// seal is the segment's final end offset and checksum from the catalog, or nil while they are unknown.
	seal    *catalog.Seal
	sealing bool
	// marks holds the end offsets of the most recent batches, each with the running checksum of the log at that
	// offset.
	marks []mark
	// lastRequest is the leader's latest request, which the next acknowledgement responds to. needsAck is set
	// while an acknowledgement is due, and ackedAt is when the last one was sent.
	lastRequest Message
	needsAck    bool
	ackedAt     Instant
}

type mark struct {
	end   ident.Offset
	chain uint64
}

func (c *replica) mark(t Tail) {
	if len(c.marks) == maxMarks {
		c.marks = slices.Delete(c.marks, 0, maxMarks/2)
	}
	c.marks = append(c.marks, mark{t.End, t.Chain})
}

// chainMatches reports whether the replica's running checksum at an earlier batch boundary equals the given
// one. It returns true if the boundary is too old to be remembered.
func (c *replica) chainMatches(at ident.Offset, chain uint64) bool {
	if n := len(c.marks); n > 0 && c.marks[n-1].end == at {
		return c.marks[n-1].chain == chain
	}
	i, ok := slices.BinarySearchFunc(c.marks, at, func(m mark, at ident.Offset) int { return cmp.Compare(m.end, at) })
	return !ok || c.marks[i].chain == chain
}

// rollBack resets the end of the replica to the last durable batch after a failed write.
func (c *replica) rollBack() {
	c.written = c.durable
	for n := len(c.marks); n > 0 && c.marks[n-1].end > c.written.End; n-- {
		c.marks = c.marks[:n-1]
	}
}

// StoredReplica describes a locally unsealed segment that the driver found on disk at startup. The driver must
// first sync any data that was only in the page cache, because a store may report only durable data (I19).
type StoredReplica struct {
	// Segment may lack Writer and Replicas, which are not stored on disk. The first request for the segment
	// fills them in.
	Segment Segment
	Tail    Tail
	// Damaged is set if the replica's data cannot be trusted.
	Damaged bool
}

// replicaFor returns the replica that m refers to, creating it if necessary. It returns nil if it has rejected
// or dropped m.
func (r *Range) replicaFor(m *Message) *replica {
	if c := r.replica(m.Segment.ID); c != nil {
		if c.seg.Writer.IsZero() {
			c.seg = m.Segment // fill in the writer and the replica set, which are not stored on disk
		}
		return c
	}
	kind := Appended
	if m.Kind == Fence {
		kind = Fenced
	}
	a := m.response(kind)
	a.Promise = r.promise
	switch {
	case r.isClosed(m.Segment.ID):
		a.Rejection = Closed
	case len(m.Segment.Replicas) > catalog.MaxSlots || !m.Segment.On(r.cfg.Self.Store):
		return nil // this store is not a replica of the segment
	case len(r.replicas) >= r.cfg.MaxOpenReplicas && !r.evictOldest(m.Segment.ID):
		a.Rejection = Full
	default:
		c := &replica{seg: m.Segment, written: m.Segment.start(), durable: m.Segment.start()}
		c.mark(c.written)
		r.addReplica(c)
		r.write(Write{Kind: WriteCreate, Segment: c.seg, Tail: c.written, Promise: r.promise}, c)
		return c
	}
	r.send(a)
	return nil
}

// evictOldest makes space for a replica of a new segment when the range has too many unsealed replicas. It
// stops tracking the oldest one and reports it for background repair. It returns false if that replica is not
// older than the new segment.
//
// This is safe: the new segment was opened only after the old one was sealed in the catalog, so no leader
// appends to the old one or recovers it any more. It is unsealed on this store only because its leader went
// away before sending the last batches. Without eviction, a store that missed the ends of many segments could
// never follow the range again.
func (r *Range) evictOldest(later ident.SegmentID) bool {
	oldest := r.replicas[0].seg.ID
	if oldest >= later {
		return false
	}
	r.dropReplica(oldest)
	r.closedThrough = max(r.closedThrough, oldest)
	r.next.Incomplete = append(r.next.Incomplete, oldest)
	return true
}

// replica returns the unsealed replica of a segment, or nil. There are few, and nearly all calls are for the newest.
func (r *Range) replica(id ident.SegmentID) *replica {
	for _, c := range slices.Backward(r.replicas) {
		if c.seg.ID == id {
			return c
		}
	}
	return nil
}

func (r *Range) addReplica(c *replica) {
	r.replicas = append(r.replicas, c)
	slices.SortFunc(r.replicas, func(a, b *replica) int { return cmp.Compare(a.seg.ID, b.seg.ID) })
}

func (r *Range) dropReplica(id ident.SegmentID) {
	r.replicas = slices.DeleteFunc(r.replicas, func(c *replica) bool { return c.seg.ID == id })
}

// handleAppend processes an Append from a leader, or from a candidate that is repairing the segment.
func (r *Range) handleAppend(m *Message) {
	if m.Epoch < r.promise && !r.cfg.breaks(rulePromise) {
		r.rejectStaleEpoch(m, Appended)
		return
	}
	c := r.replicaFor(m)
	if c == nil {
		return
	}
	r.promiseTo(m.Epoch)
	a := m.response(Appended)
	a.Promise = r.promise
	foreign := m.Epoch < c.seg.Epoch || m.Epoch == c.seg.Epoch && m.Owner != c.seg.Writer
	if r.cfg.breaks(ruleIncarnation) {
		foreign = m.Epoch < c.seg.Epoch || m.Epoch == c.seg.Epoch && m.Owner.Store != c.seg.Writer.Store
	}
	switch {
	case c.damaged:
		a.Rejection = Corrupt
	case c.seal != nil && !r.fitsSeal(c, m):
		a.Rejection = Closed
	case foreign:
		a.Rejection = Diverged
	default:
		urgent := m.Confirm != c.lastRequest.Confirm || c.pending > 0 && r.now >= c.ackedAt.Add(r.cfg.Heartbeat)
		if c.lastRequest = *m; c.seal == nil {
			c.commit = max(c.commit, m.Commit)
		}
		c.lastRequest.Batches = nil
		had := c.written.End
		if a.Rejection = r.writeBatches(c, m); a.Rejection == OK {
			if c.written.End == had && len(m.Batches) > 0 && r.cfg.breaks(ruleRepetition) {
				return
			}
			// New batches are acknowledged once they are durable, since an earlier response would report no progress.
			// Respond at once to a leadership check, which must not wait for the disk, and when the disk is so slow
			// that the leader would otherwise consider this node lost.
			c.needsAck = c.needsAck || c.written.End == had || urgent || r.cfg.breaks(ruleDurableAck)
			return
		}
	}
	a.Tail, a.Next, a.Commit = c.durable, c.written.End, c.commit
	r.send(a)
}

// fitsSeal reports whether a replica may accept an Append for a segment that the catalog has already sealed.
// The batches must not extend past the segment's final end offset, and local sealing must not have started.
func (r *Range) fitsSeal(c *replica, m *Message) bool {
	if r.cfg.breaks(ruleSealed) {
		return true
	}
	if c.sealing || len(m.Batches) == 0 {
		return !c.sealing
	}
	h, err := batch.ParseHeader(m.Batches[len(m.Batches)-1])
	return err == nil && h.End() <= c.seal.End
}

// writeBatches writes the batches of m that follow the end of the replica, and skips those that it already has.
// It rejects a batch that leaves a gap or whose running checksum does not match the replica's (R2).
func (r *Range) writeBatches(c *replica, m *Message) Rejection {
	switch {
	case c.full || r.writing > r.cfg.MaxWriteBytes:
		if len(m.Batches) == 0 {
			return OK
		}
		return Full
	case m.At > c.written.End && !(r.cfg.breaks(ruleTail) && len(m.Batches) > 0):
		return Gap
	case m.At <= c.written.End && !c.chainMatches(m.At, m.Chain) && !r.cfg.breaks(ruleChain):
		return Diverged
	}
	for _, b := range m.Batches {
		h, err := batch.ParseHeader(b)
		switch {
		case err != nil || int(h.Size) != len(b):
			return Gap // unreachable if the driver validates frames
		case h.End() <= c.written.End:
			if !c.chainMatches(h.End(), batch.NextChain(b)) && !r.cfg.breaks(ruleChain) {
				return Diverged
			}
			continue
		case h.Epoch != c.seg.Epoch:
			return Diverged
		case h.Base != c.written.End && !r.cfg.breaks(ruleTail):
			return Gap
		case h.Chain != c.written.Chain && !r.cfg.breaks(ruleChain) && !r.cfg.breaks(ruleTail):
			return Diverged
		}
		c.written = c.written.after(&h, b)
		c.mark(c.written)
		r.write(Write{Kind: WriteAppend, Segment: c.seg, Batch: b, Priority: m.Priority, Tail: c.written}, c)
	}
	return OK
}

// sendAcks reports the durable end offset to the leader, for every replica that owes an acknowledgement.
func (r *Range) sendAcks() {
	for _, c := range r.replicas {
		if !c.needsAck || c.lastRequest.Kind != Append || !c.created && !r.cfg.breaks(ruleDurableAck) {
			continue
		}
		c.needsAck, c.ackedAt = false, r.now
		a := c.lastRequest.response(Appended)
		a.Promise, a.Tail, a.Next, a.Commit, a.Confirm = r.promise, c.durable, c.written.End, c.commit, c.lastRequest.Confirm
		if r.cfg.breaks(ruleDurableAck) {
			a.Tail = c.written
		}
		r.send(a)
	}
}

// Readable returns the offset up to which this store may serve reads of an open segment: the records must be
// both locally durable and known to be committed (R8). It returns false if the replica is missing or damaged.
func (r *Range) Readable(id ident.SegmentID) (ident.Offset, bool) {
	c := r.replica(id)
	if c == nil || c.damaged {
		return 0, false
	}
	commit := c.commit
	if c.seal != nil {
		commit = c.seal.End
	}
	if r.cfg.breaks(ruleReadToCommit) {
		commit = c.durable.End
	}
	if r.cfg.breaks(ruleNamedCommit) {
		for _, other := range r.replicas {
			commit = max(commit, other.commit)
		}
	}
	return max(c.seg.Base, min(c.durable.End, commit)), true
}
