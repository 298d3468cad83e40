package quorum

import (
	"sync"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

func TestRestartsOfPeersDoNotExhaustLeases(t *testing.T) {
	l, err := NewLeases(0, LeaseConfig{Self: catalog.Owner{Store: ident.StoreID{1}}})
	if err != nil {
		t.Fatal(err)
	}
	paused := catalog.Owner{Store: ident.StoreID{2}, Process: ident.Incarnation{1}}
	l.Grant(0, Renewal{Holder: paused})
	for i := range maxHolders + 10 {
		restarted := catalog.Owner{Store: ident.StoreID{3}, Process: ident.Incarnation{byte(i), byte(i >> 8)}}
		if _, ok := l.Grant(Instant(0).Add(time.Duration(i)*time.Second/2), Renewal{Holder: restarted}); !ok {
			t.Fatalf("no lease was granted after %d restarts", i)
		}
	}
	if l.granted[paused] == nil {
		t.Error("the state of a process that may only be paused was dropped")
	}
}

// This test is meant for the race detector, but the runtime's check for concurrent map access usually catches a
// bug too.
func TestLeasesAreSafeForConcurrentUse(t *testing.T) {
	tr := newTrio(t, nil)
	tr.serve()
	holder, grantor := tr.ranges[0].cfg.Leases, tr.ranges[1].cfg.Leases
	seg := tr.ranges[0].active
	var all sync.WaitGroup
	for i := range 8 {
		all.Go(func() {
			rng := ident.RangeID(100 + i)
			for now := Instant(0); now < 300; now++ {
				holder.startServing(rng, 1)
				if g, ok := grantor.Grant(now, holder.Renewal(now, ident.StoreID{2})); ok {
					holder.Granted(now, g)
				}
				if now == 200 {
					grantor.fence(now, Exception{rng, 2}, tr.owner(2), tr.owner(0))
				}
				holder.holds(now, rng, 1, seg)
			}
		})
	}
	all.Wait()
	g, _ := grantor.Grant(301, holder.Renewal(301, ident.StoreID{2}))
	if holder.Granted(301, g); len(g.Except) != 8 {
		t.Errorf("exceptions = %v, want 8", g.Except)
	}
	for i := range 8 {
		if holder.holds(302, ident.RangeID(100+i), 1, seg) {
			t.Errorf("range %d is held in the epoch that was fenced", 100+i)
		}
	}
}

func TestLeaseCountsOnlyFromFollowingProcess(t *testing.T) {
	tr := newTrio(t, nil)
	tr.serve()
	tr.must(tr.append(1))
	primary := tr.ranges[0]
	renew := func(from *Range) {
		g, ok := from.cfg.Leases.Grant(tr.now, primary.cfg.Leases.Renewal(tr.now, from.cfg.Self.Store))
		if !ok {
			t.Fatal("not granted")
		}
		primary.cfg.Leases.Granted(tr.now, g)
	}
	tr.advance(time.Second)
	renew(tr.ranges[1])
	if !primary.Leased(tr.now) {
		t.Fatal("not leased by two of three")
	}
	// After a restart, the second store has no exceptions in memory, although it may have promised a higher
	// epoch earlier.
	c := tr.ranges[1].replica(1)
	for _, promise := range []ident.Epoch{2, 1} {
		self := tr.owner(1)
		self.Process[9] = byte(promise)
		l, err := NewLeases(tr.now, LeaseConfig{Self: self})
		tr.must(err)
		tr.ranges[1], err = New(tr.now, Config{Range: 7, Self: self, Leases: l}, Disk{
			Promise: promise, Replicas: []StoredReplica{{Segment: c.seg, Tail: c.durable}},
		})
		tr.must(err)
		tr.advance(time.Second)
		renew(tr.ranges[1])
		if primary.Leased(tr.now) {
			t.Errorf("promise %d: lease counts a grant from a process that is not a follower", promise)
		}
		if promise == 1 {
			primary.Connected(tr.now, self.Store)
			tr.advance(100 * time.Millisecond)
			if !primary.Leased(tr.now) {
				t.Error("lease does not count a follower's grant")
			}
		}
	}
}
