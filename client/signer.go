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

// signer numbers the writes of a client that are requests of their own, so that the broker
// recognizes one that is sent again. Unlike those of a [Producer] they have no order.
type signer struct {
	mu  sync.Mutex
	now *identity
	// topics have had writes of now; maxFarewells of them are remembered.
	topics []string
	// doubted: a write was sent more than once, and one of them may still arrive.
	doubted bool
}

// identity is a producer. Open are the first sequences of the writes that have no outcome
// yet; they rise.
type identity struct {
	id   batch.ProducerID
	last uint64
	open []uint64
}

// maxAhead is how many writes may follow one that has no outcome, before those that come
// next have another identity: a broker remembers all that come after an open one.
const maxAhead = 4096

// maxFarewells bounds the topics whose brokers are told that the client ends.
const maxFarewells = 16

// sign gives a write of n records its numbers.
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

// settle says that a write has its outcome, or is given up.
func (s *signer) settle(by *identity, as *batch.Producer, doubted bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i, _ := slices.BinarySearch(by.open, as.First)
	by.open = slices.Delete(by.open, i, i+1)
	s.doubted = s.doubted || doubted
}

// write makes a write once: the broker recognizes it, so that it is sent again while its
// outcome is unknown. Request gives it with a number, and without for nil: a range
// that knows too many producers takes only such, which is not sent again.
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

// farewell lets brokers forget the writes of a client that ends. Otherwise they do so later
// by themselves. See [Producer.farewell] for why not always.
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
