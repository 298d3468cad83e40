package topics

import (
	"maps"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/producers"
	"github.com/quirelog/quire/status"
)

const (
	// fenceInterval is how often an active producer session is announced to all ranges again, so that they keep
	// rejecting its earlier sessions. It is well below producers.NamedLifetime, after which a range expires an
	// idle session.
	fenceInterval = 24 * time.Hour
	// maxFenced limits how many producer sessions this node remembers as having fenced their predecessors.
	// Forgetting one is harmless: the fence is only sent again.
	maxFenced = 100_000
)

// AppendFenced first makes all ranges reject the earlier sessions of the append's producer, and then routes the
// append as Append does. It does not block, so a later append may overtake this one.
func (t *Topic) AppendFenced(a leader.Append) {
	p := a.Producer()
	if p == nil || !t.b.sessions.needsFence(t, p.ID, p.Session) {
		t.Append(a)
		return
	}
	t.b.SpawnOr(func() {
		if err := t.b.sessions.fence(t, p.ID, p.Session); err != nil {
			t.b.RejectAppend(&a, err)
			return
		}
		a.Began = t.b.replicas.Now()
		t.Append(a)
	}, func() { t.b.RejectAppend(&a, errClosed) })
}

// needsFence reports whether all ranges must be told to reject a producer's earlier sessions before this
// session appends. That is so if there may be earlier sessions and this node has not fenced them recently.
//
// An Upload (a stream of batches with an idempotency key) also sends fences, to keep its deduplication state
// from expiring. It schedules them itself, so they are always sent.
func (s *Sessions) needsFence(t *Topic, id batch.ProducerID, session uint64) bool {
	if session == producers.UploadSession {
		return true
	}
	return session > 1 && !producers.IsRandomID(id) && !s.fenced.has(fencedSession{t.id, id, session}, s.b.clock.Timestamp())
}

// fence makes every range reject a producer's sessions before the given one, and returns once all have
// committed that. Ranges created by a later split or merge inherit the fence.
func (s *Sessions) fence(t *Topic, id batch.ProducerID, session uint64) error {
	if !s.needsFence(t, id, session) {
		return nil
	}
	return s.fenceRanges(t, id, session)
}

// fenceRanges is like fence, even if that has been done recently. It returns producer_fenced if a later session has started.
func (s *Sessions) fenceRanges(t *Topic, id batch.ProducerID, session uint64) error {
	began := s.b.replicas.Now()
	for {
		ranges := t.state.Load().routes.Ranges()
		results := make(chan error, len(ranges))
		for _, cr := range ranges {
			t.Append(leader.Fence(id, session, cr.KeyRange, s.b.replicas.Now(), func(_ leader.Result, err error) { results <- err }))
		}
		var failed error
		for range ranges {
			if err := <-results; err != nil && (failed == nil || status.CodeOf(failed) == status.RangeMoved) {
				failed = err
			}
		}
		switch now := s.b.replicas.Now(); {
		case failed == nil:
			if session != producers.UploadSession {
				s.fenced.add(fencedSession{t.id, id, session}, s.b.clock.Timestamp())
			}
			return nil
		case status.CodeOf(failed) != status.RangeMoved:
			return failed
		case now >= began.Add(leader.AppendTimeout):
			return leader.ErrNoLeader
		}
	}
}

type fencedSession struct {
	topic    ident.TopicID
	producer batch.ProducerID
	session  uint64
}

// fenceCache records, for each producer session, when this node last told all ranges to reject that producer's
// earlier sessions. It is safe for concurrent use.
type fenceCache struct {
	mu sync.Mutex
	at map[fencedSession]ident.Timestamp
}

func (c *fenceCache) has(s fencedSession, now ident.Timestamp) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	at, ok := c.at[s]
	return ok && isRecentFence(at, now)
}

// isRecentFence reports whether a fence need not be repeated yet. It compares cluster times, because producers expire when
// that time steps forward.
func isRecentFence(at, now ident.Timestamp) bool { return now.Sub(at).Abs() < fenceInterval }

// expire forgets the fences that are due to be repeated.
func (c *fenceCache) expire(now ident.Timestamp) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.at, func(_ fencedSession, at ident.Timestamp) bool { return !isRecentFence(at, now) })
	if len(c.at) == 0 {
		c.at = nil
	}
}

func (c *fenceCache) add(s fencedSession, now ident.Timestamp) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.at == nil || len(c.at) >= maxFenced {
		c.at = map[fencedSession]ident.Timestamp{}
	}
	c.at[s] = now
}
