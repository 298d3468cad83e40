package client

import (
	"errors"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// errEnd marks the normal end of an iteration.
var errEnd = errors.New("end")

// credit is an amount of flow-control credit, which allows the broker to send more.
type credit struct{ records, bytes int }

// stream is the state of a subscription on one connection. It queues deliveries for the iterator. Flow control
// bounds the queue.
type stream struct {
	cn    *conn
	id    uint64
	since time.Time

	mu sync.Mutex
	// queue holds the unconsumed deliveries, and bytes is their total size.
	queue []delivery
	bytes int
	limit int
	err   error         // why the stream ended
	more  chan struct{} // signaled when queue or err changes
}

// handleFrame implements handler. It queues a delivery.
func (st *stream) handleFrame(f wire.Frame) (bool, error) {
	var m quirev1.Delivery
	if err := expect(f, wire.TypeDelivery, &m); err != nil {
		return false, err
	}
	d, err := deliveryOf(&m, f.Payload)
	if err != nil {
		return false, err
	}
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.err != nil {
		// The stream was canceled. Drop deliveries that the broker sent before it saw the cancellation.
		return false, nil
	}
	if st.bytes > st.limit {
		return false, status.New(status.ProtocolViolation, "the broker sent more records than the subscription's flow control allows")
	}
	st.queue = append(st.queue, d)
	st.bytes += d.bytes
	signal(st.more)
	return false, nil
}

// fail implements handler.
func (st *stream) fail(err error) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.err == nil {
		st.err = err
		signal(st.more)
	}
}

// cancel asks the broker to stop the stream and drops the queued deliveries.
func (st *stream) cancel() {
	st.mu.Lock()
	running := st.err == nil
	if running {
		st.err = errEnd
	}
	st.queue, st.bytes = nil, 0
	st.mu.Unlock()
	if running {
		st.cn.cancel(st.id)
	}
}

// dequeue returns the next delivery, or the stream's error once the queue is empty. It returns nil, nil if
// nothing has arrived yet.
func (st *stream) dequeue() (*delivery, error) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if len(st.queue) == 0 {
		return nil, st.err
	}
	d := st.queue[0]
	st.queue[0] = delivery{}
	st.queue = st.queue[1:]
	st.bytes -= d.bytes
	return &d, nil
}

// healthyStreamAge is how long a subscription's stream must stay open to count as successful, even if no record
// arrived.
const healthyStreamAge = time.Second

// subscribe asks the broker to stream records from the subscription's resume position, reconnecting if
// necessary.
func (s *Subscription) subscribe() (*stream, error) {
	for {
		cn, err := s.link.get(s.open, &s.retry)
		if err != nil {
			return nil, err
		}
		req := s.request()
		if err := cn.require(wire.TraitsOf(req).Feature); err != nil {
			return nil, err
		}
		st := &stream{cn: cn, since: time.Now(), limit: s.cfg.bytes + wire.MaxFrame, more: make(chan struct{}, 1)}
		st.id, err = cn.start(s.open, wire.TypeSubscribeRequest, req, nil, st)
		if _, broken := asBroken(err); broken {
			continue
		}
		s.owed = credit{}
		return st, err
	}
}

func (s *Subscription) request() *quirev1.SubscribeRequest {
	return &quirev1.SubscribeRequest{
		Topic:        s.topic,
		Start:        startOf(FromCursor(s.resume)),
		Filter:       s.cfg.filter,
		Overflow:     quirev1.Overflow(s.cfg.overflow) + quirev1.Overflow_OVERFLOW_BLOCK,
		QueueRecords: uint32(s.cfg.queueRecords),
		ValuesFrom:   s.valuesFrom,
		Credit:       &quirev1.Credit{Records: uint64(s.cfg.records), Bytes: uint64(s.cfg.bytes)},
	}
}

// nextDelivery waits for the next delivery, resubscribing if the stream fails. It returns nil, nil if the
// subscription is closed.
func (s *Subscription) nextDelivery() (*delivery, error) {
	for {
		st := s.stream
		d, err := st.dequeue()
		switch {
		case d != nil:
			s.retry.reset()
			s.consumed(credit{bytes: d.bytes})
			return d, nil
		case err == nil:
			s.grant()
			select {
			case <-st.more:
			case <-s.open.Done():
				return nil, nil
			}
		case err == errEnd:
			return nil, nil
		default:
			if err := s.reopen(err); err != nil {
				return nil, err
			}
		}
	}
}

// reopen resubscribes after a stream failure, or returns an error if the failure cannot be retried.
func (s *Subscription) reopen(why error) error {
	if time.Since(s.stream.since) >= healthyStreamAge {
		s.retry.reset()
	}
	broken, is := asBroken(why)
	switch {
	case is && isPermanent(broken.cause):
		return broken.cause
	case !is && !s.retry.wait(s.open, why, s.c.cfg.reconnectTimeout):
		return why
	}
	st, err := s.subscribe()
	if err != nil {
		return err
	}
	s.mu.Lock()
	s.stream = st
	s.mu.Unlock()
	if s.ended() {
		// The subscription was closed concurrently, which may have canceled only the previous stream.
		st.cancel()
	}
	return nil
}

// consumed adds what the application has read to the pending flow-control credit. The credit is sent to the
// broker once it reaches a quarter of the subscription's window.
func (s *Subscription) consumed(c credit) {
	s.owed.records += c.records
	s.owed.bytes += c.bytes
	if s.owed.records >= (s.cfg.records+3)/4 || s.owed.bytes >= (s.cfg.bytes+3)/4 {
		s.grant()
	}
}

// grant sends the pending flow-control credit to the broker, which allows it to send more records.
func (s *Subscription) grant() {
	if s.owed == (credit{}) {
		return
	}
	st := s.stream
	st.cn.sendControl(wire.TypeCredit, st.id, &quirev1.Credit{
		Records: uint64(s.owed.records), Bytes: uint64(s.owed.bytes),
	})
	s.owed = credit{}
}
