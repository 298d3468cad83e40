package quorum

import (
	"slices"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// A store that has missed the seals of many segments can still follow the range.
func TestOldestUnsealedReplicaIsEvicted(t *testing.T) {
	tr := newTrio(t, func(c *Config) { c.MaxOpenReplicas = 3 })
	tr.partitioned[2] = true
	var d Disk
	for id := range ident.SegmentID(3) {
		g := Segment{OpenSegment: catalog.OpenSegment{ID: id + 1, Epoch: 1, Replicas: tr.view.Range.Open.Replicas}}
		d.Replicas = append(d.Replicas, StoredReplica{Segment: g, Tail: Tail{End: 5, Users: 5}})
	}
	var err error
	tr.ranges[1], err = New(tr.now, tr.ranges[1].cfg, d)
	tr.must(err)
	tr.view.Range.Open.ID, tr.view.Range.Open.Epoch = 4, 2
	tr.view.Range.Epoch, tr.view.Range.Owner = 2, tr.owner(2) // the owner is down
	tr.serve()
	tr.advance(3 * time.Second) // wait out any lease of the old leader
	p := tr.ranges[0].proposal.Proposal
	tr.ranges[0].Outcome(tr.now, Outcome{p.Serial, ProposalApplied, tr.applied(p, tr.owner(0))})
	tr.settle()
	tr.must(tr.append(1))
	if got := tr.tokensWith(Committed); !slices.Equal(got, []uint64{1}) {
		t.Errorf("committed = %v, want [1]; state %v", got, tr.ranges[0].State())
	}
	// The evicted replica is neither recreated nor reported as sealed.
	late := Message{
		Kind: Seal, From: ident.StoreID{3}, To: ident.StoreID{2}, Range: 7, Epoch: 2, Owner: tr.owner(2),
		Segment: d.Replicas[0].Segment, Seal: catalog.Seal{End: 9, Users: 9},
	}
	tr.ranges[1].Step(tr.now, &late)
	if out := tr.ranges[1].Ready(); len(out.Writes) != 0 || len(out.Messages) != 1 || out.Messages[0].Rejection != Closed {
		t.Errorf("response to a late message = %+v, want Closed", out)
	}
}

func TestFollowerAcknowledgesAppendOnlyWhenDurable(t *testing.T) {
	tr := newTrio(t, nil)
	tr.serve()
	tr.must(tr.append(1))
	tr.must(tr.ranges[0].Append(tr.now, 1, 2, oneRecord(t, 100)))
	out := tr.ranges[0].Ready()
	m := out.Messages[slices.IndexFunc(out.Messages, func(m Message) bool { return m.To == tr.owner(1).Store })]
	follower := tr.ranges[1]
	follower.Step(tr.now, &m)
	if out = follower.Ready(); len(out.Writes) != 1 || len(out.Messages) != 0 {
		t.Fatalf("before the sync: %d writes and %d messages, want 1 and 0", len(out.Writes), len(out.Messages))
	}
	follower.Stored(tr.now, out.Writes[0].Serial, Durable)
	if out = follower.Ready(); len(out.Messages) != 1 || out.Messages[0].Tail != tr.ranges[0].Tail() {
		t.Errorf("after the sync: messages = %+v, want one that reports the leader's tail", out.Messages)
	}
}

func TestSlowDisksAreNotReportedAsQuorumLoss(t *testing.T) {
	tr := newTrio(t, nil)
	tr.serve()
	tr.must(tr.append(1))
	tr.slow = [3]bool{true, true, true}
	for token := range uint64(700) {
		tr.must(tr.append(2 + token))
		tr.advance(10 * time.Millisecond)
	}
	if tr.ranges[0].quorumLostAt != 0 {
		t.Error("loss of quorum was reported although both followers were reachable")
	}
}

// While the leader's disk hangs, the followers commit batches that then leave the leader's memory.
func TestLeaderCatchesUpItsOwnReplicaFromFollowers(t *testing.T) {
	tr := newTrio(t, func(cfg *Config) { cfg.MaxRetainedBytes, cfg.MaxInflightBytes = 1, 1 })
	tr.serve()
	tr.must(tr.append(1))
	tr.slow[0] = true
	for token := range uint64(20) {
		tr.must(tr.append(2 + token))
		tr.advance(100 * time.Millisecond)
	}
	tr.catchUp(0, Durable)
	tr.advance(5 * time.Second)

	tr.partitioned[2] = true
	tr.must(tr.append(22))
	if committed := tr.tokensWith(Committed); len(committed) != 22 || len(tr.disk[0]) != 22 {
		t.Errorf("%d of 22 appends are committed, and the leader's disk has %d", len(committed), len(tr.disk[0]))
	}
}
