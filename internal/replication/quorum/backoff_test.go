package quorum

import (
	"testing"
	"time"

	"github.com/quirelog/quire/internal/metadata/catalog"
)

// The follower learns of the seal from the catalog, so no leader resends it.
func TestRejectedSealIsRetriedAfterInterval(t *testing.T) {
	tr := newTrio(t, nil)
	tr.serve()
	tr.must(tr.append(1))
	follower, end := tr.ranges[1], tr.ranges[0].Tail()
	tr.partitioned[1], tr.slow[1] = true, true
	follower.Observe(tr.now, 1, catalog.Seal{End: end.End, Digest: end.Chain, Users: end.Users, Bytes: end.Bytes})
	tr.settle()
	tr.catchUp(1, DiskFull)
	if len(tr.seals[1]) != 1 || follower.Quiescent() {
		t.Fatalf("%d attempts at once, quiescent: %v; want 1 and a timer", len(tr.seals[1]), follower.Quiescent())
	}
	tr.advance(follower.cfg.Retry)
	if len(tr.seals[1]) != 2 || !follower.Quiescent() {
		t.Errorf("%d attempts after the interval, quiescent: %v; want 2 and no timer", len(tr.seals[1]), follower.Quiescent())
	}
}

func TestFailedLoadIsRetriedAfterInterval(t *testing.T) {
	tr := newTrio(t, nil)
	tr.serve()
	tr.must(tr.append(1))
	tr.advance(time.Second)
	leader := tr.ranges[0]
	leader.active.shrink(0) // the batch is now only on disk
	// This is the state after a restarted follower has reported that it lacks the batch.
	p := &leader.active.peers[2]
	p.durable, p.sendNow = Tail{}, true
	p.rewind(0)
	for attempt := range 3 {
		leader.Tick(tr.now)
		loads := leader.Ready().Loads
		if len(loads) != 1 {
			t.Fatalf("attempt %d has %d reads, want 1", attempt, len(loads))
		}
		leader.Loaded(tr.now, loads[0].ID, nil)
		if len(leader.Ready().Loads) > 0 {
			t.Fatal("the failed read was repeated at once")
		}
		tr.now = tr.now.Add(MaxRetryInterval)
	}
}

func TestReplicaIsNotSealedAfterRejectedTruncation(t *testing.T) {
	tr := newTrio(t, nil)
	tr.serve()
	tr.must(tr.append(1))
	follower, end := tr.ranges[1], tr.ranges[0].Tail()
	tr.must(tr.append(2))
	tr.partitioned[1], tr.slow[1] = true, true
	follower.Observe(tr.now, 1, catalog.Seal{End: end.End, Digest: end.Chain, Users: end.Users, Bytes: end.Bytes})
	tr.settle()
	if tr.catchUp(1, DiskFull); len(tr.seals[1]) > 0 {
		t.Fatal("the replica was sealed with a batch past its end")
	}
	if tr.advance(follower.cfg.Retry); len(tr.seals[1]) != 1 {
		t.Errorf("%d seals after the retry, want 1", len(tr.seals[1]))
	}
}
