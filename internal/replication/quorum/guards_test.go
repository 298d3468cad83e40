package quorum

import (
	"testing"

	"github.com/quirelog/quire/internal/testing/seedhint"
)

// guards lists the rules whose removal the simulation detects. Each name starts with an id from docs/rules.md.
var guards = []struct {
	rule rule
	name string
}{
	{ruleIncarnation, "R1 a grant is one process's"},
	{rulePromise, "R2 what is below the promise is refused"},
	{ruleTail, "R2 what does not begin at the tail is refused"},
	{ruleFixedCount, "R3 N is the segment's"},
	{ruleDurableAck, "I1 what is only accepted does not count"},
	{ruleQuorumAck, "I13 an append is answered when a quorum has it"},
	{ruleFreeze, "R4 nothing is committed while the outcome is open"},
	{ruleUnknown, "R4 an unknown outcome does not unfreeze"},
	{ruleSealCommit, "R4 the end is the commit offset"},
	{ruleReadSeal, "R4 how the segment ended is read from the catalog"},
	{ruleReturn, "R4 what was not committed is offered again in its order"},
	{ruleDurablePromise, "R6 the promise is durable before the answer"},
	{ruleFenceTail, "R6 the tail has what was accepted before"},
	{ruleDamaged, "R6 a damaged copy does not count"},
	{ruleLongest, "R7 the longest tail is taken"},
	{ruleRepair, "R7 a quorum has it before it is sealed"},
	{ruleServe, "R7 nothing is served before the seal is committed"},
	{ruleCut, "R7 what lies past the seal is discarded"},
	{ruleQuorumAsk, "R7 a quorum is asked"},
	{ruleNamedCommit, "R8 a commit offset is its segment's"},
	{ruleReadToCommit, "R8 a follower serves what is committed"},
	{ruleLeaseWait, "R9 a fence waits until the grants have run out"},
	{ruleLeaseSend, "R9 the holder counts from the send"},
	{ruleException, "R9 a renewal names the ranges that were fenced"},
	{ruleLeaseStart, "R9 a starting node answers no fence for a while"},
	{ruleLeaseFrozen, "R9 frozen, there is no read under the lease"},
	{ruleConfirm, "R9 a read without lease asks a quorum"},
}

// maxSearchSeeds limits the search for one rule. The rarest rules are detected by one seed in a few hundred.
const maxSearchSeeds = 5000

// The simulation must fail when any one rule is disabled. The seeds in testdata/hints.txt only shorten the search.
// If a change makes this test slow, store new ones:
//
//	go test ./internal/replication/quorum -run DisabledRule -update
func TestSimulationDetectsEachDisabledRule(t *testing.T) {
	var rules []seedhint.Rule
	for _, g := range guards {
		rules = append(rules, seedhint.Rule{Name: g.name, First: 1, Seeds: maxSearchSeeds, Detects: func(seed uint64) bool {
			_, err := run(seed, g.rule, false)
			return err != nil
		}})
	}
	seedhint.Check(t, "testdata/hints.txt", *update, rules)
}
