package native

import (
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/server/api"
)

// topicRequests limits the concurrent administrative requests of a connection. Their responses can be
// large, and are built before budget is reserved for them.
const topicRequests = 8

// topic starts an administrative request or a scan. These run concurrently, so a client that needs ordering
// must wait for each response.
func (c *conn) topic(f wire.Frame) error {
	m := wire.New(f.Type)
	if err := f.Unmarshal(m); err != nil {
		return err
	}
	if ok, err := c.register(f, uncancelable); !ok {
		return err
	}
	t, id := f.Type, f.ID
	c.tasks.Go(func() {
		select {
		case c.topics <- struct{}{}:
			defer func() { <-c.topics }()
		case <-c.aborted.Done():
			return
		}
		answer, held, err := c.dispatch(c.aborted, t, m)
		if err == nil && held == 0 {
			held, err = c.reserveResponse(c.aborted, int64(answer.SizeVT()))
		}
		if err != nil {
			c.fail(t, id, errOrCause(c.aborted, err))
			return
		}
		// The response type is always the request type plus one.
		c.respond(t, id, t+1, answer, nil, held, nil)
	})
	return nil
}

func closeProducer(b api.Log, m *quirev1.CloseProducerRequest) (wire.Message, error) {
	id, err := producerOf(m.Producer)
	if err != nil {
		return nil, err
	}
	if m.CheckOnly {
		inDoubt, err := b.ProducerInDoubt(m.Topic, id)
		return &quirev1.CloseProducerResponse{InDoubt: inDoubt}, err
	}
	return &quirev1.CloseProducerResponse{}, b.CloseProducer(m.Topic, id, m.Session)
}
