package leader

import (
	"testing"

	"github.com/quirelog/quire/internal/metadata/catalog"
)

// ruleScripts has a script for each rule, which forces the order of events that the rule exists for. A script starts
// with the leader of a new topic's only range. It returns the violation that it observes. A step that cannot be
// performed fails the test instead, so that it never counts as a detection.
var ruleScripts = [rules]struct {
	name  string
	topic catalog.TopicType
	run   func(*ruleRange) error
}{
	ruleRetry:        {"P retry is deduplicated", catalog.Log, retryCommittedBatch},
	rulePartial:      {"P partial duplicate is rejected", catalog.Log, retryInLargerBatch},
	ruleOrder:        {"P batch after a missing one is rejected", catalog.Log, loseOneBatch},
	ruleFenced:       {"P older session is fenced", catalog.Log, sendFromOlderSession},
	ruleEarlyAnswer:  {"I13 duplicate waits for the original to commit", catalog.Log, retryUncommittedBatch},
	ruleDiscard:      {"P truncation rolls back the producers", catalog.Log, retryTruncatedBatch},
	ruleSnapshot:     {"P segment starts with a snapshot", catalog.Log, retryAfterTrimAndFailover},
	ruleInherit:      {"P split copies the producers", catalog.Log, retryAfterSplit},
	ruleMerge:        {"P merge keeps the producers of both parents", catalog.Log, retryAfterMerge},
	ruleParentOwner:  {"P deposed leader passes on no state", catalog.Log, inheritFromDeposedLeader},
	ruleKeepState:    {"P trim waits for a newer snapshot", catalog.Log, trimOnlySnapshot},
	ruleKeyAppended:  {"K7 condition sees uncommitted writes", catalog.Cache, createKeyTwice},
	ruleKeyCommitted: {"K7 get sees only committed writes", catalog.Cache, getUncommittedKey},
	ruleKeyWait:      {"K7 rejection waits for the conflicting write", catalog.Cache, conflictWithUncommittedWrite},
	ruleKeyTick:      {"K6 expiry is logged before it is reported", catalog.Cache, getExpiredKey},
	ruleKeyCurrent:   {"R9 get without a lease needs a quorum", catalog.Cache, getWithoutLease},
	ruleKeyRefusal:   {"R9 rejection without a lease needs a quorum", catalog.Cache, conflictWithoutLease},
	ruleKeyDiscard:   {"K7 truncation rolls back the key index", catalog.Cache, createTruncatedKey},
	ruleKeyInherit:   {"I9 recovered index has the keys of ancestors", catalog.Cache, getAfterSplitAndFailover},
	ruleKeyCopy:      {"K2 compaction never overwrites a newer value", catalog.Cache, putDuringCompaction},
	ruleKeySharers:   {"K5 trim of a parent needs all its children", catalog.Cache, trimSharedParent},
	ruleKeyOrder:     {"K3 tombstone is trimmed after its value", catalog.Cache, compactTombstoneInChild},
	ruleSumAppended:  {"I12 add sees uncommitted adds", catalog.Counter, addTwice},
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
	script := ruleScripts[r]
	if script.run == nil {
		t.Fatalf("rule %d has no script; add one to ruleScripts", r)
	}
	return script.run(newRuleRange(t, script.topic, disabled))
}
