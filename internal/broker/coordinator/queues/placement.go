package queues

import (
	"context"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/metadata/catalog"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

// topicOf returns the topic of the queue with the given key, or nil if the local catalog does not have it.
func (svc *Service) topicOf(key []byte) *catalog.Topic {
	return svc.b.TopicInfo(ident.TopicID(key[1:]))
}

// keyRangeOf returns the key range of one of the topic's ranges, or false if the catalog does not list that range.
func (q *instance) keyRangeOf(id ident.RangeID) (keyspace.KeyRange, bool) {
	if t := q.svc.topicOf(q.key); t != nil {
		return t.KeyRangeOf(id)
	}
	return keyspace.KeyRange{}, false
}

// refreshTopic passes the topic's current ranges to the state, which must place a job that another shard has read. The caller must hold q.mu.
func (q *instance) refreshTopic() {
	if t := q.svc.topicOf(q.key); t != nil {
		q.state.UpdateTopic(t)
	}
}

// attachTopic passes the topic's ranges to a state that was just loaded.
func (svc *Service) attachTopic(key []byte, s *rq.State) error {
	if t := svc.topicOf(key); t != nil {
		s.SetTopic(t)
	}
	if s.ByPosition && !s.Partitioned() {
		return status.New(status.Unavailable, "this broker's catalog does not have the partitions of the queue's topic")
	}
	return nil
}

// rewindMisplacedKeys repairs the cursor of a state that was just loaded, and reports whether it had to.
func (q *instance) rewindMisplacedKeys(ctx context.Context, s *rq.State) (bool, error) {
	if !s.HasMisplacedKeys() {
		return false, nil
	}
	start, err := q.b.Resolve(ctx, q.topic, logreader.Start{})
	if err != nil {
		return false, err
	}
	keys := s.RewindMisplacedKeys(start)
	q.env.Log.Warn("repaired a queue that had lost its place in the backlog of some keys; their jobs are delivered again from the start of the topic",
		"topic", q.topic, "queue", q.name, "part", q.part.Number, "keys", keys)
	return true, nil
}
