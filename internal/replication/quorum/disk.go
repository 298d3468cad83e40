package quorum

import (
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// pendingWrite is a disk write in flight.
type pendingWrite struct {
	kind    WriteKind
	replica *replica // the replica written to; nil if the write persists a promised epoch
	tail    Tail
	bytes   int
}

// write assigns w the next serial number and queues it for the driver, after all earlier writes.
func (r *Range) write(w Write, c *replica) {
	r.serial++
	w.Serial = r.serial
	if c != nil {
		c.pending++
	}
	r.writing += len(w.Batch)
	r.pending.push(pendingWrite{w.Kind, c, w.Tail, len(w.Batch)})
	r.next.Writes = append(r.next.Writes, w)
}

// Stored reports the outcome of a Write. The driver must report writes in serial order.
func (r *Range) Stored(now Instant, serial uint64, done WriteOutcome) {
	r.advanceClock(now)
	if r.state == Stopped || serial != r.stored+1 || r.pending.empty() {
		return
	}
	w := r.pending.pop()
	r.stored = serial
	r.writing -= w.bytes
	if done == Failed {
		r.stopOnFailure()
		return
	}
	if w.kind == WritePromise {
		if done != Durable {
			r.promising = 0 // the next request for this epoch retries the failed write
			r.dropFences(serial)
		}
		r.respondToFences()
		return
	}
	c := w.replica
	c.pending--
	switch {
	case r.replica(c.seg.ID) != c: // the replica was dropped in the meantime
	case done == DiskFull:
		r.handleDiskFull(c, w, serial)
	case done == Damaged:
		c.damaged = true
		r.next.Faults = append(r.next.Faults, c.seg.ID)
	default:
		r.applyDurable(c, w)
	}
	if c.pending == 0 && r.replica(c.seg.ID) == c {
		c.full = false
		r.sealReplica(c)
	}
	r.respondToFences()
}

func (r *Range) applyDurable(c *replica, w pendingWrite) {
	switch w.kind {
	case WriteCreate:
		c.created, c.needsAck = true, true
	case WriteAppend:
		c.durable, c.needsAck = w.tail, true
	case WriteTruncate:
		c.durable, c.sealing = w.tail, false // Stored continues with the seal
	case WriteSeal:
		r.completeSeal(c)
	}
}

// handleDiskFull rolls back a write that the disk rejected. If the write belongs to the segment that this
// process leads and there are other replicas, the leader steps down: they may have the rejected batches, so
// those offsets must not be reused (I2).
func (r *Range) handleDiskFull(c *replica, w pendingWrite, serial uint64) {
	switch w.kind {
	case WriteCreate:
		r.dropReplica(c.seg.ID)
		r.dropFences(serial)
	case WriteAppend:
		c.full = true
		c.rollBack()
	case WriteTruncate, WriteSeal:
		c.sealing, r.sealRetryAt = false, r.now.Add(r.cfg.Retry)
		c.written = c.durable
	}
	if w.kind <= WriteAppend && r.rejectUnwritten(c) {
		return
	}
	if s := r.active; s != nil && s.seg.ID == c.seg.ID && (r.state == Serving || r.state == Frozen) && w.kind <= WriteAppend &&
		!r.cfg.breaks(ruleLocalFailure) {
		r.stepDown(NoSpace)
	}
}

// isSoleReplica reports whether the given local replica is its segment's only replica and this process leads
// that segment. A batch that the local disk rejects then exists nowhere else.
func (r *Range) isSoleReplica(c *replica) bool {
	return r.active != nil && r.active.seg.ID == c.seg.ID && len(r.active.seg.Replicas) == 1 && (r.state == Serving || r.state == Frozen)
}

// soleReplicaFull reports whether the open segment's only replica has rejected an append and later writes are
// still in flight.
func (r *Range) soleReplicaFull() bool {
	c := r.replica(r.active.seg.ID)
	return c != nil && c.full && r.isSoleReplica(c)
}

// rejectUnwritten handles a full disk when c is the segment's only replica. It fails all appends that are not
// yet durable and resets the end of the log, as if they had never been made. It returns false if the segment
// has other replicas.
func (r *Range) rejectUnwritten(c *replica) bool {
	if !r.isSoleReplica(c) {
		return false
	}
	s := r.active
	first := s.find(c.durable.End)
	for i := first; i < s.entries.len(); i++ {
		r.emitResult(s.entries.at(i), Rejected, s.before(i).End)
	}
	s.tail = s.before(first)
	s.entries.truncate(first)
	s.completed = min(s.completed, first)
	p := &s.peers[0]
	p.next, p.sent, p.probing = s.tail.End, s.tail.Bytes, false
	return true
}

// stopOnFailure stops the range for good after the store has failed. From then on it ignores all messages (D5).
func (r *Range) stopOnFailure() {
	r.stepDown(NoReason)
	r.abandonOrphans()
	r.changeState(storeDied, NoReason)
	r.replicas, r.fences, r.sealRetryAt = nil, nil, 0
}

// learnSeal records a segment's seal, which is its final end offset and checksum as committed in the catalog. A
// seal never changes, so it is accepted from any source. A local replica that is longer is truncated, and one
// that is shorter waits for the missing batches. After that the replica is immutable.
func (r *Range) learnSeal(id ident.SegmentID, seal catalog.Seal) {
	if r.state == Serving && r.active.seg.ID == id {
		r.stepDown(Deposed)
	}
	c := r.replica(id)
	if c == nil {
		return
	}
	if c.seal == nil {
		c.seal = &seal
	}
	r.sealReplica(c)
}

// sealReplica truncates and seals a replica that has reached its sealed end. It does nothing while writes are
// in flight, because it could not yet tell whether truncation is needed.
func (r *Range) sealReplica(c *replica) {
	if r.sealRetryAt != 0 {
		return // see retrySeals
	}
	if c.seal == nil || c.sealing || c.damaged || c.pending > 0 || !c.created || c.durable.End < c.seal.End {
		return
	}
	end := c.seg.sealedTail(*c.seal)
	c.sealing = true
	if c.durable.End > end.End && !r.cfg.breaks(ruleCut) {
		c.written = end
		r.write(Write{Kind: WriteTruncate, Segment: c.seg, Tail: end}, c)
		return // the seal waits for the outcome, or a rejected truncation would leave the excess in a sealed replica
	}
	if c.durable.End == end.End && c.durable.Chain != end.Chain {
		c.damaged = true
		r.next.Faults = append(r.next.Faults, c.seg.ID)
		return
	}
	r.write(Write{Kind: WriteSeal, Segment: c.seg, Tail: end}, c)
}

// retrySeals resumes sealing one retry interval after the disk rejected a seal. An immediate retry would spin for as
// long as the disk is full or the process has no file descriptors.
func (r *Range) retrySeals() {
	if r.sealRetryAt == 0 || r.now < r.sealRetryAt {
		return
	}
	r.sealRetryAt = 0
	for _, c := range r.replicas {
		r.sealReplica(c)
	}
}

// completeSeal drops the in-memory state of a replica that has been durably sealed, and acknowledges the
// leader's Seal request if there was one.
func (r *Range) completeSeal(c *replica) {
	r.markClosed(c.seg.ID)
	if c.lastRequest.Kind == Seal {
		a := c.lastRequest.response(Sealed)
		a.Tail = c.seg.sealedTail(*c.seal)
		r.send(a)
	}
}

// maxClosed limits how many IDs of locally sealed segments a range remembers. All segments older than the
// remembered ones are treated as sealed too, so that a late message cannot recreate one.
const maxClosed = 128

func (r *Range) isClosed(id ident.SegmentID) bool {
	_, ok := slices.BinarySearch(r.closed, id)
	return ok || id <= r.closedThrough
}

func (r *Range) markClosed(id ident.SegmentID) {
	r.dropReplica(id)
	if i, ok := slices.BinarySearch(r.closed, id); !ok {
		r.closed = slices.Insert(r.closed, i, id)
	}
	for len(r.closed) > maxClosed {
		r.closedThrough = max(r.closedThrough, r.closed[0])
		r.closed = slices.Delete(r.closed, 0, 1)
	}
}

// Forget drops a segment that the driver is deleting because of a committed catalog command, and ensures that a
// late message cannot recreate it locally. It also stops sending the segment to other stores, because one that
// has deleted it and then restarted would recreate it.
func (r *Range) Forget(id ident.SegmentID) {
	if r.state == Serving && r.active.seg.ID == id {
		r.stepDown(Deposed) // another process replaced the segment while it was empty
	}
	r.markClosed(id)
	r.finishing = slices.DeleteFunc(r.finishing, func(s *stream) bool { return s.seg.ID == id })
}

// Trimmed reports the new start offset of the log. Segments that end at or before it are no longer replicated,
// because the stores that had them have deleted them.
func (r *Range) Trimmed(start ident.Offset) {
	r.finishing = slices.DeleteFunc(r.finishing, func(s *stream) bool { return s.tail.End <= start })
}

// Observe tells the range that the catalog has sealed one of this store's segments, and at which end offset.
func (r *Range) Observe(now Instant, id ident.SegmentID, seal catalog.Seal) {
	r.advanceClock(now)
	r.learnSeal(id, seal)
}

// handleSeal processes a Seal message.
func (r *Range) handleSeal(m *Message) {
	if _, done := slices.BinarySearch(r.closed, m.Segment.ID); done {
		a := m.response(Sealed)
		a.Tail = m.Segment.sealedTail(m.Seal)
		r.send(a)
		return
	}
	c := r.replicaFor(m) // this store may have missed the whole segment
	if c == nil {
		return
	}
	r.learnSeal(m.Segment.ID, m.Seal)
	a := m.response(Appended)
	a.Promise, a.Tail, a.Next = r.promise, c.durable, c.written.End
	switch {
	case c.damaged:
		a.Rejection = Corrupt
	case c.durable.End < c.seal.End && !c.sealing:
		a.Rejection = Gap
	default:
		c.lastRequest, c.needsAck = *m, false // completeSeal sends the response
		return
	}
	r.send(a)
}

// load asks the driver to read batches from disk, either to respond to a Fetch or to catch up a slow follower.
// It returns false if MaxLoads reads are in flight already.
func (r *Range) load(l pendingLoad) bool {
	if len(r.loads) >= r.cfg.MaxLoads {
		return false
	}
	r.loadID++
	l.id = r.loadID
	r.loads = append(r.loads, l)
	r.next.Loads = append(r.next.Loads, Load{l.id, l.segment, l.from, r.cfg.MaxMessageBytes})
	return true
}

// pendingLoad is a disk read in flight.
type pendingLoad struct {
	id      uint64
	segment ident.SegmentID
	from    ident.Offset
	// request is the Fetch message that this disk read serves. It is zero if the read is for catching up a slow
	// follower instead. The field named "to" identifies that follower's store.
	request Message
	to      ident.StoreID
}

// Loaded delivers the result of a disk read requested in Ready.Loads: the whole batches that were read, or none
// if the read failed. The batches may extend past the end of the replica's durable data.
func (r *Range) Loaded(now Instant, id uint64, batches [][]byte) {
	r.advanceClock(now)
	i := slices.IndexFunc(r.loads, func(l pendingLoad) bool { return l.id == id })
	if i < 0 {
		return
	}
	l := r.loads[i]
	r.loads = slices.Delete(r.loads, i, i+1)
	if l.request.Kind != Fetch {
		r.sendLoaded(l.segment, l.to, l.from, batches)
		return
	}
	if c := r.replica(l.segment); c != nil {
		batches = slices.DeleteFunc(slices.Clone(batches), func(b []byte) bool {
			h, err := batch.ParseHeader(b)
			return err != nil || h.End() > c.durable.End
		})
	}
	a := l.request.response(Fetched)
	a.At, a.Batches = l.from, batches
	r.send(a)
}

// handleFetch reads local batches for a leader that needs them to repair other replicas.
func (r *Range) handleFetch(m *Message) {
	if m.Epoch >= r.promise {
		r.load(pendingLoad{segment: m.Segment.ID, from: m.At, request: *m})
	}
}
