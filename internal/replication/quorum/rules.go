package quorum

// rule identifies a safety rule from docs/rules.md, or part of one, that a test can disable to check that the
// simulation detects the violation. Production code always uses ruleNone.
type rule uint8

const (
	ruleNone rule = iota
	// Grants (R1).
	ruleIncarnation  // a grant is valid for one process only
	ruleLocalFailure // a leader steps down if its local write fails
	// Accepting appends (R2).
	rulePromise    // epochs below the promise are rejected
	ruleTail       // batches must start at the tail
	ruleChain      // batches must continue the chain
	ruleRepetition // a retransmission is acknowledged again
	// Committing (R3, I1).
	ruleFixedCount // the quorum size does not depend on which stores are alive
	ruleDurableAck // only durable batches are acknowledged
	ruleQuorumAck  // an append completes only when a quorum has it
	// Freezing (R4).
	ruleFreeze     // nothing commits while a proposal is pending
	ruleUnknown    // an unknown outcome does not unfreeze
	ruleSealCommit // the segment is sealed at the commit offset
	ruleReadSeal   // the seal comes from the catalog, not from the proposal
	ruleReturn     // uncommitted appends are returned in order
	// Fencing (R6).
	ruleDurablePromise // the promise is durable before the response
	ruleFenceTail      // the reported tail includes all accepted batches
	ruleDamaged        // a damaged replica does not count
	// Recovery (R7).
	ruleLongest   // recovery picks the longest tail
	ruleRepair    // a quorum has that tail before the seal
	ruleServe     // nothing is served before the seal is committed
	ruleCut       // records past the seal are truncated
	ruleQuorumAsk // recovery waits for a full quorum of promises
	// Follower reads (R8).
	ruleNamedCommit  // a commit offset applies to one segment only
	ruleReadToCommit // a follower serves only committed records
	// Leases (R9).
	ruleLeaseWait    // a fence response waits for leases to expire
	ruleLeaseSend    // the holder counts from the renewal's send time
	ruleLeaseMargin  // the holder subtracts a margin for clock drift
	ruleException    // a lease lists the fenced ranges
	ruleLeaseProcess // a lease counts only from a process that acknowledged an append
	ruleLeaseStart   // a restarted process delays fence responses for one lease
	ruleLeaseFrozen  // a frozen range serves no leased reads
	ruleConfirm      // a read without a lease is confirmed by a quorum
	// Sealing (I4, S1).
	ruleSealed // a sealed segment accepts nothing past its end
	rules
)

// breaks reports whether a test has disabled the rule.
func (c *Config) breaks(r rule) bool { return c.broken == r }
