package coordinator_test

import (
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/testing/virtual"
)

// Consumers keep their leases across a planned restart, and can settle them with their old receipts.
func TestLeasesSurvivePlannedRestart(t *testing.T) {
	fs := vfs.NewMem()
	d := open(t, fs)
	d.create("t")
	d.produce("t", "a1", "b1", "c1", "d1")
	held := d.claim(3, time.Minute)
	for range 2 {
		moved := false
		d.Coordinator.HandOver(t.Context(), func(context.Context) { moved = true })
		if !moved {
			t.Error("leadership of the state store did not move")
		}
		d.close()
		d = open(t, fs)
		if n := d.settle(ack, held[0]); n != 0 {
			t.Fatal("receipt was rejected after a planned restart")
		}
		held = held[1:]
	}
	if got := d.await(10); len(got) != 1 || string(got[0].Value) != "d1" {
		t.Errorf("claimed %d records, want only the unleased one", len(got))
	}
	d.close()
	d = open(t, fs)
	if got := d.await(10); len(got) != 2 {
		t.Errorf("claimed %d records after a broker crash, want 2", len(got))
	}
}

// loggingBroker gives the coordinator its own logger and registry.
type loggingBroker struct {
	*host
	log *slog.Logger
}

func (b loggingBroker) Log() *slog.Logger { return b.log }

func (loggingBroker) Registry() prometheus.Registerer { return prometheus.NewRegistry() }

func TestLosingQueueWithLeasesIsLogged(t *testing.T) {
	var out strings.Builder
	log := slog.New(slog.NewTextHandler(&out, nil))
	d := openAs(t, vfs.NewMem(), 0, coordinator.Config{}, func(b *host) coordinator.Broker { return loggingBroker{b, log} })
	d.create("t")
	d.produce("t", "a1", "b1")
	held := d.claim(2, time.Minute)

	// A second coordinator takes the queue over, which the first one learns from its next write.
	other := &session{t: t, host: d.host, Coordinator: startCoordinator(d.host, coordinator.Config{})}
	defer other.Coordinator.Close()
	other.claim(1, time.Minute)
	d.Coordinator.HandOver(t.Context(), func(context.Context) {})
	d.Coordinator.Close()
	if got := out.String(); len(held) != 2 || strings.Count(got, "stopped coordinating a queue") != 1 || !strings.Contains(got, "leases=2") {
		t.Errorf("log after losing a queue with %d leases:\n%s", len(held), got)
	}
}

func TestLeasesSurviveTransferOfStateStore(t *testing.T) {
	withMovingQueue(t, func(t *testing.T, c *cluster, leased *quirev1.QueueRecord) {
		c.mustMove(1)
		var handedOver atomic.Bool
		c.plannedMove.Store(new(func(context.Context) {
			c.plannedMove.Store(nil)
			handedOver.Store(true)
			<-time.After(time.Second) // the ack arrives now, and must not make the old leader load the queue again
			c.elect(1)
		}))
		eventually(t, "the handover", handedOver.Load)
		if !c.confirms(ack, leased) || c.leader.Load() != 1 {
			t.Error("the new leader did not confirm the ack")
		}
	})
}

// The extension waits for a slow write to confirm the ownership, so the handover stops waiting for it and saves the old deadline.
func TestExtensionDuringSlowHandoverIsKept(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.produce("t", "a")
		leased := c.claim(1, 10*time.Second)[0]
		virtual.Sleep(2 * time.Second) // the claim's attempt count is saved
		c.elect(0)
		c.intercept(func(op operation) error {
			if op.writesQueueState() {
				<-time.After(time.Second)
			}
			op.apply()
			return nil
		})
		c.background.Go(func() {
			<-time.After(100 * time.Millisecond)
			c.nodes[0].Load().coordinator.HandOver(t.Context(), func(context.Context) { c.heal() })
		})
		if !c.confirms(quirev1.SettleRequest_VERDICT_EXTEND, leased) {
			t.Fatal("the extension failed")
		}
		if virtual.Sleep(15 * time.Second); !c.confirms(ack, leased) {
			t.Error("the lease has ended at its old deadline")
		}
	})
}
