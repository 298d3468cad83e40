package client

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

// queueBroker is a fake broker for a queue. It records the acks, nacks and rejects that it receives.
type queueBroker struct {
	*outageBroker
	jobs []*quirev1.QueueRecord
	said []string
}

func newCounter(t *testing.T, receipts ...string) *queueBroker {
	c := &queueBroker{outageBroker: newStation(t)}
	for _, r := range receipts {
		c.jobs = append(c.jobs, &quirev1.QueueRecord{Receipt: r, Id: "i" + r, Attempt: 2, Value: []byte(r)})
	}
	return c
}

// serve serves one connection until it ends, one request at a time.
func (c *queueBroker) serve() *peer {
	p := c.n.accept()
	go func() {
		for f, err := p.r.Next(); err == nil; f, err = p.r.Next() {
			c.answer(p, f)
		}
	}()
	return p
}

func (c *queueBroker) answer(p *peer, f wire.Frame) {
	switch f.Type {
	case wire.TypeClaimRequest:
		var m quirev1.ClaimRequest
		if err := f.Unmarshal(&m); err != nil {
			p.t.Error(err)
		}
		n := min(int(m.Max), len(c.jobs))
		if n == 0 {
			return // leave the long poll pending
		}
		out := c.jobs[:n]
		c.jobs = c.jobs[n:]
		p.send(wire.TypeClaimResponse, f.ID, &quirev1.ClaimResponse{Records: out})
	case wire.TypeSettleRequest:
		var m quirev1.SettleRequest
		if err := f.Unmarshal(&m); err != nil {
			p.t.Error(err)
		}
		if m.Verdict != quirev1.SettleRequest_VERDICT_EXTEND {
			c.said = append(c.said, m.Verdict.String()+" "+m.Receipts[0]+" "+m.Reason)
		}
		p.send(wire.TypeSettleResponse, f.ID, &quirev1.SettleResponse{})
	}
}

// Process survives an outage of any length, and afterwards acknowledges the records handled during it.
func TestProcessSurvivesOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newCounter(t, "a", "b")
		ctx, stop := context.WithCancel(t.Context())
		began, finish := make(chan string), make(chan error)
		ended := background(func() error {
			return s.n.client().Queue("orders", "q").Process(ctx, func(_ context.Context, job Job) error {
				began <- job.Receipt + " " + job.ID
				return <-finish
			})
		})
		p := s.serve()
		want(t, <-began, "a ia")
		s.away.Store(true)
		p.hangUp()
		finish <- nil
		virtual.Sleep(3 * time.Hour)
		s.away.Store(false)
		s.serve()
		want(t, <-began, "b ib")
		synctest.Wait() // the next job does not wait for the acknowledgement
		want(t, len(s.said), 1)
		stop()
		finish <- errors.New("no such address")
		if err := <-ended; err != nil {
			t.Error(err)
		}
		if want := []string{"VERDICT_ACK a ", "VERDICT_NACK b no such address"}; !slices.Equal(s.said, want) {
			t.Errorf("client sent %q, want %q", s.said, want)
		}
	})
}

// A request without a response may have taken effect, regardless of the result of the retry.
func TestLostQueueResponseIsUnknown(t *testing.T) {
	for name, c := range map[string]struct {
		settle func(context.Context, *Queue) error
		asks   wire.Type
		again  func(*peer, wire.Frame)
	}{
		"an ack": {
			func(ctx context.Context, q *Queue) error { return q.Ack(ctx, "r") }, wire.TypeSettleRequest, nil,
		},
		"a redrive": {
			func(ctx context.Context, q *Queue) error { return q.Redrive(ctx, "d") }, wire.TypeSettleDeadLettersRequest,
			func(p *peer, f wire.Frame) {
				p.send(wire.TypeSettleDeadLettersResponse, f.ID, &quirev1.SettleDeadLettersResponse{Unknown: []uint32{0}})
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newStation(t)
				settled := background(func() error { return c.settle(t.Context(), s.n.client().Queue("orders", "q")) })
				p := s.n.accept()
				p.next(c.asks)
				s.away.Store(c.again == nil)
				p.hangUp()
				if c.again != nil {
					p = s.n.accept()
					c.again(p, p.next(c.asks))
				}
				wantCode(t, <-settled, status.Unknown)
			})
		})
	}
}

// Error text of any length and content can be used as a reason.
func TestReasonIsTruncated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newCounter(t)
		text := string(slices.Repeat([]byte{'a', 0xff}, 1<<20))
		settled := background(func() error {
			return s.n.client().Queue("orders", "q").RejectWithReason(t.Context(), text, "r")
		})
		s.serve()
		if err := <-settled; err != nil {
			t.Fatal(err)
		}
		want(t, s.said[0], "VERDICT_REJECT r "+queue.SanitizeReason(text))
	})
}

// An outage can outlast a session between the join and its response.
func TestGroupProcessRetriesFencedJoin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStation(t)
		ended := background(func() error { return s.n.client().Group("orders", "g").Process(t.Context(), nil) })
		p := s.n.accept()
		p.refuse(p.next(wire.TypeSyncGroupRequest).ID, status.MemberFenced, "the session expired")
		p.refuse(p.next(wire.TypeSyncGroupRequest).ID, status.TopicNotFound, "the topic was deleted")
		want(t, status.CodeOf(<-ended), status.TopicNotFound)
	})
}
