package quorum

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
)

// ruleScripts has a script for each rule, which forces the order of events that the rule exists for. A script starts
// with store 0 as the leader and append 1 committed on all stores. It returns the violation that it observes. A step
// that cannot be performed fails the test instead, so that it never counts as a detection.
var ruleScripts = [rules]struct {
	name string
	run  func(*trio) error
}{
	ruleIncarnation:    {"R1 restarted leader needs a new grant", restartLeader},
	ruleLocalFailure:   {"R1 leader with a full disk steps down", fillLeaderDisk},
	rulePromise:        {"R2 fenced leader cannot commit", appendAfterFence},
	ruleTail:           {"R2 follower rejects a batch after a gap", loseOneAppend},
	ruleChain:          {"R2 follower rejects a diverged log", appendWithOtherChecksum},
	ruleRepetition:     {"R2 retransmission is acknowledged again", loseAcknowledgement},
	ruleFixedCount:     {"R3 quorum does not shrink with dead stores", appendAfterLongPartition},
	ruleDurableAck:     {"I1 unsynced batch does not count", appendWithHeldSyncs},
	ruleQuorumAck:      {"I13 acknowledgement waits for a quorum", appendWithoutFollowers},
	ruleFreeze:         {"R4 frozen range commits nothing", syncDuringRoll},
	ruleUnknown:        {"R4 range stays frozen after a timeout", timeOutRoll},
	ruleSealCommit:     {"R4 segment is sealed at the commit offset", rollWithUncommittedAppend},
	ruleReadSeal:       {"R4 seal is read from the catalog", applyEarlierProposal},
	ruleReturn:         {"R4 uncommitted appends are returned in order", rollWithSeveralUncommittedAppends},
	ruleDurablePromise: {"R6 promise is synced before the response", fenceWithHeldSync},
	ruleFenceTail:      {"R6 fence response includes writes in flight", fenceDuringWrite},
	ruleDamaged:        {"R6 damaged replica does not count", fenceDamagedReplica},
	ruleLongest:        {"R7 recovery picks the longest replica", electLaggingStore},
	ruleRepair:         {"R7 tail is on a quorum before the seal", electWithUnreadableTail},
	ruleServe:          {"R7 new leader waits for the seal", appendBeforeGrant},
	ruleCut:            {"R7 records after the seal are truncated", sealBelowLocalEnd},
	ruleQuorumAsk:      {"R7 recovery fences a quorum", electIsolatedStore},
	ruleNamedCommit:    {"R8 commit offset applies to one segment", commitInNextSegment},
	ruleReadToCommit:   {"R8 follower serves only committed records", readUncommittedOnFollower},
	ruleLeaseWait:      {"R9 fence waits for the lease to expire", fenceDuringLease},
	ruleLeaseSend:      {"R9 lease counts from its request", delayLeaseGrant},
	ruleLeaseMargin:    {"R9 lease allows for clock drift", readWithSlowClock},
	ruleException:      {"R9 renewal excludes fenced ranges", renewAfterFence},
	ruleLeaseProcess:   {"R9 lease counts only from a follower", renewAfterFenceAndRestart},
	ruleLeaseStart:     {"R9 restarted store waits for forgotten leases", fenceRestartedGrantor},
	ruleLeaseFrozen:    {"R9 frozen range serves no leased read", readDuringTransfer},
	ruleConfirm:        {"R9 read without a lease needs a quorum", readWithoutFollowers},
	ruleSealed:         {"I4 sealed segment rejects a late append", appendAfterSeal},
}

func TestRuleScriptsPass(t *testing.T) {
	for r := ruleNone + 1; r < rules; r++ {
		t.Run(ruleScripts[r].name, func(t *testing.T) {
			if err := runRuleScript(t, r, ruleNone); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestRuleScriptsDetectDisabledRule(t *testing.T) {
	for r := ruleNone + 1; r < rules; r++ {
		t.Run(ruleScripts[r].name, func(t *testing.T) {
			err := runRuleScript(t, r, r)
			if err == nil {
				t.Fatal("the script passes without its rule")
			}
			t.Log(err)
		})
	}
}

func runRuleScript(t *testing.T, r, disabled rule) error {
	if ruleScripts[r].run == nil {
		t.Fatalf("rule %d has no script; add one to ruleScripts", r)
	}
	tr := newTrio(t, func(c *Config) { c.broken, c.Leases.cfg.broken = disabled, disabled })
	tr.serve()
	tr.must(tr.append(1))
	tr.advance(2 * time.Second) // new processes delay their fence responses
	tr.must(tr.wantTokens(Committed, 1))
	return ruleScripts[r].run(tr)
}

// isolate partitions store i from the others, and heals any earlier partition.
func (t *trio) isolate(i int) {
	t.partitioned = [3]bool{}
	t.partitioned[i] = true
}

// campaign starts an election on store i, and runs it as far as it gets without the catalog or the passing of time.
func (t *trio) campaign(i int) {
	t.must(t.ranges[i].AcquireLeadership(t.now, t.view))
	t.settle()
}

// restart replaces the process of store i with one that finds the first segment on its disk.
func (t *trio) restart(i int, damaged bool) {
	old := t.ranges[i]
	cfg, c := old.cfg, old.replica(1)
	cfg.Self.Process[9]++
	var err error
	cfg.Leases, err = NewLeases(t.now, LeaseConfig{Self: cfg.Self, broken: cfg.broken})
	t.must(err)
	t.ranges[i], err = New(t.now, cfg, Disk{
		Promise: old.promising, Replicas: []StoredReplica{{Segment: c.seg, Tail: c.durable, Damaged: damaged}},
	})
	t.must(err)
}

// intercept appends a record on store 0, and returns the request for store 1. No store receives or writes the record.
func (t *trio) intercept(token uint64) Message {
	t.must(t.ranges[0].Append(t.now, 1, token, oneRecord(t.t, 100)))
	out := t.ranges[0].Ready().Messages
	return out[slices.IndexFunc(out, func(m Message) bool { return m.To == t.owner(1).Store })]
}

// deliver passes a request to store 1 and completes its writes. It returns the responses instead of sending them.
func (t *trio) deliver(m Message) []Message {
	r := t.ranges[1]
	r.Step(t.now, &m)
	ready := r.Ready()
	responses := slices.Clone(ready.Messages)
	for _, w := range ready.Writes {
		r.Stored(t.now, w.Serial, Durable)
	}
	return append(responses, r.Ready().Messages...)
}

func (t *trio) wantResponse(m Message, want Rejection) error {
	var got []Rejection
	for _, response := range t.deliver(m) {
		got = append(got, response.Rejection)
	}
	if !slices.Equal(got, []Rejection{want}) {
		return fmt.Errorf("the follower responded %v, want %v", got, want)
	}
	return nil
}

func (t *trio) wantTokens(outcome AppendOutcome, want ...uint64) error {
	if got := t.tokensWith(outcome); !slices.Equal(got, want) {
		return fmt.Errorf("appends with outcome %d = %v, want %v", outcome, got, want)
	}
	return nil
}

func (t *trio) wantState(i int, want State) error {
	if got := t.ranges[i].State(); got != want {
		return fmt.Errorf("store %d is %v, want %v", i, got, want)
	}
	return nil
}

func (t *trio) wantProposedEnd(i int, want ident.Offset) error {
	t.must(t.wantState(i, Frozen))
	if got := t.ranges[i].proposal.Seal.End; got != want {
		return fmt.Errorf("store %d proposes to seal at %d, want %d", i, got, want)
	}
	return nil
}
