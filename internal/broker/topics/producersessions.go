package topics

import (
	"cmp"
	"errors"
	"sync"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/producers"
	"github.com/quirelog/quire/status"
)

// Sessions opens, fences and closes the sessions of idempotent producers. It is safe for concurrent use.
type Sessions struct {
	b *Manager
	// fenced records the sessions for which this node has already told all ranges of the topic to reject the producer's
	// earlier sessions.
	fenced    fenceCache
	ambiguous ambiguousProducers

	predecessors predecessorCache
}

// Sessions returns the broker's producer sessions.
func (b *Manager) Sessions() *Sessions { return &b.sessions }

// OpenProducer starts a new session of a named producer and returns the producer's ID and the session number.
// From then on every range of the topic rejects the producer's earlier sessions. The errors are
// topic_not_found, invalid_name, disk_full, limit_reached, and unavailable if too many sessions start at once
// or a range has no leader.
func (s *Sessions) OpenProducer(topic, name string) (id batch.ProducerID, session uint64, err error) {
	t, err := s.b.Lookup(topic)
	if err != nil {
		return id, 0, err
	}
	if name == "" || len(name) > MaxProducerName {
		return id, 0, status.New(status.InvalidName,
			"producer name must be between 1 and %d bytes, got %d", MaxProducerName, len(name))
	}
	id = producers.NamedID(xxh3.HashString128(name).Bytes())
	if session, err = s.nextSession(t); err != nil {
		return id, 0, err
	}
	if err = s.fence(t, id, session); err != nil && status.Lookup(status.CodeOf(err)).Outcome != status.NotApplied {
		err = status.New(status.Unavailable, "fence the producer's earlier sessions: %w", err) // safe to retry: no user record was written
	}
	return id, session, err
}

// nextSession increments the topic's session counter in the catalog.
func (s *Sessions) nextSession(t *Topic) (session uint64, err error) {
	b := s.b
	t.sessionMu.Lock() // avoid conflicts between this process's own proposals
	defer t.sessionMu.Unlock()
	const attempts = 10
	for range attempts {
		var info *catalog.Topic
		b.control.View(func(c *catalog.Catalog) { info, _ = c.Topic(t.id) })
		if info == nil {
			return 0, cmp.Or(t.deletedErr(), error(status.New(status.TopicNotFound, "topic %q was deleted", t.name.Short())))
		}
		var res catalog.Result
		if res, err = b.Propose(b.ctx, catalog.OpenSession{Topic: t.id, Sessions: info.Sessions}); err == nil {
			return sessionBase(res.Topic) + res.Topic.Sessions, nil
		}
		if !errors.Is(err, catalog.ErrConflict) {
			return 0, err
		}
	}
	return 0, status.New(status.Unavailable, "too many producer sessions are starting concurrently: %w", err)
}

// sessionBase returns the number from which a topic's sessions count: its creation time in microseconds. A producer
// addresses its topic by name, so it keeps its session if the topic is deleted and then created or restored. If the new
// topic issued that number again, the successor's records would be acknowledged as duplicates.
func sessionBase(t *catalog.Topic) uint64 {
	return uint64(max(t.Created, 0))
}

// MaxProducerName is the maximum length of a producer's name, in bytes.
const MaxProducerName = 255

// CloseProducer discards the deduplication state of a producer with a random ID, which must send nothing
// further. It does not wait for the result, and ignores unknown producers.
func (s *Sessions) CloseProducer(topic string, id batch.ProducerID, session uint64) error {
	t, err := s.b.Lookup(topic)
	if err != nil {
		return err
	}
	if s.ambiguous.remove(id) {
		return nil // a forwarded batch may still arrive, so let the producer's state expire instead
	}
	for _, r := range t.state.Load().activeRanges {
		r.closeProducer(id, session)
	}
	return nil
}

// InDoubt reports whether a batch of the producer that this broker has forwarded may still arrive at its leader.
func (s *Sessions) InDoubt(id batch.ProducerID) bool { return s.ambiguous.contains(id) }

// ambiguousProducers is the set of producers for which a forwarded batch was retried after an unknown outcome.
// The first attempt may still arrive, so CloseProducer must keep the state that deduplicates it.
type ambiguousProducers struct {
	mu  sync.Mutex
	ids map[batch.ProducerID]struct{}
}

// maxAmbiguousProducers limits how many producers are remembered as having had a batch with an unknown outcome.
// At the limit all are forgotten, because producers that are never closed would otherwise be remembered
// forever.
const maxAmbiguousProducers = 10_000

func (s *ambiguousProducers) add(id batch.ProducerID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ids == nil || len(s.ids) >= maxAmbiguousProducers {
		s.ids = map[batch.ProducerID]struct{}{}
	}
	s.ids[id] = struct{}{}
}

func (s *ambiguousProducers) contains(id batch.ProducerID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, there := s.ids[id]
	return there
}

func (s *ambiguousProducers) remove(id batch.ProducerID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, there := s.ids[id]
	delete(s.ids, id)
	return there
}

func (r *Range) closeProducer(id batch.ProducerID, session uint64) {
	if r.localReplica.Load() == nil {
		return // the range is not loaded, so leave the producer's state to expire
	}
	part := r.lock()
	defer part.FlushAndUnlock()
	r.leader.CloseProducer(id, session)
}
