//go:build ci

package node_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

func TestAbortFailsAppendThatLacksQuorum(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		b := c.nodes[0].Broker
		create(t, b, "t", map[string]string{"replicas": "3"})
		produceAll(t, b, "t", []string{"a"})
		c.partition(c.nodes[0])
		appended := make(chan error, 1)
		go func() { appended <- produce(b, "t", "b") }()
		synctest.Wait()
		b.Abort()
		if synctest.Wait(); len(appended) == 0 {
			t.Fatal("the append still waits, so its caller would keep the broker from closing")
		}
		if err := <-appended; status.Lookup(status.CodeOf(err)).Outcome != status.MaybeApplied {
			t.Errorf("got %v, want an error with an unknown outcome", err)
		}
	})
}

func TestAbortReleasesRequestThatWritesQueueState(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		b := c.nodes[0].Broker
		create(t, b, "t", map[string]string{"replicas": "3"})
		produceAll(t, b, "t", []string{"a"})
		claimed, err := b.Coordinator.Handle(t.Context(), wire.TypeClaimRequest, &quirev1.ClaimRequest{Topic: "t", Queue: "q", Max: 1})
		if err != nil {
			t.Fatal(err)
		}
		ack := &quirev1.SettleRequest{
			Topic: "t", Queue: "q", Verdict: quirev1.SettleRequest_VERDICT_ACK, Receipts: []string{claimed.(*quirev1.ClaimResponse).Records[0].Receipt},
		}
		c.partition(c.nodes[0])
		acked := make(chan error, 1)
		go func() {
			_, err := b.Coordinator.Handle(t.Context(), wire.TypeSettleRequest, ack)
			acked <- err
		}()
		synctest.Wait()
		b.Abort()
		if virtual.Sleep(time.Second); len(acked) == 0 {
			t.Fatal("the request still waits for its write, so it would keep the broker from closing")
		}
		if err := <-acked; err == nil {
			t.Error("the acknowledgement succeeded without a quorum")
		}
	})
}
