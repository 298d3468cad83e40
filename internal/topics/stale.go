package topics

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/leader"
	"github.com/quirelog/quire/internal/reading/keytable"
	"github.com/quirelog/quire/internal/segment"
)

// shadow is the index of a range as this store's copy of the log has it, while another store
// leads the range.
type shadow struct {
	// memory is about what the index takes.
	memory atomic.Int64
	// all is what the indexes of the broker take.
	all *atomic.Int64

	mu sync.Mutex
	leader.Follower
}

// FindStale looks a key up as far as this store knows it, and says whether the range is one of
// counters. It says false if somebody else has to: this store has no copy of the range's open
// segment, or lacks what the value stands in, or it is the leader, which has an index anyway.
func (r *Range) FindStale(key []byte, version keytable.Version) (f leader.Found, counts, ok bool) {
	s := &r.shadow
	s.mu.Lock()
	defer s.mu.Unlock()
	x := r.recovery()
	end, ok := r.readable(x.Range)
	if !ok && r.awaitsOpenSegment(x.Range) {
		end, ok = x.Range.Open.Base, true
	}
	if !ok || s.Follow(&x, end, r.b.maps) != nil {
		return f, false, false
	}
	keys := s.Keys(r.t.Info(), r.id)
	if keys == nil {
		return f, false, false
	}
	return keys.Find(key, version, r.b.clock.Timestamp()), keys.Counter.Index != nil, true
}

// keepUp has the shadow read what is new in the log, if another store leads the range and
// this one has a copy of it.
func (r *Range) keepUp() {
	s, cr := &r.shadow, r.catalogRange()
	if cr.Open == nil || cr.Owner.Store == r.b.owner.Store || !s.mu.TryLock() {
		return // it may be at it
	}
	if !slices.Contains(cr.Open.Replicas, r.b.owner.Store) {
		s.Drop()
		s.unlock()
		return
	}
	end, ok := r.readable(cr)
	if !ok || !s.Behind(cr, end) || !s.Known() && r.b.keysFull() {
		s.unlock()
		return
	}
	r.b.SpawnOr(func() {
		defer s.unlock()
		if x := r.recovery(); x.Range.Open != nil && x.Range.Open.ID == cr.Open.ID {
			_ = s.Follow(&x, end, r.b.maps) // it is tried again
		}
	}, s.unlock)
}

// unlock notes what the index takes now, and gives the lock back.
func (s *shadow) unlock() {
	n := s.Memory()
	s.all.Add(n - s.memory.Swap(n))
	s.mu.Unlock()
}

// lead gives what a new leader knows of its keys.
func (s *shadow) lead(r *Range, x *leader.Recovery) (*leader.KeyIndex, error) {
	s.mu.Lock()
	defer s.unlock()
	keys, spared, err := s.Lead(x, r.b.maps)
	if keys != nil {
		from := "log"
		if spared {
			from = "memory"
		}
		r.b.metrics.Recalled.WithLabelValues(from).Inc()
	}
	return keys, err
}

// readable is how far this store may show its copy of the open segment of a range.
func (r *Range) readable(cr *catalog.Range) (ident.Offset, bool) {
	if cr.Open == nil {
		return 0, false
	}
	saved := r.b.savedCommit(cr.Open.ID)
	part := r.lock()
	defer part.Unlock()
	if _, _, serving := part.Committed(); serving {
		return 0, false
	}
	end, ok := part.Readable(cr.Open.ID)
	return max(end, saved), ok
}

// awaitsOpenSegment reports whether this store is a follower of the open segment but has received nothing of
// it yet. Its view of the range then consists of the sealed segments.
func (r *Range) awaitsOpenSegment(cr *catalog.Range) bool {
	self := r.b.owner.Store
	if cr.Open == nil || !cr.Open.On(self) || cr.Open.OnlyOn(self) {
		return false
	}
	if _, here := r.b.store.Segment(cr.Open.ID); here {
		return false
	}
	part := r.lock()
	defer part.Unlock()
	_, _, serving := part.Committed()
	return !serving
}

// BatchAt reads the batch that has a record which FindStale has found.
func (r *Range) BatchAt(p keytable.Place) (segment.Batches, error) {
	cr := r.catalogRange()
	end, ok := r.readable(cr)
	if !ok || p.Range != cr.ID || p.Offset < cr.Open.Base {
		r.t.Refresh() // it may stand in a segment that was opened a moment ago
		return r.t.log.BatchAt(p)
	}
	log := r.t.log.Segment(cr, cr.Open)
	log.End = end
	return log.Read(p.Offset, segment.Limit{Records: 1})
}
