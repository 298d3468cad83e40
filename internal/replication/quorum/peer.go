package quorum

import (
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// MaxRetryInterval caps the backoff between retries to an unresponsive store.
const MaxRetryInterval = 2 * time.Second

// peer tracks how far one store has replicated a segment, like Progress in etcd's raft.
type peer struct {
	store ident.StoreID // zero if no store is assigned to this position in the replica set
	// The known flag is set once the store has reported where its replica ends. The durable field is the end of
	// the data that the store has on stable storage, and the next field is the offset of the next batch to
	// send.
	known   bool
	durable Tail
	next    ident.Offset
	// sent is the size in bytes of the part of the segment that has been sent to the store.
	sent uint64
	// probing limits the peer to one message in flight until it responds. sendNow sends the next probe without
	// waiting for the retry interval.
	probing, sendNow bool
	// excluded is set when the store can no longer replicate this segment. It then does not count towards a
	// quorum.
	excluded bool
	// sealed is set when the store has the whole segment and has sealed it.
	sealed bool
	// loading is set while the next batches for the store are being read or fetched.
	loading bool
	commit  ident.Offset // the commit offset that the store has acknowledged
	// seq is the sequence number of the last message sent to the store. rewound is the value that seq had when
	// the leader last went back to resend from an earlier offset. Responses to messages up to that number are
	// outdated and must not cause another resend.
	seq, rewound        uint64
	sentAt, respondedAt Instant
	// confirmSent and confirm track the numbered requests by which the leader confirms its leadership for
	// linearizable reads. confirmSent is the latest one sent to the store, and confirm is the latest one that
	// the store has acknowledged.
	confirmSent, confirm uint64
	// followerProcess identifies the process on the store that last accepted an Append in this epoch.
	// tailProcess identifies the process that reported the store's durable end offset.
	followerProcess, tailProcess ident.Incarnation
}

// replicate sends each replica of a segment the messages that are due: batches, heartbeats, or the notice that
// the segment is sealed.
func (r *Range) replicate(s *stream) {
	for i := range s.peers {
		p := &s.peers[i]
		if p.store.IsZero() || p.excluded || p.sealed {
			continue
		}
		r.replicateTo(s, p)
	}
}

func (r *Range) replicateTo(s *stream, p *peer) {
	// Tell the store to seal its replica once it has all of the segment's batches.
	if s.sealed != nil && p.known && p.durable.End >= s.tail.End {
		if r.retryDue(p) {
			m := r.message(Seal, s, p)
			m.Seal = *s.sealed
			r.send(m)
		}
		return
	}
	if p.loading && r.now >= p.sentAt.Add(5*r.cfg.Retry) {
		p.loading = false
	}
	quiet := r.now >= max(p.sentAt, p.respondedAt).Add(r.cfg.Retry)
	if p.known && !p.probing && p.next > p.durable.End && quiet {
		p.rewind(p.durable.End)
	}
	if !p.known || p.probing {
		if !r.retryDue(p) {
			return
		}
		if !p.known || !r.sendFrom(s, p) {
			r.sendEmpty(s, p)
		}
		return
	}
	for !p.probing && !p.loading && p.next < s.tail.End && int64(p.sent-p.durable.Bytes) < int64(r.cfg.MaxInflightBytes) {
		if !r.sendFrom(s, p) {
			break
		}
	}
	wait := r.cfg.Heartbeat
	if p.respondedAt < p.sentAt {
		wait = r.retryInterval(p)
	}
	behind := p.commit < s.commit.End || p.confirm < r.confirm && s == r.active
	if p.seq == 0 || behind && r.now >= p.sentAt.Add(wait) || p.confirmSent < r.confirm && s == r.active {
		r.sendEmpty(s, p)
	}
}

// retryDue reports whether it is time to resend a request that the store has not responded to.
func (r *Range) retryDue(p *peer) bool {
	return p.sendNow || p.seq == 0 || r.now >= p.sentAt.Add(r.retryInterval(p))
}

// retryInterval returns how long to wait for a response. It grows with the time for which the store has been
// silent.
func (r *Range) retryInterval(p *peer) time.Duration {
	return min(max(r.cfg.Retry, time.Duration(r.now-p.respondedAt)/4), MaxRetryInterval)
}

// rewind makes the leader resend to a store from an earlier offset, with one message in flight until the store
// responds.
func (p *peer) rewind(to ident.Offset) {
	p.next, p.probing, p.rewound, p.sent = to, true, p.seq, p.durable.Bytes
}

// message returns a new request to p with the common fields set, and records it as sent.
func (r *Range) message(k Kind, s *stream, p *peer) Message {
	p.seq++
	p.sentAt, p.sendNow, p.confirmSent = r.now, false, r.confirm
	return Message{
		Kind: k, From: r.cfg.Self.Store, To: p.store, Range: r.cfg.Range, Epoch: r.epoch, Owner: r.cfg.Self,
		Segment: s.seg, Seq: p.seq, Commit: s.commit.End, Confirm: r.confirm,
	}
}

// sendEmpty sends a heartbeat, which carries the commit offset and asks where the store's replica ends. It also
// carries the offset of the next batch to send, so that a store that has missed batches notices and responds
// with Gap.
func (r *Range) sendEmpty(s *stream, p *peer) {
	m := r.message(Append, s, p)
	m.At, m.Chain = s.seg.Base, s.seg.Chain
	if t, ok := s.tailAt(p.next); ok && p.known {
		m.At, m.Chain = t.End, t.Chain
	}
	r.send(m)
}

// sendFrom sends one message of batches starting at p.next, or starts loading them if they are not in memory.
// It returns false if it can do neither.
func (r *Range) sendFrom(s *stream, p *peer) bool {
	if p.next >= s.tail.End || p.loading {
		return p.loading
	}
	if p.next < s.start.End {
		return r.loadForPeer(s, p)
	}
	i := s.find(p.next)
	if i == s.entries.len() {
		return r.loadForPeer(s, p) // the remaining batches of the sealed segment are not in memory
	}
	from := s.before(i)
	if from.End != p.next {
		p.excluded = true // the store's replica ends in the middle of a batch
		return false
	}
	n, size, priority := 0, 0, s.entries.at(i).priority
	for i+n < s.entries.len() && s.entries.at(i+n).tail.End <= s.tail.End {
		l := len(s.entries.at(i + n).batch)
		if n > 0 && (size+l > r.cfg.MaxMessageBytes || s.entries.at(i+n).priority != priority) {
			break
		}
		n, size = n+1, size+l
	}
	m := r.message(Append, s, p)
	m.At, m.Chain, m.Priority = from.End, from.Chain, max(priority, r.repairPriority(s, p))
	m.Batches = make([][]byte, n)
	for k := range n {
		m.Batches[k] = s.entries.at(i + k).batch
	}
	last := s.entries.at(i + n - 1).tail
	p.next, p.sent = last.End, last.Bytes
	r.send(m)
	return true
}

// repairPriority returns the priority of batches that are sent to a store during an election. A range without a leader can be
// neither read nor emptied, so the batches that were in flight when the disks filled up may use the reserve. A store that is
// further behind has been full for a while, and would only exhaust its reserve.
func (r *Range) repairPriority(s *stream, p *peer) batch.Priority {
	inFlight := uint64(r.cfg.MaxUncommittedBytes + min(r.cfg.MaxUncommittedBytes, batch.MaxSize)) // the last batch may exceed the limit
	if s != r.active || r.state != Repairing || s.tail.Bytes > p.durable.Bytes+inFlight {
		return batch.Ordinary
	}
	return batch.Freeing
}

// loadForPeer reads batches that are not in memory from the local disk or fetches them from another store.
// sendLoaded forwards them, one message at a time. It reports whether the read was started.
func (r *Range) loadForPeer(s *stream, p *peer) bool {
	source := s.pickSource(r.cfg.Self.Store, p)
	if source == r.cfg.Self.Store {
		p.loading = r.load(pendingLoad{segment: s.seg.ID, from: p.next, to: p.store})
	} else {
		m := r.message(Fetch, s, p)
		m.To, m.At, m.Seq = source, p.next, uint64(slotOf(s, p.store))
		r.send(m)
		p.loading = true
	}
	if p.loading {
		p.sentAt, p.probing, p.sendNow = r.now, true, false // if the read fails, wait for the retry interval
	}
	return p.loading
}

func slotOf(s *stream, id ident.StoreID) int {
	for i := range s.peers {
		if s.peers[i].store == id {
			return i
		}
	}
	return -1
}

// handleFetched forwards batches fetched from another store to the peer that needs them.
func (r *Range) handleFetched(m *Message) {
	s := r.streamOf(m.Segment.ID)
	if s != nil && m.Owner == r.cfg.Self && m.Epoch == r.epoch && m.Seq < uint64(len(s.peers)) {
		r.sendLoaded(s.seg.ID, s.peers[m.Seq].store, m.At, m.Batches)
	}
}

// sendLoaded validates batches that were loaded for a store and sends them to it.
func (r *Range) sendLoaded(id ident.SegmentID, to ident.StoreID, at ident.Offset, batches [][]byte) {
	s := r.streamOf(id)
	if s == nil {
		return
	}
	p := s.peer(to)
	if p == nil || !p.loading {
		return
	}
	p.loading = false
	n, end, chain := 0, at, uint64(0)
	for _, b := range batches {
		h, err := batch.Check(b)
		if err != nil || h.Base != end || h.End() > s.tail.End {
			break
		}
		if n == 0 {
			chain = h.Chain
		}
		n, end = n+1, h.End()
	}
	if n == 0 || p.next != at {
		return
	}
	m := r.message(Append, s, p)
	m.At, m.Chain, m.Batches, m.Priority = at, chain, batches[:n:n], r.repairPriority(s, p)
	p.next = end
	r.send(m)
}

// streamOf returns the leader's replication state for a segment, or nil if it is not replicating that segment.
func (r *Range) streamOf(id ident.SegmentID) *stream {
	if s := r.active; s != nil && s.seg.ID == id {
		return s
	}
	for _, s := range r.finishing {
		if s.seg.ID == id {
			return s
		}
	}
	return nil
}

// handleAppended updates a peer's progress from its response to an Append.
func (r *Range) handleAppended(m *Message) {
	s := r.streamOf(m.Segment.ID)
	if s == nil || m.Owner != r.cfg.Self || m.Epoch != r.epoch {
		return
	}
	p := s.peer(m.From)
	if p == nil {
		return
	}
	p.respondedAt = r.now
	switch m.Rejection {
	case StaleEpoch:
		r.handleHigherPromise(s, p, m.Promise)
		return
	case Diverged, Corrupt:
		p.excluded = true
		if p.store == r.cfg.Self.Store && s == r.active {
			r.stepDown(Deposed)
		} else {
			r.stepDownIfNoQuorum(s)
		}
		return
	case Closed:
		if m.Tail == (Tail{}) {
			p.excluded = true // the store no longer has the segment
			r.stepDownIfNoQuorum(s)
			return
		}
	case Full:
		p.probing = true
	}
	if m.By != p.tailProcess {
		// The store may have restarted. In a topic that does not sync each write, it may have lost data that it
		// acknowledged. Trust its new tail and resend the rest; the commit offset does not move back.
		p.tailProcess, p.known = m.By, false
	}
	if !r.updatePeerTail(s, p, m.Tail) {
		p.excluded = true
		r.stepDownIfNoQuorum(s)
		return
	}
	p.commit = max(p.commit, m.Commit)
	if m.Rejection == OK {
		p.followerProcess = m.By
		p.confirm = max(p.confirm, m.Confirm)
	}
	switch {
	case m.Rejection == Gap && m.Seq > p.rewound && m.Next < p.next:
		p.rewind(max(m.Next, p.durable.End))
		p.sendNow = true
	case m.Rejection == OK && m.Seq > p.rewound:
		p.probing = false
	}
	r.onPeerProgress(s)
}

// updatePeerTail records where a store's durable data ends. It returns false if the store's checksum at that
// offset differs from the leader's. The check is skipped for offsets older than the batches that the leader has
// in memory; that part of the log can no longer change.
func (r *Range) updatePeerTail(s *stream, p *peer, t Tail) bool {
	if mine, ok := s.tailAt(t.End); ok && mine.Chain != t.Chain || t.End < s.seg.Base {
		return false
	}
	if t.End > s.tail.End && s == r.active && r.state == Serving {
		return false // the store has batches that this leader never sent
	}
	if !p.known || t.End > p.durable.End {
		p.durable = t
	}
	p.known = true
	if p.next < p.durable.End {
		p.next, p.sent = p.durable.End, p.durable.Bytes
	}
	return true
}

// handleSealed records that a store has sealed its replica.
func (r *Range) handleSealed(m *Message) {
	s := r.streamOf(m.Segment.ID)
	if s == nil || s.sealed == nil || m.Owner != r.cfg.Self || m.Tail.End != s.tail.End || m.Tail.Chain != s.tail.Chain {
		return
	}
	if p := s.peer(m.From); p != nil {
		p.respondedAt, p.sealed, p.known, p.durable = r.now, true, true, m.Tail
	}
}

// startFinishing keeps replicating a sealed segment in the background until all of its stores have it.
func (r *Range) startFinishing(s *stream, seal catalog.Seal) {
	if seal.End == s.seg.Base {
		return // the catalog deletes an empty segment, so there is nothing to replicate
	}
	s.tail, s.sealed = s.seg.sealedTail(seal), &seal
	s.commit = s.tail
	for i := range s.peers {
		if p := &s.peers[i]; p.next > s.tail.End {
			p.next, p.sent = s.tail.End, s.tail.Bytes
		}
	}
	r.finishing = append(r.finishing, s)
	if len(r.finishing) > r.cfg.MaxFinishing {
		r.reportIncomplete(r.finishing[0])
		r.finishing = r.finishing[1:]
	}
}

// reportIncomplete reports a sealed segment for background repair, unless all of its replicas exist and have
// been sealed.
func (r *Range) reportIncomplete(s *stream) {
	if !s.finished(true) {
		r.next.Incomplete = append(r.next.Incomplete, s.seg.ID)
	}
}

// finished reports whether every replica of the segment has been sealed. If its argument is false, it skips
// replicas that have no store assigned or whose store can no longer replicate the segment.
func (s *stream) finished(whole bool) bool {
	for i := range s.peers {
		if p := &s.peers[i]; !p.sealed && (whole || !p.store.IsZero() && !p.excluded) {
			return false
		}
	}
	return true
}
