package client

import (
	"context"
	"slices"
	"sync"

	"github.com/quirelog/quire/internal/batch"
	"github.com/quirelog/quire/internal/keyspace"
	"github.com/quirelog/quire/internal/wire"
	"github.com/quirelog/quire/internal/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// sequencer assigns sequence numbers to a client's single-request writes, so that the broker can deduplicate
// retries. Unlike the batches of a [Producer], these writes are not ordered.
type signer struct {
	mu  sync.Mutex
	now *identity
	// topics lists up to maxReleasedTopics topics written under the current identity.
	topics []string
	// ambiguous is set once any write has had an ambiguous attempt, which may still reach a broker.
	doubted bool
}

// identity is a producer ID and its sequence state. open holds the first sequence number of each unfinished
// write, in ascending order.
type identity struct {
	id   batch.ProducerID
	last uint64
	open []uint64
}

// maxAhead is how far the sequence may run ahead of the oldest unfinished write before a new identity is used.
// The broker has to remember every write after an unfinished one.
const maxAhead = 4096

// maxReleasedTopics limits the number of topics on which Close releases deduplication state.
const maxFarewells = 16

// assign allocates sequence numbers for a write of n records.
func (s *signer) sign(topic string, n int) (by *identity, as batch.Producer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if by = s.now; by == nil || len(by.open) > 0 && by.last-by.open[0] >= maxAhead {
		by = &identity{id: drawID()}
		s.now, s.topics = by, nil
	}
	if len(s.topics) < maxFarewells && !slices.Contains(s.topics, topic) {
		s.topics = append(s.topics, topic)
	}
	first := by.last + 1
	by.last += uint64(n)
	by.open = append(by.open, first)
	floor := by.open[0] - 1
	return by, batch.Producer{ID: by.id, Session: 1, First: first, Floor: floor, Prev: floor, KeyRange: keyspace.Full()}
}

// finish records that a write has completed or was abandoned.
func (s *signer) settle(by *identity, as *batch.Producer, doubted bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i, _ := slices.BinarySearch(by.open, as.First)
	by.open = slices.Delete(by.open, i, i+1)
	s.doubted = s.doubted || doubted
}

// write performs an idempotent write, retrying while its outcome is unknown. request builds the call for the
// given sequence numbers.
//
// A range that tracks too many producers rejects sequenced writes. In that case write calls request(nil) for an
// unsequenced call, which is not retried after an ambiguous failure.
func (c *Client) write(ctx context.Context, topic string, records int, request func(*batch.Producer) (call, error)) error {
	by, as := c.signer.sign(topic, records)
	call, err := request(&as)
	if err == nil {
		call.once = true
		_, err = c.tryAll(ctx, &call)
	}
	c.signer.settle(by, &as, call.unknown || doubtful(err))
	if status.CodeOf(err) == status.LimitReached && !call.unknown {
		if call, err = request(nil); err == nil {
			_, err = c.tryAll(ctx, &call)
		}
	}
	if call.unknown && !(call.final && status.CodeOf(err) == status.ConditionFailed) {
		err = afterUnknown(err)
	}
	return err
}

// releaseSession tells brokers to drop the client's deduplication state, which otherwise expires later. It does
// nothing if a write may still arrive; see [Producer.releaseSession].
func (s *signer) farewell(ctx context.Context, l *link) {
	s.mu.Lock()
	by, topics, cn := s.now, s.topics, l.present()
	skip := by == nil || len(by.open) > 0 || s.doubted || cn == nil
	s.now = nil
	s.mu.Unlock()
	if skip {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, farewellTime)
	defer cancel()
	for _, topic := range topics {
		bye := call{
			typ:   wire.TypeCloseProducerRequest,
			req:   &quirev1.CloseProducerRequest{Topic: topic, Producer: by.id[:], Session: 1},
			want:  wire.TypeCloseProducerResponse,
			resp:  &quirev1.CloseProducerResponse{},
			doing: "closing a producer",
		}
		if _, err := bye.on(ctx, cn); err != nil && status.CodeOf(err) != status.TopicNotFound {
			return
		}
	}
}
