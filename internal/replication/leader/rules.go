package leader

import (
	"github.com/quirelog/quire/internal/state/producers"
	"github.com/quirelog/quire/status"
)

// rule identifies a safety rule from docs/internals/rules.md or the guarantee index, or part of one, that a test can
// disable to check that the rule's script detects the violation. Production code always uses ruleNone.
type rule uint8

const (
	ruleNone rule = iota
	// These rules cover idempotent producers (the P rules in docs/internals/rules.md).
	ruleRetry       // a retry is deduplicated
	rulePartial     // a partially duplicate batch is rejected
	ruleOrder       // an out-of-order batch is rejected
	ruleFenced      // an older session is fenced
	ruleEarlyAnswer // a duplicate is acknowledged only after the original commits
	ruleDiscard     // truncation rolls back the state built from the removed records
	ruleSnapshot    // every segment starts with a producer snapshot
	ruleInherit     // a child range inherits its parent's producers
	ruleMerge       // a merge keeps the producers of both parents
	ruleParentOwner // only the leader that ended a range passes on its state
	ruleKeepState   // trimming never removes the only producer snapshot
	// These rules cover reads and writes by key (the K rules, R9, I9 and I12 in docs/internals/rules.md).
	ruleKeyAppended  // a condition sees uncommitted appends
	ruleKeyCommitted // a get sees only committed records
	ruleKeyWait      // a rejection waits for the records it depends on to commit
	ruleKeyTick      // a key expires only once the log has a record of that time
	ruleKeyCurrent   // a get is linearizable
	ruleKeyRefusal   // a rejection is linearizable
	ruleKeyDiscard   // truncation rolls back the key index
	ruleKeyInherit   // a range's index includes the keys of its ancestors
	ruleKeyCopy      // compaction never copies a record that has been overwritten
	ruleKeySharers   // a segment is trimmed only if no descendant needs it
	ruleKeyOrder     // a tombstone is trimmed after the value that it deletes
	ruleSumAppended  // a counter increment sees uncommitted appends
	rules
)

// breaks reports whether a test has disabled the rule.
func (r *Leader) breaks(x rule) bool { return x != ruleNone && r.cfg.broken == x }

// ignoresDecision reports whether a test has disabled the safety rule behind the given deduplication decision.
func (r *Leader) ignoresDecision(v *producers.Evaluation) bool {
	switch r.cfg.broken {
	case ruleRetry:
		return v.Decision == producers.Duplicate
	case rulePartial:
		return v.Err != nil && v.Err.Code == status.PartialDuplicate
	case ruleOrder:
		return v.Err != nil && v.Err.Code == status.OutOfOrder
	case ruleFenced:
		return v.Err != nil && v.Err.Code == status.ProducerFenced
	}
	return false
}
