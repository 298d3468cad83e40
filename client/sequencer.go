package client

import (
	"context"
	"slices"
	"sync"

	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/status"
)

// sequencer assigns sequence numbers to a client's single-request writes, so that the broker can deduplicate
// retries. Unlike the batches of a [Producer], these writes are not ordered.
type sequencer struct {
	mu      sync.Mutex
	current *identity
	// topics lists up to maxReleasedTopics topics that were written with the current producer ID. Close
	// releases the deduplication state on them.
	topics []string
	// ambiguous is set once any write attempt has ended with an unknown outcome. Such an attempt may still
	// reach a broker.
	ambiguous bool
}

// identity is a producer ID and its sequence state. open holds the first sequence number of each unfinished
// write, in ascending order.
type identity struct {
	id   batch.ProducerID
	last uint64
	open []uint64
}

// maxAhead limits the sequence numbers assigned since the oldest unfinished write. At the limit the client
// switches to a new producer ID, because the broker has to remember every write after an unfinished one.
const maxAhead = 4096

// maxReleasedTopics limits the number of topics on which Close releases deduplication state.
const maxReleasedTopics = 16

// assign allocates sequence numbers for a write of n records.
func (s *sequencer) assign(topic string, n int) (by *identity, as batch.Producer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if by = s.current; by == nil || len(by.open) > 0 && by.last-by.open[0] >= maxAhead {
		by = &identity{id: randomProducerID()}
		s.current, s.topics = by, nil
	}
	if len(s.topics) < maxReleasedTopics && !slices.Contains(s.topics, topic) {
		s.topics = append(s.topics, topic)
	}
	first := by.last + 1
	by.last += uint64(n)
	by.open = append(by.open, first)
	floor := by.open[0] - 1
	return by, batch.Producer{ID: by.id, Session: 1, First: first, Floor: floor, Prev: floor, KeyRange: keyspace.Full()}
}

// finish records that a write has completed or was abandoned.
func (s *sequencer) finish(by *identity, as *batch.Producer, doubted bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i, _ := slices.BinarySearch(by.open, as.First)
	by.open = slices.Delete(by.open, i, i+1)
	s.ambiguous = s.ambiguous || doubted
}

// skipRelease removes a topic from those on which Close releases deduplication state.
func (s *sequencer) skipRelease(topic string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.topics = slices.DeleteFunc(slices.Clone(s.topics), func(t string) bool { return t == topic }) // Close may be reading the list
}

// write performs an idempotent write, retrying while its outcome is unknown. request builds the call for the
// given sequence numbers.
//
// A range that tracks too many producers rejects sequenced writes. In that case write calls request(nil) for an
// unsequenced call, which is not retried after an ambiguous failure.
func (c *Client) write(ctx context.Context, topic string, records int, request func(*batch.Producer) (call, error)) error {
	by, as := c.sequencer.assign(topic, records)
	call, err := request(&as)
	if err == nil {
		call.idempotent = true
		_, err = c.doWithRetries(ctx, &call)
	}
	c.sequencer.finish(by, &as, call.ambiguous || isAmbiguous(err))
	if isAccessRefused(err) {
		c.sequencer.skipRelease(topic)
	}
	if status.CodeOf(err) == status.LimitReached && !call.ambiguous {
		if call, err = request(nil); err == nil {
			_, err = c.doWithRetries(ctx, &call)
		}
	}
	if call.ambiguous && !(call.conditionFinal && status.CodeOf(err) == status.ConditionFailed) {
		err = afterUnknown(err)
	}
	return err
}

// releaseSession tells brokers to drop the client's deduplication state, which otherwise expires later. It does
// nothing if a write may still arrive; see [Producer.releaseSession].
func (s *sequencer) releaseSession(ctx context.Context, r *router) {
	main := r.main.current()
	routes, all := r.open()
	s.mu.Lock()
	by, topics := s.current, s.topics
	skip := by == nil || len(by.open) > 0 || s.ambiguous || main == nil || !all
	s.current = nil
	s.mu.Unlock()
	if !skip {
		releaseProducer(ctx, append(routes, main), topics, by.id, 1)
	}
}
