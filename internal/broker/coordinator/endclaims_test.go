package coordinator_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

// startClaim starts a long poll of a worker, and returns the channel that receives its response, or nil if it fails.
func (c *cluster) startClaim(worker string) <-chan *quirev1.ClaimResponse {
	done := make(chan *quirev1.ClaimResponse, 1)
	c.background.Go(func() {
		res, _ := c.Handle(c.t.Context(), wire.TypeClaimRequest, &quirev1.ClaimRequest{Topic: "t", Queue: "q", WaitMs: 60_000, Worker: worker})
		claimed, _ := res.(*quirev1.ClaimResponse)
		done <- claimed
	})
	return done
}

func endRequest(worker string) *quirev1.EndClaimsRequest {
	return &quirev1.EndClaimsRequest{Topic: "t", Queue: "q", Worker: worker}
}

func TestEndClaimsEndsOnlyTheWaitsOfItsWorker(t *testing.T) {
	for _, situation := range []string{"waiting", "paused", "sharded", "handover"} {
		t.Run(situation, func(t *testing.T) {
			withCluster(t, func(t *testing.T, c *cluster) {
				c.claim(1, 0)
				handedOver := make(chan struct{})
				switch situation {
				case "paused":
					ask[*quirev1.PauseResponse](c.session, wire.TypePauseRequest, &quirev1.PauseRequest{Topic: "t", Queue: "q"})
				case "sharded":
					newWorker(c).shardQueue()
				}
				first, second, other := c.startClaim("w"), c.startClaim("w"), c.startClaim("other")
				virtual.Sleep(1500 * time.Millisecond)
				if situation == "handover" {
					c.background.Go(func() { c.nodes[0].Load().coordinator.HandOver(t.Context(), func(context.Context) { <-handedOver }) })
					virtual.Sleep(time.Second)
				}
				// This node neither has the client nor, unless the queue is sharded, coordinates it.
				_, err := c.nodes[2].Load().coordinator.Handle(t.Context(), wire.TypeEndClaimsRequest, endRequest("w"))
				virtual.Sleep(100 * time.Millisecond)
				close(handedOver)
				if err != nil || len(first) == 0 || len(second) == 0 || !(<-first).GetEnded() || !(<-second).GetEnded() || len(other) > 0 {
					t.Fatalf("the request did not end exactly the two claims of its worker: %v", err)
				}
				ask[*quirev1.EndClaimsResponse](c.session, wire.TypeEndClaimsRequest, endRequest("other"))
				ask[*quirev1.PauseResponse](c.session, wire.TypePauseRequest, &quirev1.PauseRequest{Topic: "t", Queue: "q", Resume: true})
				<-other
				later := c.startClaim("w")
				virtual.Sleep(time.Second)
				c.produce("t", "job")
				c.want((<-later).GetRecords(), "job/1")
			})
		})
	}
}

func TestEndClaimsRejectsBadRequests(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		for _, worker := range []string{"\x1b[2J", "é", strings.Repeat("w", 65)} {
			c.wantError(wire.TypeEndClaimsRequest, endRequest(worker), status.InvalidArgument)
			c.wantError(wire.TypeClaimRequest, &quirev1.ClaimRequest{Topic: "t", Queue: "q", Worker: worker}, status.InvalidArgument)
		}
		c.wantError(wire.TypeEndClaimsRequest, endRequest(""), status.InvalidArgument)
		ask[*quirev1.EndClaimsResponse](c.session, wire.TypeEndClaimsRequest, endRequest("w"))
		c.wantError(wire.TypeDescribeQueueRequest, &quirev1.DescribeQueueRequest{Topic: "t", Queue: "q"}, status.ReaderNotFound)
		c.level.Store(9)
		c.wantError(wire.TypeEndClaimsRequest, endRequest("w"), status.NotSupported)
	})
}

// The claim leases its job, and is still reading the payload when the handover stops waiting for it.
func TestHandoverDoesNotChargeUndeliveredClaim(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.produce("t", "job")
		c.settle(quirev1.SettleRequest_VERDICT_RELEASE, c.await(1)...) // the next delivery has to read the log
		c.intercept(func(op operation) error {
			if op.topic == "t" {
				<-time.After(700 * time.Millisecond)
			}
			op.apply()
			return nil
		})
		claimed := c.startClaim("w")
		virtual.Sleep(50 * time.Millisecond)
		c.nodes[0].Load().coordinator.HandOver(t.Context(), func(context.Context) { c.elect(1) })
		c.heal()
		if got := (<-claimed).GetRecords(); len(got) != 1 || got[0].Attempt != 1 {
			t.Errorf("claimed %v, want the first attempt", got)
		}
	})
}
