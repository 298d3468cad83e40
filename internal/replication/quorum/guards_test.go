package quorum

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// guards lists the rules whose removal the simulation detects, each with its name in docs/rules.md and the
// first seed that detects it.
var guards = []guard{
	{ruleIncarnation, "R1 a grant is one process's", 2},
	{rulePromise, "R2 what is below the promise is refused", 1},
	{ruleTail, "R2 what does not begin at the tail is refused", 1},
	{ruleFixedCount, "R3 N is the segment's", 1},
	{ruleDurableAck, "I1 what is only accepted does not count", 1},
	{ruleQuorumAck, "I13 an append is answered when a quorum has it", 1},
	{ruleFreeze, "R4 nothing is committed while the outcome is open", 1},
	{ruleUnknown, "R4 an unknown outcome does not unfreeze", 4},
	{ruleSealCommit, "R4 the end is the commit offset", 1},
	{ruleReadSeal, "R4 how the segment ended is read from the catalog", 3},
	{ruleReturn, "R4 what was not committed is offered again in its order", 1},
	{ruleDurablePromise, "R6 the promise is durable before the answer", 43},
	{ruleFenceTail, "R6 the tail has what was accepted before", 54},
	{ruleDamaged, "R6 a damaged copy does not count", 4},
	{ruleLongest, "R7 the longest tail is taken", 1},
	{ruleRepair, "R7 a quorum has it before it is sealed", 1},
	{ruleServe, "R7 nothing is served before the seal is committed", 1},
	{ruleCut, "R7 what lies past the seal is discarded", 1},
	{ruleQuorumAsk, "R7 a quorum is asked", 1},
	{ruleNamedCommit, "R8 a commit offset is its segment's", 1},
	{ruleReadToCommit, "R8 a follower serves what is committed", 1},
	{ruleLeaseWait, "R9 a fence waits until the grants have run out", 10},
	{ruleLeaseSend, "R9 the holder counts from the send", 395},
	{ruleException, "R9 a renewal names the ranges that were fenced", 17},
	{ruleLeaseStart, "R9 a starting node answers no fence for a while", 115},
	{ruleLeaseFrozen, "R9 frozen, there is no read under the lease", 3},
	{ruleConfirm, "R9 a read without lease asks a quorum", 25},
	{ruleSealed, "I4 a sealed segment takes nothing", 141},
}

// searchVariable is the environment variable that triggers a new search for every guard's seed.
const searchVariable = "QUIRE_QUORUM_SEARCH"

// maxSearchSeeds is the number of seeds to try for each disabled rule.
const maxSearchSeeds = 1000

// The test disables one rule at a time. A change to the simulation may require new seeds; the failure message
// explains how to find them.
func TestSimulationDetectsEachDisabledRule(t *testing.T) {
	evidence, err := os.ReadFile("../../../docs/rules.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, g := range guards {
		t.Run(g.name, func(t *testing.T) {
			t.Parallel()
			if os.Getenv(searchVariable) != "" {
				g.search(t)
				return
			}
			if _, err := run(g.seed, g.rule, false); err == nil {
				t.Errorf("seed %d does not notice it any more; %s=1 go test ./internal/replication/quorum -run %s -v looks for another one",
					g.seed, searchVariable, t.Name())
			}
			if row := fmt.Sprintf("| %s | %d |", g.name, g.seed); !strings.Contains(string(evidence), row) {
				t.Errorf("docs/rules.md does not have %q", row)
			}
		})
	}
}

type guard struct {
	rule rule
	name string
	seed uint64
}

func (g *guard) search(t *testing.T) {
	for seed := uint64(1); seed <= maxSearchSeeds; seed++ {
		if _, err := run(seed, g.rule, false); err != nil {
			what, _, _ := strings.Cut(err.Error(), "\n")
			t.Logf("| %s | %d | %.90s", g.name, seed, what)
			return
		}
	}
	t.Errorf("| %s | none of %d seeds", g.name, maxSearchSeeds)
}
