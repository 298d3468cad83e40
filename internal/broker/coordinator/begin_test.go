package coordinator_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/testing/testscale"
)

func TestFastPathAcksCompleteAfterSharedWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewCrashableMem()
		d := openWith(t, fs, 0, coordinator.Config{MaintenanceEvery: time.Hour})
		d.create("t")
		d.produce("t", "a1", "b1", "c1", "d1")
		claim := &quirev1.ClaimRequest{Topic: "t", Queue: "q"}
		if d.Begin(claim) != nil {
			t.Fatal("Begin accepted a claim before the queue was loaded")
		}
		d.settle(ack, d.claim(1, 0)...)
		var acks []*wire.PendingResponse
		for _, want := range []string{"b1/1", "c1/1"} {
			var b *wire.PendingResponse
			eventually(t, "a record in memory", func() bool { b = d.Begin(claim); return b != nil })
			answer, _ := b.Answer(t.Context())
			records := answer.(*quirev1.ClaimResponse).Records
			d.want(records, want)
			acks = append(acks, d.Begin(&quirev1.SettleRequest{Topic: "t", Queue: "q", Verdict: ack, Receipts: []string{records[0].Receipt}}))
		}
		if acks[0].Ready() || acks[1].Ready() || acks[1].Save != nil {
			t.Fatal("ack is ready before its write, or the second ack has a separate write")
		}
		acks[0].Save()
		for _, b := range acks {
			ready := b.Ready()
			if answer, err := b.Answer(t.Context()); !ready || err != nil || len(answer.(*quirev1.SettleResponse).Refused) > 0 {
				t.Fatalf("ready %v: %v, %v", ready, answer, err)
			}
		}
		d = d.after(fs)
		d.want(d.await(10), "d1/1")
		if d.Begin(claim) != nil {
			t.Error("Begin accepted a claim that may block")
		}
	})
}

// BenchmarkFastPathClaimAndAck has one worker that claims and acks a backlog through Begin, without disk or network I/O.
func BenchmarkFastPathClaimAndAck(b *testing.B) {
	d := openWith(b, vfs.NewMem(), 0, coordinator.Config{})
	d.create("t")
	d.backlog(b.N+20_000, 10_000)
	d.settle(ack, d.await(1000)...)
	claim := &quirev1.ClaimRequest{Topic: "t", Queue: "q"}
	b.ReportAllocs()
	b.ResetTimer()
	for range b.N {
		var records []*quirev1.QueueRecord
		if claimed := d.Begin(claim); claimed != nil {
			answer, _ := claimed.Answer(b.Context())
			records = answer.(*quirev1.ClaimResponse).Records
		} else {
			records = d.await(1)
		}
		acked := d.Begin(&quirev1.SettleRequest{Topic: "t", Queue: "q", Verdict: ack, Receipts: []string{records[0].Receipt}})
		if acked.Save != nil {
			acked.Save()
		}
		if _, err := acked.Answer(b.Context()); err != nil {
			b.Fatal(err)
		}
	}
}

func TestFastPathAllocationsPerJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const workers, rounds, budget = 8, 50, 25
		d := openWith(t, vfs.NewMem(), 0, coordinator.Config{MaintenanceEvery: time.Hour})
		d.create("t")
		d.backlog(5000, 100)
		d.settle(ack, d.await(1000)...)
		synctest.Wait()
		claim, settle := &quirev1.ClaimRequest{Topic: "t", Queue: "q"}, &quirev1.SettleRequest{Topic: "t", Queue: "q", Verdict: ack}
		perRound := testing.AllocsPerRun(rounds, func() {
			var acks [workers]*wire.PendingResponse
			for i := range acks {
				answer, _ := d.Begin(claim).Answer(t.Context())
				settle.Receipts = append(settle.Receipts[:0], answer.(*quirev1.ClaimResponse).Records[0].Receipt)
				acks[i] = d.Begin(settle)
			}
			acks[0].Save()
			synctest.Wait()
			for _, b := range acks {
				if _, err := b.Answer(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
		})
		if got := perRound / workers; got > budget && !testscale.Race() {
			t.Errorf("a claim and its ack make %.1f allocations, want at most %d", got, budget)
		}
	})
}
