package quorum

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

func TestDeadStoreDoesNotBlockAppends(t *testing.T) {
	tr := newTrio(t, func(c *Config) { c.MaxInflightBytes, c.MaxRetainedBytes, c.MaxMessageBytes = 1000, 500, 400 })
	tr.serve()
	tr.partitioned[2] = true
	for token := range uint64(50) {
		tr.must(tr.append(token))
	}
	if got := tr.tokensWith(Committed); len(got) != 50 || !slices.IsSorted(got) {
		t.Fatalf("committed without the third store: %v", got)
	}
	if n := tr.ranges[0].active.entries.len(); n > 10 {
		t.Errorf("%d batches are kept in memory for a store that is dead", n)
	}
	tr.advance(4 * time.Second)
	sent := tr.sent
	tr.advance(4 * time.Second)
	if n := tr.sent - sent; n > 6 {
		t.Errorf("%d messages in 4 s to a store that has long been silent", n)
	}
	tr.partitioned[2] = false
	tr.advance(8 * time.Second)
	if c := tr.ranges[2].replica(1); c == nil || c.durable.End != 50 || c.durable.Chain != tr.ranges[0].active.tail.Chain {
		t.Errorf("the third store was not brought up to 50: %+v", c)
	}
	for i, r := range tr.ranges {
		if !r.Quiescent() {
			t.Errorf("store %d is not quiescent", i)
		}
	}
}

func TestRangeBacksOffWhileOnlyDeadStoreLags(t *testing.T) {
	tr := newTrio(t, nil)
	tr.serve()
	r := tr.ranges[0]
	check := func(when string, backedOff bool) {
		t.Helper()
		if r.BackedOff() != backedOff || r.Quiescent() {
			t.Errorf("%s: BackedOff = %v, Quiescent = %v; want %v, false", when, r.BackedOff(), r.Quiescent(), backedOff)
		}
	}
	tr.partitioned[2] = true
	tr.must(tr.append(1))
	tr.advance(time.Second)
	check("shortly after the store died", false)
	tr.advance(8 * time.Second)
	check("after a long silence", true)

	tr.must(tr.append(2))
	check("before the live follower knows the commit offset", false)
	tr.advance(time.Second)
	tr.must(r.Roll(tr.now))
	tr.settle()
	p := r.proposal.Proposal
	r.Outcome(tr.now, Outcome{p.Serial, ProposalApplied, tr.applied(p, tr.owner(0))})
	tr.advance(9 * time.Second)
	check("with a sealed segment that the store lacks", true)

	tr.partitioned[1] = true
	tr.must(tr.append(3))
	tr.advance(9 * time.Second)
	check("with an uncommitted append", false)
}

func TestCommitRequiresDurableMajority(t *testing.T) {
	tr := newTrio(t, nil)
	tr.serve()
	tr.slow[0], tr.slow[1] = true, true
	tr.must(tr.append(1))
	if got := tr.tokensWith(Committed); len(got) != 0 {
		t.Fatal("committed on one disk of three")
	}
	tr.catchUp(1, Durable)
	if got := tr.tokensWith(Committed); len(got) != 1 {
		t.Fatal("not committed on two of three disks, which need not include the leader's")
	}
}

func TestBackpressureCountsBytes(t *testing.T) {
	tr := newTrio(t, func(c *Config) { c.MaxUncommittedBytes = 1000 })
	tr.serve()
	tr.partitioned[1], tr.partitioned[2] = true, true
	n := uint64(0)
	for ; n < 100; n++ {
		if err := tr.append(n); err != nil {
			if !errors.Is(err, ErrOverloaded) {
				t.Fatal(err)
			}
			break
		}
	}
	if n == 0 || n == 100 {
		t.Fatalf("%d batches were accepted without a quorum, want some but not all", n)
	}
	tr.partitioned[1] = false
	tr.advance(time.Second)
	if err := tr.append(n); err != nil {
		t.Errorf("after the quorum is back: %v", err)
	}
}

func TestRollReturnsUncommittedAppendsInOrder(t *testing.T) {
	tr := newTrio(t, nil)
	tr.serve()
	tr.must(tr.append(1))
	tr.partitioned[1], tr.partitioned[2] = true, true
	for token := range uint64(3) {
		tr.must(tr.append(10 + token))
	}
	tr.must(tr.ranges[0].Roll(tr.now))
	tr.settle()
	p := tr.last[0].Proposal
	if p.Kind != ProposeRoll || p.Seal.End != 1 {
		t.Fatalf("proposed %+v, want a roll at offset 1", p)
	}
	if err := tr.append(20); !errors.Is(err, ErrFrozen) {
		t.Errorf("append while frozen = %v, want ErrFrozen", err)
	}
	tr.partitioned = [3]bool{}
	tr.advance(time.Second)
	if got := tr.tokensWith(Committed); len(got) != 1 {
		t.Fatalf("committed while frozen: %v", got)
	}
	p = tr.last[0].Proposal
	tr.ranges[0].Outcome(tr.now, Outcome{tr.ranges[0].proposal.Serial, ProposalApplied, tr.applied(tr.ranges[0].proposal.Proposal, tr.owner(0))})
	tr.settle()
	if got := tr.tokensWith(Returned); !slices.Equal(got, []uint64{10, 11, 12}) {
		t.Errorf("returned %v", got)
	}
	tr.must(tr.append(10))
	tr.advance(time.Second)
	for i, r := range tr.ranges {
		if !r.isClosed(1) {
			t.Errorf("store %d has not sealed the first segment at its end", i)
		}
		if end, _ := r.Readable(2); end != 2 {
			t.Errorf("store %d: second segment is readable up to %d, want 2", i, end)
		}
	}
	_ = p
}

// The proposal is lost, and catalog reads return at once. If each read reset the proposal's retry timer, it
// would never be retried.
func TestLostProposalIsRetried(t *testing.T) {
	tr := newTrio(t, nil)
	tr.serve()
	tr.must(tr.append(1))
	r := tr.ranges[0]
	tr.must(r.Roll(tr.now))
	tr.settle()
	first := r.proposal.Serial
	for range 100 {
		tr.now = tr.now.Add(10 * time.Millisecond)
		r.Tick(tr.now)
		if ready := r.Ready(); ready.ReadCatalog {
			r.OnCatalogRead(tr.now.Add(time.Millisecond), tr.view)
		}
	}
	if r.proposal.Serial == first {
		t.Error("proposal was not retried after 1s")
	}
}

func TestUnknownOutcomeKeepsRangeFrozen(t *testing.T) {
	tr := newTrio(t, nil)
	tr.serve()
	tr.must(tr.append(1))
	r := tr.ranges[0]
	tr.must(r.Roll(tr.now))
	tr.settle()
	first := r.proposal.Proposal
	r.Outcome(tr.now, Outcome{Serial: first.Serial})
	tr.settle()
	if !tr.last[0].ReadCatalog || r.State() != Frozen {
		t.Fatalf("after an unknown outcome: ReadCatalog = %v, state %v", tr.last[0].ReadCatalog, r.State())
	}
	if r.Leased(tr.now) {
		t.Error("lease is held while frozen")
	}
	tr.advance(time.Second)
	r.OnCatalogRead(tr.now, tr.view) // not applied yet, but it still may be
	tr.settle()
	if r.State() != Frozen || r.proposal.Proposal.Seal != first.Seal || r.proposal.Version != first.Version {
		t.Fatalf("after a catalog read without the proposal: state %v, proposal %+v", r.State(), r.proposal.Proposal)
	}
	r.OnCatalogRead(tr.now, tr.applied(first, tr.owner(0)))
	tr.settle()
	if r.State() != Serving || r.active.seg.ID != 2 {
		t.Fatalf("state after the proposal was found applied = %v, want Serving", r.State())
	}
}

func TestCanceledEndProposesRoll(t *testing.T) {
	tr := newTrio(t, nil)
	tr.serve()
	tr.must(tr.append(1))
	r := tr.ranges[0]
	tr.must(r.End(tr.now))
	tr.settle()
	end := tr.last[0].Proposal
	if end.Kind != ProposeEnd || end.Seal.End != 1 {
		t.Fatalf("proposed %+v", end)
	}
	r.Cancel(tr.now)
	tr.settle()
	p := r.proposal.Proposal
	if r.State() != Frozen || p.Kind != ProposeRoll || p.Version != end.Version {
		t.Fatalf("after the cancel: %v, %+v", r.State(), p)
	}
	// The canceled end is applied after all, before the roll.
	r.OnCatalogRead(tr.now, tr.applied(end, tr.owner(0)))
	tr.settle()
	if r.State() != Ended {
		t.Errorf("state = %v, want Ended", r.State())
	}
	if err := tr.append(2); !errors.Is(err, ErrNotLeader) {
		t.Errorf("append to an ended range = %v, want ErrNotLeader", err)
	}
	tr.advance(time.Second)
	if !tr.ranges[1].isClosed(1) || !tr.ranges[2].isClosed(1) {
		t.Error("followers did not seal the segment")
	}
}

func TestEmptySegmentIsReplacedUnderNewEpoch(t *testing.T) {
	tr := newTrio(t, nil)
	tr.serve()
	tr.must(tr.ranges[0].Roll(tr.now))
	tr.settle()
	if p := tr.last[0].Proposal; p.Kind != ProposeGrant || p.Seal != catalog.EmptySeal(*tr.view.Range.Open) {
		t.Errorf("proposed %+v", p)
	}
}

func TestFailoverKeepsLongestTailAndDropsRest(t *testing.T) {
	tr := newTrio(t, nil)
	tr.serve()
	tr.must(tr.append(1))
	tr.partitioned[2] = true
	tr.must(tr.append(2))
	tr.partitioned[1] = true
	tr.must(tr.append(3)) // reaches only one disk
	tr.partitioned = [3]bool{true, false, false}
	tr.must(tr.ranges[2].AcquireLeadership(tr.now, tr.view))
	tr.advance(3 * time.Second) // wait out any lease of the old leader
	p := tr.ranges[2].proposal.Proposal
	if tr.ranges[2].State() != Frozen || p.Seal.End != 2 {
		t.Fatalf("%v, %+v", tr.ranges[2].State(), p)
	}
	if c := tr.ranges[2].replica(1); c.durable.End != 2 {
		t.Fatalf("seal was proposed while the candidate is durable only up to %d", c.durable.End)
	}
	v := tr.applied(p, tr.owner(2))
	tr.ranges[2].Outcome(tr.now, Outcome{p.Serial, ProposalApplied, v})
	tr.partitioned = [3]bool{}
	tr.advance(3 * time.Second)
	tr.ranges[0].OnCatalogRead(tr.now, v)
	tr.advance(time.Second)
	if tr.ranges[0].State() != Idle {
		t.Errorf("previous leader's state = %v, want Idle", tr.ranges[0].State())
	}
	if c, d := tr.tokensWith(Committed), tr.tokensWith(Dropped); !slices.Equal(c, []uint64{1, 2}) || !slices.Equal(d, []uint64{3}) {
		t.Errorf("committed %v, dropped %v", c, d)
	}
	if !tr.ranges[0].isClosed(1) {
		t.Error("records past the end were not truncated and sealed")
	}
}

// The store with the longest tail responds to the fence and then cannot be read. A second election succeeds
// without it.
func TestRepairRestartsAfterLosingSource(t *testing.T) {
	tr := newTrio(t, nil)
	tr.serve()
	tr.must(tr.append(1))
	tr.partitioned[2], tr.slow[0] = true, true
	tr.must(tr.append(2))
	tr.partitioned, tr.disk[1] = [3]bool{true, false, false}, nil
	tr.must(tr.ranges[2].AcquireLeadership(tr.now, tr.view))
	tr.advance(3 * time.Second)
	if s := tr.ranges[2].State(); s != Repairing {
		t.Fatalf("state without the batches = %v, want Repairing", s)
	}
	tr.advance(4 * time.Second)
	if s := tr.ranges[2].State(); s != Idle {
		t.Fatalf("state after the repair timed out = %v, want Idle", s)
	}
	tr.partitioned = [3]bool{false, true, false}
	tr.catchUp(0, Durable)
	tr.must(tr.ranges[2].AcquireLeadership(tr.now, tr.view))
	tr.advance(3 * time.Second)
	if p := tr.ranges[2].proposal; tr.ranges[2].State() != Frozen || p.Seal.End != 2 {
		t.Errorf("with another store available: state %v, proposal %+v", tr.ranges[2].State(), p)
	}
}

func TestRangeBecomesQuiescentAfterRoll(t *testing.T) {
	tr := newTrio(t, nil)
	tr.serve()
	tr.must(tr.append(1))
	r := tr.ranges[0]
	tr.must(r.Roll(tr.now))
	tr.settle()
	p := r.proposal.Proposal
	r.Outcome(tr.now, Outcome{p.Serial, ProposalApplied, tr.applied(p, tr.owner(0))})
	tr.advance(time.Second)
	for i, r := range tr.ranges {
		if !r.Quiescent() {
			t.Errorf("store %d never becomes quiescent", i)
		}
	}
}

// An empty segment is deleted, not sealed, when a new leader takes over. The old leader learns of that only
// from the stores' rejections.
func TestLeaderOfDeletedSegmentStepsDown(t *testing.T) {
	tr := newTrio(t, nil)
	tr.serve()
	tr.ranges[1].Forget(1)
	tr.ranges[2].Forget(1)
	tr.must(tr.append(1))
	tr.advance(time.Second)
	if s := tr.ranges[0].State(); s != Idle {
		t.Errorf("state = %v, want Idle", s)
	}
}

func TestDeletedSegmentIsNotReplicated(t *testing.T) {
	tr := newTrio(t, nil)
	tr.serve()
	tr.partitioned[2] = true
	tr.must(tr.append(1))
	r := tr.ranges[0]
	tr.must(r.Roll(tr.now))
	tr.settle()
	p := r.proposal.Proposal
	r.Outcome(tr.now, Outcome{p.Serial, ProposalApplied, tr.applied(p, tr.owner(0))})
	tr.advance(time.Second)
	r.Forget(1)
	if r.streamOf(1) != nil {
		t.Error("segment is still replicated, so a store that missed it would recreate it")
	}
}

// The catalog reports a duplicate command as applied. A process that served under a grant, stepped down and
// campaigns with an older view sends such a duplicate, and must not reuse the grant.
func TestGrantIsUsedOnce(t *testing.T) {
	tr := newTrio(t, nil)
	tr.view.Range.Owner = tr.owner(1)
	before, r := tr.view, tr.ranges[0]
	tr.must(r.AcquireLeadership(tr.now, before))
	tr.advance(3 * time.Second)
	p := r.proposal.Proposal
	r.Outcome(tr.now, Outcome{p.Serial, ProposalApplied, tr.applied(p, tr.owner(0))})
	tr.settle()
	tr.must(tr.append(1))
	r.Resign(tr.now)
	tr.settle()
	tr.must(r.AcquireLeadership(tr.now, before))
	tr.advance(3 * time.Second)
	if r.State() != Frozen {
		t.Fatalf("state after the second claim = %v, want Frozen", r.State())
	}
	r.Outcome(tr.now, Outcome{r.proposal.Serial, ProposalApplied, tr.view})
	if r.State() != Idle {
		t.Errorf("state with an already used grant = %v, want Idle", r.State())
	}
}

func TestFollowerRejectsMismatchedAppends(t *testing.T) {
	tr := newTrio(t, nil)
	tr.serve()
	for token := range uint64(3) {
		tr.must(tr.append(token))
	}
	r := tr.ranges[1]
	seg := tr.ranges[0].active.seg
	next := oneRecord(t, 10)
	tail := tr.ranges[0].active.tail
	stamp := batch.Stamp{Epoch: 1, Base: tail.End, UserBefore: tail.Users, Chain: tail.Chain, AppendTime: tail.LastTime}
	good := Message{
		Kind: Append, From: ident.StoreID{1}, To: ident.StoreID{2}, Range: 7, Epoch: 1, Owner: tr.owner(0), Segment: seg,
		At: tail.End, Chain: tail.Chain, Batches: [][]byte{next},
	}
	for _, c := range []struct {
		name   string
		change func(*Message, *batch.Stamp)
		want   Rejection
	}{
		{"a gap", func(m *Message, s *batch.Stamp) { m.At++; s.Base++ }, Gap},
		{"another chain before it", func(m *Message, _ *batch.Stamp) { m.Chain++ }, Diverged},
		{"another chain in it", func(_ *Message, s *batch.Stamp) { s.Chain++ }, Diverged},
		{"another batch where one is", func(m *Message, s *batch.Stamp) { m.At = tail.End - 1; s.Base--; m.Chain = 0 }, Diverged},
		{"another process", func(m *Message, _ *batch.Stamp) { m.Owner.Process[5]++ }, Diverged},
		{"another epoch in it", func(_ *Message, s *batch.Stamp) { s.Epoch++ }, Diverged},
		{"what continues", func(*Message, *batch.Stamp) {}, OK},
		{"that once more", func(*Message, *batch.Stamp) {}, OK},
	} {
		m, s := good, stamp
		c.change(&m, &s)
		b := slices.Clone(next)
		s.Apply(b)
		m.Batches = [][]byte{b}
		r.Step(tr.now, &m)
		ready := r.Ready()
		for _, w := range ready.Writes {
			r.Stored(tr.now, w.Serial, Durable)
		}
		answers := append(slices.Clone(ready.Messages), r.Ready().Messages...)
		if len(answers) == 0 || answers[len(answers)-1].Rejection != c.want {
			t.Errorf("%s: %v, want %v", c.name, answers, c.want)
		}
	}
	fence := Message{
		Kind: Fence, From: ident.StoreID{3}, To: ident.StoreID{2}, Range: 7, Epoch: 2, Owner: tr.owner(2), Segment: seg, Holder: tr.owner(0),
	}
	r.Step(tr.now, &fence)
	r.Ready()
	r.Step(tr.now, &good)
	if a := r.Ready().Messages; len(a) != 1 || a[0].Rejection != StaleEpoch || a[0].Promise != 2 {
		t.Errorf("below the promise: %v", a)
	}
}

func TestLeaderWithFullDiskStepsDown(t *testing.T) {
	tr := newTrio(t, nil)
	tr.serve()
	tr.slow[0] = true
	tr.must(tr.append(1))
	tr.catchUp(0, DiskFull)
	if r := tr.ranges[0]; r.State() != Idle || tr.last[0].Reason != NoSpace {
		t.Errorf("state %v, reason %v, want Idle and NoSpace", r.State(), tr.last[0].Reason)
	}
}

func TestDiskFailureStopsRange(t *testing.T) {
	tr := newTrio(t, nil)
	tr.serve()
	tr.slow[0], tr.slow[1], tr.slow[2] = true, true, true
	tr.must(tr.append(1))
	tr.catchUp(0, Failed)
	if r := tr.ranges[0]; r.State() != Stopped {
		t.Errorf("%v", r.State())
	}
	if got := tr.tokensWith(Lost); len(got) != 1 {
		t.Errorf("append was not reported as Lost: %v", tr.results)
	}
	if err := tr.append(2); !errors.Is(err, ErrFailed) {
		t.Errorf("append after the failure = %v, want ErrFailed", err)
	}
}

func TestGrantDoesNotSurviveRestart(t *testing.T) {
	tr := newTrio(t, nil)
	tr.serve()
	tr.must(tr.append(1))
	c := tr.ranges[0].replica(1)
	self := tr.owner(0)
	self.Process[9]++ // the same store after a restart
	again, err := New(tr.now, Config{Range: 7, Self: self}, Disk{Promise: 1, Replicas: []StoredReplica{{Segment: c.seg, Tail: c.durable}}})
	tr.must(err)
	tr.must(again.AcquireLeadership(tr.now, tr.view))
	if again.State() != Fencing {
		t.Errorf("state of a restarted process that claims its range = %v, want Fencing", again.State())
	}
}

func TestQuorumReadRequiresMajority(t *testing.T) {
	tr := newTrio(t, nil)
	tr.serve()
	tr.must(tr.append(1))
	tr.must(tr.ranges[0].ReadQuorum(tr.now, 5))
	tr.settle()
	if len(tr.reads) != 1 || tr.reads[0] != (Read{5, true, 1}) {
		t.Fatalf("%v", tr.reads)
	}
	tr.partitioned[1], tr.partitioned[2] = true, true
	tr.must(tr.ranges[0].ReadQuorum(tr.now, 6))
	tr.advance(5 * time.Second)
	if len(tr.reads) != 2 || tr.reads[1].OK {
		t.Fatalf("reads without a quorum = %v, want the second to fail", tr.reads)
	}
}

func TestPartitionedLeaderReportsQuorumLoss(t *testing.T) {
	tr := newTrio(t, nil)
	tr.serve()
	tr.partitioned[1], tr.partitioned[2] = true, true
	tr.must(tr.append(1))
	said := 0
	for range 1600 {
		tr.advance(10 * time.Millisecond)
		if tr.last[0].QuorumLost {
			said++
		}
		tr.last[0].QuorumLost = false
	}
	if said != 3 { // repeated, because the driver may be unable to act on the first report
		t.Errorf("loss of quorum was reported %d times in 16s, want 3", said)
	}
}

func TestRestartedFollowerLearnsCommitOfIdleRange(t *testing.T) {
	tr := newTrio(t, nil)
	tr.serve()
	tr.must(tr.append(1))
	tr.advance(time.Second)
	if !tr.ranges[0].Quiescent() {
		t.Fatal("leader is not quiescent")
	}
	c := tr.ranges[1].replica(1)
	self := tr.owner(1)
	self.Process[9]++
	var err error
	tr.ranges[1], err = New(tr.now, Config{Range: 7, Self: self}, Disk{Promise: 1, Replicas: []StoredReplica{{Segment: c.seg, Tail: c.durable}}})
	tr.must(err)
	tr.ranges[0].Connected(tr.now, self.Store)
	tr.advance(time.Second)
	if end, ok := tr.ranges[1].Readable(1); !ok || end != 1 {
		t.Errorf("segment is readable up to %d, want 1", end)
	}
}

func TestLeaseExpiresOnHolderBeforeGrantor(t *testing.T) {
	tr := newTrio(t, nil)
	tr.serve()
	holder, grantor := tr.ranges[0].cfg.Leases, tr.ranges[1].cfg.Leases
	sent := Instant(5 * time.Second)
	g, ok := grantor.Grant(sent.Add(40*time.Millisecond), holder.Renewal(sent, ident.StoreID{2}))
	if !ok {
		t.Fatal("not granted")
	}
	holder.Granted(sent.Add(80*time.Millisecond), g)
	seg := tr.ranges[0].active
	if at := sent.Add(899 * time.Millisecond); !holder.holds(at, 7, 1, seg) {
		t.Error("not held before the margin")
	}
	if at := sent.Add(900 * time.Millisecond); holder.holds(at, 7, 1, seg) {
		t.Error("held within the margin")
	}
	x := Exception{7, 2}
	fenced := sent.Add(200 * time.Millisecond)
	if got, want := grantor.fence(fenced, x, tr.owner(2), tr.owner(0)), sent.Add(1040*time.Millisecond); got != want {
		t.Errorf("fence waits until %d, want %d", got, want)
	}
	// A renewal after the fence excludes the range and does not delay the fence response.
	again := sent.Add(300 * time.Millisecond)
	g, _ = grantor.Grant(again, holder.Renewal(again, ident.StoreID{2}))
	holder.Granted(again, g)
	if holder.holds(again, 7, 1, seg) || !holder.holds(again, 7, 2, seg) || !holder.holds(again, 8, 1, seg) {
		t.Error("lease exception must cover only the fenced range and its earlier epochs")
	}
	if got, want := grantor.fence(again, x, tr.owner(2), tr.owner(0)), sent.Add(1040*time.Millisecond); got != want {
		t.Errorf("repeated fence waits until %d, want %d", got, want)
	}
	// The exception stays while the holder serves in the old epoch, and is dropped afterwards.
	if r := holder.Renewal(again, ident.StoreID{2}); len(r.Dropped) != 0 {
		t.Errorf("renewal dropped %v while serving", r.Dropped)
	}
	tr.ranges[0].Resign(tr.now)
	if g, _ = grantor.Grant(again, holder.Renewal(again, ident.StoreID{2})); len(g.Except) != 0 {
		t.Errorf("grant still has exceptions: %v", g.Except)
	}
}

// A restarted follower does not know the segment's writer. It learns it from the first request and rejects
// other processes.
func TestRestoredReplicaLearnsWriter(t *testing.T) {
	for _, first := range []Kind{Append, Fence} {
		t.Run(first.String(), func(t *testing.T) {
			tr := newTrio(t, nil)
			tr.serve()
			tr.must(tr.append(1))
			c := tr.ranges[1].replica(1)
			seg := c.seg
			seg.Writer, seg.Replicas = catalog.Owner{}, nil
			var err error
			tr.ranges[1], err = New(tr.now, tr.ranges[1].cfg, Disk{Promise: 1, Replicas: []StoredReplica{{Segment: seg, Tail: c.durable}}})
			tr.must(err)
			r := tr.ranges[1]
			ask := Message{
				Kind: first, From: tr.owner(0).Store, To: tr.owner(1).Store, Range: 7, Epoch: 1, Owner: tr.owner(0), Segment: tr.ranges[0].active.seg,
				At: c.durable.End, Chain: c.durable.Chain,
			}
			r.Step(tr.now, &ask)
			if got := r.replica(1).seg.Writer; got != tr.owner(0) {
				t.Errorf("the writer is %v", got)
			}
			tr.settle()

			other := ask
			other.Kind, other.Owner.Process = Append, ident.Incarnation{9}
			r.Step(tr.now, &other)
			if out := r.Ready().Messages; len(out) != 1 || out[0].Rejection != Diverged {
				t.Errorf("response to another process in the same epoch = %+v, want Diverged", out)
			}
			tr.partitioned[2] = true
			tr.must(tr.append(2))
			if got := tr.tokensWith(Committed); !slices.Equal(got, []uint64{1, 2}) {
				t.Errorf("committed = %v, want [1 2]", got)
			}
		})
	}
}

// An idle range is not ticked, so the time without a quorum must count from the first append after the pause.
func TestFirstAppendAfterIdleTimeDoesNotReportQuorumLoss(t *testing.T) {
	tr := newTrio(t, nil)
	tr.serve()
	tr.now = tr.now.Add(time.Minute)
	tr.slow = [3]bool{true, true, true}
	tr.must(tr.ranges[0].Append(tr.now, 1, 1, oneRecord(t, 100)))
	tr.ranges[0].Tick(tr.now.Add(10 * time.Millisecond))
	if tr.settle(); tr.ranges[0].quorumLostAt != 0 {
		t.Error("loss of quorum was reported 10 ms after an append")
	}
}
