package quorum

// rule identifies a safety rule from docs/internals/rules.md, or part of one, that a test can disable to check that the
// rule's script detects the violation. Production code always uses ruleNone.
type rule uint8

const (
	ruleNone rule = iota
	// These rules cover who may lead a range (R1).
	ruleIncarnation  // leadership is granted to one process, not to its store
	ruleLocalFailure // a leader steps down if its local write fails
	// These rules cover which appends a follower accepts (R2).
	rulePromise    // epochs below the promised one are rejected
	ruleTail       // batches must start where the replica ends
	ruleChain      // batches must match the replica's running checksum
	ruleRepetition // a retransmission is acknowledged again
	// These rules cover when an append is committed (R3, I1).
	ruleFixedCount // the quorum size does not depend on which stores are alive
	ruleDurableAck // only durable batches are acknowledged
	ruleQuorumAck  // an append completes only when a quorum has it
	// These rules cover how a leader pauses appends while it seals a segment (R4).
	ruleFreeze     // nothing commits while a proposal is pending
	ruleUnknown    // appends stay paused while a proposal's outcome is unknown
	ruleSealCommit // the segment is sealed at the commit offset
	ruleReadSeal   // a sealed segment's end is read from the catalog, not the proposal
	ruleReturn     // uncommitted appends are returned in order
	// These rules cover how a store fences an old leader (R6).
	ruleDurablePromise // a store persists the promised epoch before it responds
	ruleFenceTail      // the reported end offset includes all accepted batches
	ruleDamaged        // a damaged replica does not count towards a quorum
	// These rules cover how a new leader recovers the open segment (R7).
	ruleLongest   // recovery picks the longest replica
	ruleRepair    // a quorum has all recovered batches before the segment is sealed
	ruleServe     // a new leader serves only after the old segment is sealed
	ruleCut       // records past the end of a sealed segment are truncated
	ruleQuorumAsk // recovery waits until a quorum has fenced the old leader
	// These rules cover reads from followers (R8).
	ruleNamedCommit  // a commit offset applies to one segment only
	ruleReadToCommit // a follower serves only committed records
	// These rules cover read leases (R9).
	ruleLeaseWait    // a store confirms a fence only after the old leader's lease expires
	ruleLeaseSend    // a lease's duration counts from when its renewal was sent
	ruleLeaseMargin  // the holder subtracts a margin for clock drift
	ruleException    // a lease excludes ranges in which its holder was fenced
	ruleLeaseProcess // a lease counts only from a process that acknowledged an append
	ruleLeaseStart   // a restarted process waits one lease duration before confirming a fence
	ruleLeaseFrozen  // a frozen range serves no leased reads
	ruleConfirm      // a read without a lease is confirmed by a quorum
	// This rule covers sealed segments (I4, S1).
	ruleSealed // a sealed segment accepts nothing past its end
	rules
)

// breaks reports whether a test has disabled the rule.
func (c *Config) breaks(r rule) bool { return c.broken == r }
