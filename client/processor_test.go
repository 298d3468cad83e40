package client

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/testing/virtual"
)

// A claim's response can be in flight when the worker stops, and a request to end the claim can overtake it.
func TestStopReleasesJobsOfClaimInFlight(t *testing.T) {
	for _, level := range []feature.Level{feature.Latest, 9} {
		synctest.Test(t, func(t *testing.T) {
			n := newNetwork(t)
			n.hello.Level = uint32(level)
			ctx, stop := context.WithCancel(t.Context())
			ended := background(func() error {
				return n.client().Queue("orders", "q").Process(ctx, func(context.Context, Job) error {
					t.Error("a handler started after the stop")
					return nil
				})
			})
			p := n.accept()
			claim := p.next(wire.TypeClaimRequest)
			stop()
			if level == feature.Latest {
				var claimed quirev1.ClaimRequest
				var end quirev1.EndClaimsRequest
				p.send(wire.TypeEndClaimsResponse, p.next(wire.TypeEndClaimsRequest).ID, &quirev1.EndClaimsResponse{})
				again := p.next(wire.TypeEndClaimsRequest)
				if claim.Unmarshal(&claimed) != nil || again.Unmarshal(&end) != nil || end.Worker == "" || end.Worker != claimed.Worker {
					t.Errorf("the claim has the worker %q, and its end %q", claimed.Worker, end.Worker)
				}
				p.send(wire.TypeEndClaimsResponse, again.ID, &quirev1.EndClaimsResponse{})
			}
			synctest.Wait()
			p.send(wire.TypeClaimResponse, claim.ID, &quirev1.ClaimResponse{Records: []*quirev1.QueueRecord{{Receipt: "a"}}})
			var settle quirev1.SettleRequest
			f := p.next(wire.TypeSettleRequest)
			if err := f.Unmarshal(&settle); err != nil {
				t.Fatal(err)
			}
			want(t, fmt.Sprint(settle.Verdict, settle.Receipts), "VERDICT_RELEASE [a]")
			p.send(wire.TypeSettleResponse, f.ID, &quirev1.SettleResponse{})
			want(t, <-ended, nil)
		})
	}
}

func TestStopCancelsClaimThatOldBrokerCannotEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newCounter(t)
		ctx, stop := context.WithCancel(t.Context())
		ended := background(func() error { return s.n.client().Queue("orders", "q").Process(ctx, nil) })
		s.serve()
		synctest.Wait()
		began := time.Now()
		stop()
		want(t, <-ended, nil)
		want(t, time.Since(began), claimGrace)
	})
}

// While the broker takes no acknowledgements, a worker runs one more round of jobs and then waits.
func TestClaimsAheadOfAcknowledgementsUpToALimit(t *testing.T) {
	const workers = 5
	synctest.Test(t, func(t *testing.T) {
		s := newCounter(t)
		for i := range 10 * workers {
			s.jobs = append(s.jobs, &quirev1.QueueRecord{Receipt: fmt.Sprint(i)})
		}
		ctx, stop := context.WithCancel(t.Context())
		var handled, acks atomic.Int32
		ended := background(func() error {
			return s.n.client().Queue("orders", "q").Process(ctx, func(context.Context, Job) error {
				handled.Add(1)
				return nil
			}, ProcessWorkers(workers), ProcessShutdownTimeout(time.Millisecond))
		})
		p := s.n.accept()
		go func() {
			for f, err := p.r.Next(); err == nil; f, err = p.r.Next() {
				if f.Type == wire.TypeSettleRequest {
					acks.Add(1)
				} else {
					s.answer(p, f)
				}
			}
		}()
		virtual.Sleep(maxExtendInterval / 2)
		want(t, handled.Load(), 2*workers)
		want(t, acks.Load(), 2)
		stop()
		want(t, <-ended, nil)
	})
}
