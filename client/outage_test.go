package client

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// outageBroker is a fake broker with one topic that can be taken offline. Each record's value is its offset.
type outageBroker struct {
	n   *network
	end atomic.Int64
	// committed is the group's committed offset.
	committed atomic.Int64
	written   atomic.Int64 // batches
	away      atomic.Bool
}

func newStation(t *testing.T) *outageBroker {
	s := &outageBroker{n: newNetwork(t)}
	s.n.refuse = func(string) error {
		if s.away.Load() {
			return errors.New("connection refused")
		}
		return nil
	}
	return s
}

// serve serves one connection until it ends.
func (s *outageBroker) serve() *peer {
	p := s.n.accept()
	p.lenient = true
	go func() {
		for f, err := p.r.Next(); err == nil; f, err = p.r.Next() {
			s.answer(p, f)
		}
	}()
	return p
}

func (s *outageBroker) answer(p *peer, f wire.Frame) {
	switch f.Type {
	case wire.TypeProduceRequest:
		s.written.Add(1)
		p.ack(f.ID)
	case wire.TypeSyncGroupRequest:
		var m quirev1.SyncGroupRequest
		if err := f.Unmarshal(&m); err != nil {
			p.t.Error(err)
		}
		if m.Cursor != "" {
			s.committed.Store(int64(offset(p.t, m.Cursor)))
		}
		res := &quirev1.SyncGroupResponse{Turn: 1}
		if m.HeardTurn != 1 {
			res.Cursor = tokenAt(int(s.committed.Load()))
		} else if m.WaitMs > 0 {
			return // the assignment never changes
		}
		p.send(wire.TypeSyncGroupResponse, f.ID, res)
	case wire.TypeFetchRequest:
		var m quirev1.FetchRequest
		if err := f.Unmarshal(&m); err != nil {
			p.t.Error(err)
		}
		s.deliver(p, f.ID, m.Start.GetCursor(), time.Duration(m.WaitMs)*time.Millisecond)
	case wire.TypeSubscribeRequest:
		var m quirev1.SubscribeRequest
		if err := f.Unmarshal(&m); err != nil {
			p.t.Error(err)
		}
		s.deliver(p, f.ID, m.Start.GetCursor(), time.Hour)
	}
}

// deliver sends the records after cursor, or an empty delivery after a wait.
func (s *outageBroker) deliver(p *peer, id uint64, cursor string, wait time.Duration) {
	at, end := 0, int(s.end.Load())
	if cursor != "" {
		at = offset(p.t, cursor)
	}
	if at < end {
		p.deliver(id, at, numbered(at, end-at)...)
		return
	}
	time.AfterFunc(wait, func() { p.send(wire.TypeDelivery, id, &quirev1.Delivery{Cursor: tokenAt(end), AtEnd: true}) })
}

// Long-running operations survive an outage of any length.
func TestLongRunningOperationsSurviveOutage(t *testing.T) {
	for name, begin := range map[string]func(t *testing.T, c *Client, got func(string)) error{
		"a member": func(t *testing.T, c *Client, got func(string)) error {
			m, err := c.Group("orders", "g").Join(t.Context())
			for err == nil {
				var recs []record.Record
				recs, err = m.Poll(t.Context())
				for _, r := range recs {
					got(string(r.Value))
				}
			}
			return err
		},
		"a subscription": func(t *testing.T, c *Client, got func(string)) error {
			sub, err := c.Subscribe(t.Context(), "orders", FromStart())
			if err != nil {
				return err
			}
			for rec, err := range sub.All() {
				if err != nil {
					return err
				}
				got(string(rec.Value))
			}
			return nil
		},
		"a producer": func(t *testing.T, c *Client, got func(string)) error {
			p := c.NewProducer("orders")
			for _, v := range []string{"0", "1"} {
				if err := p.Send(t.Context(), rec(v), nil); err != nil {
					return err
				}
				if err := p.Flush(t.Context()); err != nil {
					return err
				}
				got(v)
			}
			<-t.Context().Done()
			return t.Context().Err()
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newStation(t)
				c := s.n.client()
				s.end.Store(1)
				values := make(chan string)
				ended := background(func() error { return begin(t, c, func(v string) { values <- v }) })
				p := s.serve()
				synctest.Wait() // the watch is yielding the first value and has no request in flight
				s.away.Store(true)
				p.hangUp()
				want(t, <-values, "0")
				select {
				case err := <-ended:
					t.Fatalf("operation stopped during the outage: %v", err)
				case v := <-values:
					t.Fatalf("received unexpected record %s", v)
				case <-time.After(3 * time.Hour):
				}
				s.end.Store(2)
				s.away.Store(false)
				s.serve()
				want(t, <-values, "1")
			})
		})
	}
}

// A single call fails soon without a broker. With WithReconnectTimeout, long-running operations do too.
func TestOutageFailsOperationsWithTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStation(t)
		s.away.Store(true)
		begin := time.Now()
		_, err := s.n.client().Fetch(t.Context(), "orders", FromStart())
		wantCode(t, err, status.Unavailable)
		want(t, time.Since(begin), DefaultReconnectTimeout)

		s.away.Store(false)
		c := s.n.client(WithReconnectTimeout(3 * time.Second))
		polled := background(func() error {
			m, err := c.Group("orders", "g").Join(t.Context())
			if err == nil {
				_, err = m.Poll(t.Context())
			}
			return err
		})
		p := s.serve()
		synctest.Wait()
		begin = time.Now()
		s.away.Store(true)
		p.hangUp()
		wantCode(t, <-polled, status.Unavailable)
		want(t, time.Since(begin), 3*time.Second)
	})
}

// A poll with PollWait returns on time without a broker, even if the wait exceeds the timeout of a single call.
// Only a pending commit can delay it.
func TestPollWaitExpiresWithoutBroker(t *testing.T) {
	for _, wait := range []time.Duration{2 * time.Second, 3 * pollWait} {
		t.Run(wait.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { pollsWithoutABroker(t, wait) })
		})
	}
}

func pollsWithoutABroker(t *testing.T, wait time.Duration) {
	s := newStation(t)
	s.end.Store(1)
	joined := make(chan *Member)
	go func() {
		m, err := s.n.client().Group("orders", "g").Join(t.Context(), PollMaxWait(wait))
		if err != nil {
			t.Error(err)
		}
		joined <- m
	}()
	p := s.serve()
	m := <-joined
	if recs, err := m.Poll(t.Context()); err != nil || len(recs) != 1 {
		t.Fatalf("%v, %v", recs, err)
	}
	s.away.Store(true)
	p.hangUp()
	polled := background(func() error {
		_, err := m.Poll(t.Context())
		if s.committed.Load() != 1 {
			t.Error("Poll returned without committing the previous poll's record")
		}
		return err
	})
	time.Sleep(2 * wait)
	s.away.Store(false)
	p = s.serve()
	if err := <-polled; err != nil {
		t.Fatal(err)
	}
	s.away.Store(true)
	p.hangUp()
	for range 3 {
		begin := time.Now()
		if recs, err := m.Poll(t.Context()); err != nil || len(recs) > 0 {
			t.Errorf("without a broker: %v, %v", recs, err)
		}
		if took := time.Since(begin); took < wait || took > wait+time.Second {
			t.Errorf("Poll took %v, want about the maximum wait", took)
		}
	}
	s.away.Store(false)
	s.serve()
	if _, err := m.Poll(t.Context()); err != nil {
		t.Error(err)
	}
	want(t, s.committed.Load(), 1)
}

// After Ctrl-C, the last Poll still commits the previous records, even if the program exits without closing the
// member.
func TestPollCommitsAfterContextIsCanceled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStation(t)
		s.end.Store(3)
		c := s.n.client()
		ctx, interrupt := context.WithCancel(t.Context())
		polled := background(func() error {
			m, err := c.Group("orders", "g").Join(ctx)
			if err == nil {
				_, err = m.Poll(ctx)
			}
			if err == nil {
				interrupt()
				_, err = m.Poll(ctx)
			}
			return err
		})
		s.serve()
		if err := <-polled; !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
		want(t, s.committed.Load(), 3)
	})
}

// Ambiguous batches are reported without waiting for the outage to end. Unsent records are kept.
func TestUnsentRecordsSurviveOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStation(t)
		p := s.n.client().NewProducer("orders")
		defer closeNow(t, p)
		var o outcomes
		o.send(t, p, "1")
		b := s.n.accept()
		b.produce()
		s.away.Store(true)
		b.hangUp()
		o.send(t, p, "2")
		virtual.Sleep(retryTime - time.Second)
		want(t, o.String(), "")
		virtual.Sleep(time.Second)
		want(t, o.String(), "1:unknown_outcome")
		virtual.Sleep(3 * retryTime)
		s.away.Store(false)
		b = s.n.accept()
		want(t, b.place(), "2 after 1, settled 1")
		b.ack(b.last)
		wantCode(t, p.Flush(t.Context()), status.Unknown)
		want(t, o.String(), "1:unknown_outcome 2:ok")
	})
}

// A broker may stay alive but never respond to a batch.
func TestUnacknowledgedBatchFailsAfterOneHour(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		n.hello.Pings = true
		p := n.client().NewProducer("orders", ProducerMaxInFlight(1), ProducerBatchRecords(1))
		defer closeNow(t, p)
		var o outcomes
		begin := time.Now()
		o.send(t, p, "1", "2")
		b := n.accept()
		b.produce()
		<-b.pongs()
		want(t, time.Since(begin).Round(time.Minute), retryTime)
		b = n.accept()
		id, vals := b.produce()
		want(t, vals, []string{"2"})
		want(t, o.String(), "1:unknown_outcome")
		b.ack(id)
		wantCode(t, p.Flush(t.Context()), status.Unknown)
	})
}

// After Ctrl-C, a program closes its producers with a canceled context.
func TestProducerCloseFlushesAfterInterrupt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		p := n.client().NewProducer("orders", ProducerLinger(time.Minute))
		var o outcomes
		o.send(t, p, "1", "2")
		ctx, interrupt := context.WithCancel(t.Context())
		interrupt()
		closed := background(func() error { return p.Close(ctx) })
		b := n.accept()
		id, _ := b.produce()
		b.ack(id)
		if err := <-closed; err != nil {
			t.Fatal(err)
		}
		want(t, o.String(), "1:ok 2:ok")
	})
}

// Close, from any goroutine, ends a subscription that is waiting for a broker.
func TestSubscriptionClosesDuringOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStation(t)
		c := s.n.client()
		opened := make(chan *Subscription, 1)
		ended := background(func() error {
			sub, err := c.Subscribe(context.Background(), "orders", FromStart())
			if err != nil {
				return err
			}
			opened <- sub
			for _, err := range sub.All() {
				return errors.Join(err, errors.New("it yielded something"))
			}
			return nil
		})
		p := s.serve()
		sub := <-opened
		s.away.Store(true)
		p.hangUp()
		virtual.Sleep(time.Minute)
		begin := time.Now()
		if err := sub.Close(); err != nil {
			t.Error(err)
		}
		if err := <-ended; err != nil {
			t.Error(err)
		}
		want(t, time.Since(begin), 0)
	})
}
