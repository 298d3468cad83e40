package coordinator_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/testing/virtual"
)

func (d *session) claimWithin(n, maxBytes uint32, wait time.Duration) *quirev1.ClaimResponse {
	d.t.Helper()
	m := &quirev1.ClaimRequest{Topic: "t", Queue: "q", Max: n, MaxBytes: maxBytes, WaitMs: uint32(wait.Milliseconds())}
	return ask[*quirev1.ClaimResponse](d, wire.TypeClaimRequest, m)
}

// claimTwice checks that a claim for n records first leases nothing, and gets them all when repeated with NeededBytes.
func (d *session) claimTwice(n, wantAttempt uint32) []*quirev1.QueueRecord {
	d.t.Helper()
	first := d.claimWithin(n, 1000, 0)
	if leased := d.describe().InFlight; len(first.Records) > 0 || first.NeededBytes == 0 || leased > 0 {
		d.t.Fatalf("got %d records, %d needed bytes and %d leases, want only needed bytes", len(first.Records), first.NeededBytes, leased)
	}
	second := d.claimWithin(n, first.NeededBytes, 0)
	if len(second.Records) != int(n) || second.SizeVT() > int(first.NeededBytes) {
		d.t.Fatalf("got %d records of %d bytes, want %d within %d", len(second.Records), second.SizeVT(), n, first.NeededBytes)
	}
	if got := second.Records[0].Attempt; got != wantAttempt {
		d.t.Errorf("got attempt %d, want %d", got, wantAttempt)
	}
	return second.Records
}

func TestOversizedClaimLeasesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := open(t, vfs.NewMem())
		d.create("t")
		d.produce("t", large(5, 10_000)...)
		d.settle(nack, d.claimTwice(5, 1)...)
		// A small record makes the queue underestimate the redeliveries, which are not prefetched.
		d.produce("t", "small")
		eventually(t, "the small record is prefetched", func() bool {
			d.claimWithin(6, 1, 0)
			return d.gauge("quire_queue_read_ahead_bytes") > 0
		})
		d.claimTwice(5, 2)
	})
}

func TestLargeRecordIsOfferedToOneWaitingClaimAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := open(t, vfs.NewMem())
		d.create("t")
		answers := make(chan *quirev1.ClaimResponse, 3)
		for range cap(answers) {
			go func() { answers <- d.claimWithin(1, 1000, time.Minute) }()
		}
		virtual.Sleep(time.Second)
		d.produce("t", large(1, 10_000)...)
		// No claim is repeated, so each of the others gets its turn.
		for range cap(answers) {
			answer := <-answers
			if synctest.Wait(); answer.NeededBytes == 0 || len(answers) > 0 {
				t.Fatalf("got %d needed bytes and %d more responses, want one offer", answer.NeededBytes, len(answers))
			}
		}
	})
}

func TestPrefetchForClaimsHasHardLimit(t *testing.T) {
	const size, hardLimit = 200_000, 9 << 20
	d := openWith(t, vfs.NewMem(), 0, coordinator.Config{ReadAheadBytes: 1 << 20, MaintenanceEvery: time.Hour})
	d.create("t")
	for _, v := range large(10, size) {
		d.produce("t", v)
	}
	for i := range 60 { // these queues prefetch for claims that are never repeated
		ask[*quirev1.ClaimResponse](d, wire.TypeClaimRequest, &quirev1.ClaimRequest{Topic: "t", Queue: fmt.Sprint("q", i), Max: 100, MaxBytes: 1})
	}
	if got := d.gauge("quire_queue_read_ahead_bytes"); got > hardLimit {
		t.Errorf("prefetched %v bytes, want at most %d", got, hardLimit)
	}
	if got := d.claim(1, 0); len(got) != 1 || !strings.HasPrefix(string(got[0].Value), "000") {
		t.Errorf("got %d records, want the first one although it cannot be prefetched", len(got))
	}
}

func TestRepeatedClaimGoesToSameShard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := openCut(t)
		values := oneEach('a', "")
		values[1] += strings.Repeat("x", 10_000)
		for range 6 {
			d.produce("t", values...)
		}
		eventually(t, "a claim that needs more memory", func() bool { return d.claimWithin(1, 1000, 0).NeededBytes > 0 })
		if got := d.claimWithin(1, 20_000, 0).Records; len(got) != 1 || string(got[0].Value) != values[1] {
			t.Errorf("the repeated claim got %d records, want the large one", len(got))
		}
	})
}

func TestRepeatedClaimTakesRecordsThatFit(t *testing.T) {
	d := open(t, vfs.NewMem())
	d.create("t")
	d.produce("t", large(5, 10_000)...)
	claim := func(maxBytes uint32) *quirev1.ClaimResponse {
		m := &quirev1.ClaimRequest{Topic: "t", Queue: "q", Max: 5, MaxBytes: maxBytes, AcceptFewer: true}
		return ask[*quirev1.ClaimResponse](d, wire.TypeClaimRequest, m)
	}
	if got := claim(1000); len(got.Records) > 0 || got.NeededBytes < 10_000 {
		t.Errorf("got %d records and %d needed bytes when no record fits", len(got.Records), got.NeededBytes)
	}
	if got, leased := claim(25_000).Records, d.describe().InFlight; len(got) != 2 || leased != 2 {
		t.Errorf("got %d records and %d leases, want 2", len(got), leased)
	}
}
