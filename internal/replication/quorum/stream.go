package quorum

import (
	"slices"
	"sort"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// stream is the leader's state for replicating one segment to its stores. The segment may be open, in recovery
// during an election, or sealed but still incomplete on slow stores.
type stream struct {
	seg Segment
	// tail is the end of all batches to send, and commit is the end of the committed ones.
	tail, commit Tail
	// entries holds the batches in memory: all uncommitted ones, and some committed ones for slow stores. start
	// is the log position at which the first of them begins.
	entries fifo[entry]
	start   Tail
	// completed is the number of in-memory batches, counted from the oldest, whose append result has already
	// been reported.
	completed int
	peers     []peer
	// source is the store from which the leader reads older batches of the segment that it does not have in
	// memory.
	source ident.StoreID
	// sealed is the segment's final end offset and checksum from the catalog, or nil if it is not sealed yet.
	sealed *catalog.Seal
	// credit is the number of uncommitted bytes allowed beyond Config.MaxUncommittedBytes while a large
	// snapshot of the producer state is being replicated. It applies until the commit offset reaches creditEnd.
	credit    int
	creditEnd ident.Offset
}

// entry is a batch in memory.
type entry struct {
	tail     Tail // the end of the log after this batch
	batch    []byte
	token    uint64
	priority batch.Priority
}

func newStream(now Instant, seg Segment, tail Tail, source ident.StoreID) *stream {
	s := &stream{seg: seg, tail: tail, commit: seg.start(), start: tail, source: source}
	for _, id := range seg.Replicas {
		s.peers = append(s.peers, peer{store: id, next: seg.Base, durable: seg.start(), respondedAt: now})
	}
	return s
}

// markPeersEmpty records that no store has any data of a newly opened segment, so that the first batches can be
// sent without probing.
func (s *stream) markPeersEmpty() {
	for i := range s.peers {
		s.peers[i].known = !s.peers[i].store.IsZero()
	}
}

func (s *stream) peer(id ident.StoreID) *peer {
	if i := slices.IndexFunc(s.peers, func(p peer) bool { return p.store == id }); i >= 0 && !id.IsZero() {
		return &s.peers[i]
	}
	return nil
}

// anyPeer reports whether f is true for a store that can still replicate the segment.
func (s *stream) anyPeer(f func(*peer) bool) bool {
	for i := range s.peers {
		if p := &s.peers[i]; !p.store.IsZero() && !p.excluded && f(p) {
			return true
		}
	}
	return false
}

// reconnect schedules an immediate probe of a store.
func (s *stream) reconnect(now Instant, id ident.StoreID) {
	if p := s.peer(id); p != nil {
		p.commit, p.respondedAt, p.probing, p.sendNow = 0, now, true, true
	}
}

// before returns the log position at which the i-th batch in memory begins.
func (s *stream) before(i int) Tail {
	if i == 0 {
		return s.start
	}
	return s.entries.at(i - 1).tail
}

// find returns the index of the first entry that ends after the given offset.
func (s *stream) find(at ident.Offset) int {
	return sort.Search(s.entries.len(), func(i int) bool { return s.entries.at(i).tail.End > at })
}

// tailAt returns the size and checksum of the log up to an offset, or false if that offset is not a boundary of
// a batch in memory.
func (s *stream) tailAt(at ident.Offset) (Tail, bool) {
	if at < s.start.End || at > s.tail.End {
		return Tail{}, false
	}
	if at == s.tail.End {
		return s.tail, true
	}
	t := s.before(s.find(at))
	return t, t.End == at
}

// uncommitted returns the size of the uncommitted batches in bytes.
func (s *stream) uncommitted() int { return int(s.tail.Bytes - s.commit.Bytes) }

// snapshotPartBytes is the minimum size of a control batch that is assumed to belong to a large snapshot of the
// producer state.
const snapshotPartBytes = 256 << 10

// snapshotCredit returns how many uncommitted bytes are currently allowed beyond Config.MaxUncommittedBytes.
// The leader writes a snapshot of its deduplication state as several batches at once, and with a million
// message IDs they alone about reach that limit. Each snapshot batch therefore raises the limit by twice its
// size. Once the first is accepted, neither the rest of the snapshot nor the following appends are rejected.
func (s *stream) snapshotCredit() int {
	if s.commit.End >= s.creditEnd {
		return 0
	}
	return s.credit
}

// push appends a batch to the stream.
func (s *stream) push(h *batch.Header, b []byte, token uint64, p batch.Priority) {
	s.tail = s.tail.after(h, b)
	if h.Kind == batch.Control && len(b) >= snapshotPartBytes {
		s.credit, s.creditEnd = s.snapshotCredit()+2*len(b), s.tail.End
	}
	s.entries.push(entry{s.tail, b, token, p})
}

// holders returns the number of stores whose replicas are durable up to the given offset.
func (s *stream) holders(at ident.Offset) int {
	n := 0
	for i := range s.peers {
		if p := &s.peers[i]; p.known && !p.excluded && p.durable.End >= at {
			n++
		}
	}
	return n
}

// quorumEnd returns the highest offset that is durable on at least quorum stores.
func (s *stream) quorumEnd(quorum int) ident.Offset {
	var ends [catalog.MaxSlots]ident.Offset
	n := 0
	for i := range s.peers {
		if p := &s.peers[i]; p.known && !p.excluded {
			ends[n] = p.durable.End
			n++
		}
	}
	if n < quorum {
		return s.seg.Base
	}
	slices.Sort(ends[:n])
	return ends[n-quorum]
}

// pickSource returns a store from which to read the next batches for p, which are not in memory. It prefers the local
// store, and otherwise rotates among the stores that have them. The local store may lack them even on the leader, whose
// followers commit without it while its disk is slow.
func (s *stream) pickSource(self ident.StoreID, p *peer) ident.StoreID {
	me := s.peer(self)
	if s.source == self && (me == nil || !me.known || me.durable.End > p.next) {
		return self
	}
	if me != nil && me.known && !me.excluded && me.durable.End >= s.tail.End {
		s.source = self
		return self
	}
	// Only batches that are committed, or that are followed by the whole tail, are certain to be the right ones.
	needed := s.tail.End
	if s.commit.End > p.next {
		needed = s.commit.End
	}
	for i := range s.peers {
		q := &s.peers[(int(p.seq)+i)%len(s.peers)]
		if q.known && !q.excluded && q.durable.End >= needed && q != p {
			return q.store
		}
	}
	return s.source
}

// shrink frees committed batches that every store has. If the remaining committed batches take more than limit
// bytes, it also frees the oldest of those.
func (s *stream) shrink(limit int) {
	all := s.tail.End
	for i := range s.peers {
		if p := &s.peers[i]; !p.store.IsZero() && !p.excluded {
			all = min(all, p.durable.End)
		}
	}
	for s.completed > 0 {
		t := s.entries.at(0).tail
		if t.End > all && int(s.commit.Bytes-s.start.Bytes) <= limit {
			return
		}
		s.entries.pop()
		s.start = t
		s.completed--
	}
}
