//go:build guards

package sim

import (
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/replication/quorum"
)

// externalRules lists the rules that can be disabled in other packages. The rules of internal/replication/quorum have the
// same names as in that package's own simulation.
var externalRules = []externalRule{
	ofLeader(leader.RuleRetry, catalog.Log, "P a retry is recognized"),
	ofLeader(leader.RulePartial, catalog.Log, "P a batch of which a part is there is refused"),
	ofLeader(leader.RuleOrder, catalog.Log, "P what comes before is waited for"),
	ofLeader(leader.RuleFenced, catalog.Log, "P an older session is fenced"),
	ofLeader(leader.RuleEarlyAnswer, catalog.Log, "I13 a duplicate is answered when what it rests on is committed"),
	ofLeader(leader.RuleDiscard, catalog.Log, "P what leaves the log leaves the state"),
	ofLeader(leader.RuleSnapshot, catalog.Log, "P the state stands at the head of a segment"),
	ofLeader(leader.RuleInherit, catalog.Log, "P a split copies the entries"),
	ofLeader(leader.RuleMerge, catalog.Log, "P a merge keeps the entries of both"),
	ofLeader(leader.RuleParentOwner, catalog.Log, "P only who ended a range hands its state on"),
	ofLeader(leader.RuleKeepState, catalog.Log, "P what is trimmed is not the only place of the state"),

	ofLeader(leader.RuleKeyAppended, catalog.Cache, "K7 a condition sees what is appended"),
	ofLeader(leader.RuleKeyCommitted, catalog.Cache, "K7 a get sees what is committed"),
	ofLeader(leader.RuleKeyWait, catalog.Cache, "K7 a refusal is told when what it rests on is committed"),
	ofLeader(leader.RuleKeyTick, catalog.Cache, "K6 an expiry is told when the log has it"),
	ofLeader(leader.RuleKeyCurrent, catalog.Cache, "R9 a get is current"),
	ofLeader(leader.RuleKeyRefusal, catalog.Cache, "R9 a refusal is current"),
	ofLeader(leader.RuleKeyDiscard, catalog.Cache, "K7 what leaves the log leaves the index"),
	ofLeader(leader.RuleKeyInherit, catalog.Cache, "I9 the index of a range has what it continues"),
	ofLeader(leader.RuleKeyCopy, catalog.Cache, "K2 a copy is the truth when it is appended"),
	ofLeader(leader.RuleKeySharers, catalog.Cache, "K5 what goes is needed by no range that continues it"),
	ofLeader(leader.RuleKeyOrder, catalog.Cache, "K3 what ends a value goes after it"),
	ofLeader(leader.RuleSumAppended, catalog.Counter, "I12 an add sees what is appended"),

	ofQuorum(quorum.RuleIncarnation, "R1 a grant is one process's"),
	ofQuorum(quorum.RulePromise, "R2 what is below the promise is refused"),
	ofQuorum(quorum.RuleTail, "R2 what does not begin at the tail is refused"),
	ofQuorum(quorum.RuleFixedCount, "R3 N is the segment's"),
	ofQuorum(quorum.RuleDurableAck, "I1 what is only accepted does not count"),
	ofQuorum(quorum.RuleQuorumAck, "I13 an append is answered when a quorum has it"),
	ofQuorum(quorum.RuleFreeze, "R4 nothing is committed while the outcome is open"),
	ofQuorum(quorum.RuleUnknown, "R4 an unknown outcome does not unfreeze"),
	ofQuorum(quorum.RuleSealCommit, "R4 the end is the commit offset"),
	ofQuorum(quorum.RuleReadSeal, "R4 how the segment ended is read from the catalog"),
	ofQuorum(quorum.RuleReturn, "R4 what was not committed is offered again in its order"),
	ofQuorum(quorum.RuleDurablePromise, "R6 the promise is durable before the answer"),
	ofQuorum(quorum.RuleFenceTail, "R6 the tail has what was accepted before"),
	ofQuorum(quorum.RuleDamaged, "R6 a damaged copy does not count"),
	ofQuorum(quorum.RuleLongest, "R7 the longest tail is taken"),
	ofQuorum(quorum.RuleRepair, "R7 a quorum has it before it is sealed"),
	ofQuorum(quorum.RuleServe, "R7 nothing is served before the seal is committed"),
	ofQuorum(quorum.RuleCut, "R7 what lies past the seal is discarded"),
	ofQuorum(quorum.RuleQuorumAsk, "R7 a quorum is asked"),
	ofQuorum(quorum.RuleNamedCommit, "R8 a commit offset is its segment's"),
	ofQuorum(quorum.RuleReadToCommit, "R8 a follower serves what is committed"),
	ofQuorum(quorum.RuleLeaseWait, "R9 a fence waits until the grants have run out"),
	ofQuorum(quorum.RuleLeaseSend, "R9 the holder counts from the send"),
	ofQuorum(quorum.RuleException, "R9 a renewal names the ranges that were fenced"),
	ofQuorum(quorum.RuleLeaseStart, "R9 a starting node answers no fence for a while"),
	ofQuorum(quorum.RuleLeaseFrozen, "R9 frozen, there is no read under the lease"),
	ofQuorum(quorum.RuleConfirm, "R9 a read without lease asks a quorum"),
	ofQuorum(quorum.RuleSealed, "I4 a sealed segment takes nothing"),
}

func ofLeader(r leader.Rule, topic catalog.TopicType, name string) externalRule {
	return externalRule{name: name, topic: topic, lead: func(c *leader.Config) { c.Break(r) }}
}

func ofQuorum(r quorum.Rule, name string) externalRule {
	return externalRule{name: name, rng: func(c *quorum.Config) { c.Break(r) }, leases: func(c *quorum.LeaseConfig) { c.Break(r) }}
}
