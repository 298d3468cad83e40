package topics

import (
	"slices"
	"sync"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/membudget"
	"github.com/quirelog/quire/internal/base/timeofday"
	"github.com/quirelog/quire/internal/broker/topics/savedcommits"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/storage"
)

// followerIndex is a key index built from the local replica while another store leads the range. It serves
// stale reads, and shortens recovery if this store becomes the leader.
type followerIndex struct {
	r       *Range
	account *membudget.KeyAccount

	mu sync.Mutex
	// charged is the size of the index as the account has it.
	charged int64
	// evictedBytes is the size that the index had when it was last dropped for lack of memory.
	evictedBytes int64
	leader.Follower
}

// FindStale looks up a key in the follower index, and reports whether the range holds counters. ok is false if
// the caller must use the leader's index instead: this store is the leader, has no replica of the open segment,
// has no memory for the index, or cannot read the log. The same holds for a key that expires if the log is ahead of the
// cluster time, because only the leader knows by how much.
func (r *Range) FindStale(key []byte, version keyindex.Version) (f leader.Found, isCounter, ok bool) {
	return r.followerIndex.find(key, version)
}

func (s *followerIndex) find(key []byte, version keyindex.Version) (f leader.Found, isCounter, ok bool) {
	r := s.r
	s.mu.Lock()
	defer s.unlock()
	x := r.recovery()
	end, ok := s.committedEnd(x.Range)
	if !ok && s.awaitsOpenSegment(x.Range) {
		end, ok = x.Range.Open.Base, true
	}
	if !ok || !s.fits(r.b.keyMemory) || s.Follow(&x, end, r.b.maps) != nil {
		return f, false, false
	}
	keys := s.Keys(r.t.Info(), r.id)
	if keys == nil {
		return f, false, false
	}
	now := r.b.clock.Timestamp()
	f = keys.Find(key, version, now)
	return f, keys.Counter.Index != nil, f.Expiry == 0 || !timeofday.IsAhead(keys.Clock(), now)
}

// catchUp applies newly committed records to the follower index in the background, and removes its dead
// and trimmed keys. It does nothing on the leader, and drops the index if this store is no longer a replica. It returns
// false if it must be called again even if the range does not change.
func (s *followerIndex) catchUp() (done bool) {
	r := s.r
	cr := r.Catalog()
	if cr.Open == nil || cr.Owner.Store == r.b.owner.Store {
		return true // this store is not a follower
	}
	if !s.mu.TryLock() {
		return false // another goroutine is using the index
	}
	if !slices.Contains(cr.Open.Replicas, r.b.owner.Store) {
		s.Drop()
		s.unlock()
		return true
	}
	s.DropIfErased(r.t.Info(), r.id)
	// A log may be much longer than a compacted topic, so its followers keep an index only once a stale read has built one.
	if !s.Known() && !r.t.Info().Type.Compacts() {
		s.unlock()
		return true
	}
	end, readable := s.committedEnd(cr)
	if fits := !readable || s.fits(r.b.keyMemory); !fits || !(readable && s.Behind(cr, end)) && !s.NeedsTidy(r.t.Info()) {
		s.unlock()
		return fits
	}
	r.b.SpawnOr(func() {
		defer s.unlock()
		if x := r.recovery(); x.Range.Open != nil && x.Range.Open.ID == cr.Open.ID {
			if readable {
				_ = s.Follow(&x, end, r.b.maps) // retried on the next maintenance tick
			}
			s.Tidy(x.Topic, r.id, r.b.replicas.Now(), r.b.keyMemory.Short())
		}
	}, s.unlock)
	return false
}

// fits reports whether the follower index may be built or extended, given the broker's memory limit for all key
// indexes. A follower cannot reject keys, so a leader with a higher limit could make the index grow
// indefinitely. fits therefore drops the index once the broker's total exceeds the limit by 25%. It is rebuilt
// when an index of its last size fits again. The caller must hold s.mu.
func (s *followerIndex) fits(memory *membudget.KeyShare) bool {
	total, limit := memory.Used(), memory.Limit()
	if !s.Known() {
		return total+s.evictedBytes < limit
	}
	if total <= limit+limit/4 {
		return true
	}
	s.evictedBytes = s.Memory()
	s.Drop()
	return false
}

// unlock updates the memory accounting and releases s.mu.
func (s *followerIndex) unlock() {
	if n := s.Memory(); n != s.charged {
		s.account.Add(n - s.charged)
		s.charged = n
	}
	s.mu.Unlock()
}

// promote returns the key index for a new leader. It reuses the follower index if possible, and replays the log
// otherwise.
func (s *followerIndex) promote(x *leader.Recovery) (*leader.KeyIndex, error) {
	s.mu.Lock()
	defer s.unlock()
	keys, spared, err := s.Promote(x, s.r.b.maps)
	if keys != nil {
		from := "log"
		if spared {
			from = "memory"
		}
		s.r.b.metrics.KeyIndexRecoveries.WithLabelValues(from).Inc()
	}
	return keys, err
}

// committedEnd returns the offset up to which the local replica of the open segment is known to be committed.
// It returns false if this process is the leader or has no readable replica.
func (s *followerIndex) committedEnd(cr *catalog.Range) (ident.Offset, bool) {
	if cr.Open == nil {
		return 0, false
	}
	saved := savedcommits.Of(s.r.b.store, cr.Open.ID)
	attached := s.r.localReplica.Load() != nil
	part := s.r.lock()
	if attached {
		defer part.Unlock() // nothing changes, and a flush would make the range need maintenance again
	} else {
		defer part.FlushAndUnlock()
	}
	if _, _, serving := part.Committed(); serving {
		return 0, false
	}
	end, ok := part.Readable(cr.Open.ID)
	return max(end, saved), ok
}

// awaitsOpenSegment reports whether this store is a follower of the open segment but has not received any of
// its data yet. The store can then read only the range's sealed segments.
func (s *followerIndex) awaitsOpenSegment(cr *catalog.Range) bool {
	self := s.r.b.owner.Store
	if cr.Open == nil || !cr.Open.On(self) || cr.Open.OnlyOn(self) {
		return false
	}
	if _, here := s.r.b.store.Segment(cr.Open.ID); here {
		return false
	}
	part := s.r.lock()
	defer part.FlushAndUnlock()
	_, _, serving := part.Committed()
	return !serving
}

// BatchAt reads the batch that contains a record which FindStale has located in a follower's key index.
func (r *Range) BatchAt(p keyindex.Place) (storage.Batches, error) {
	cr := r.Catalog()
	end, ok := r.followerIndex.committedEnd(cr)
	if !ok || p.Range != cr.ID || p.Offset < cr.Open.Base {
		r.t.Refresh() // the record may be in a segment that was just opened
		return r.t.log.Segments().BatchAt(p)
	}
	log := r.t.log.Segments().Segment(cr, cr.Open)
	log.End = end
	return log.Read(p.Offset, storage.Limit{Records: 1})
}
