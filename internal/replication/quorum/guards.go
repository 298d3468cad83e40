//go:build guards

package quorum

// Rule is a safety rule that a test can disable. It exists only under the build tag guards, so a released
// binary cannot disable one.
type Rule = rule

// The rules that the cluster simulation disables.
const (
	RuleIncarnation    = ruleIncarnation
	RulePromise        = rulePromise
	RuleTail           = ruleTail
	RuleFixedCount     = ruleFixedCount
	RuleDurableAck     = ruleDurableAck
	RuleQuorumAck      = ruleQuorumAck
	RuleFreeze         = ruleFreeze
	RuleUnknown        = ruleUnknown
	RuleSealCommit     = ruleSealCommit
	RuleReadSeal       = ruleReadSeal
	RuleReturn         = ruleReturn
	RuleDurablePromise = ruleDurablePromise
	RuleFenceTail      = ruleFenceTail
	RuleDamaged        = ruleDamaged
	RuleLongest        = ruleLongest
	RuleRepair         = ruleRepair
	RuleServe          = ruleServe
	RuleCut            = ruleCut
	RuleQuorumAsk      = ruleQuorumAsk
	RuleNamedCommit    = ruleNamedCommit
	RuleReadToCommit   = ruleReadToCommit
	RuleLeaseWait      = ruleLeaseWait
	RuleLeaseSend      = ruleLeaseSend
	RuleException      = ruleException
	RuleLeaseStart     = ruleLeaseStart
	RuleLeaseFrozen    = ruleLeaseFrozen
	RuleConfirm        = ruleConfirm
	RuleSealed         = ruleSealed
)

// Break disables a rule in the range.
func (c *Config) Break(r Rule) { c.broken = r }

// Break disables a rule in the leases.
func (c *LeaseConfig) Break(r Rule) { c.broken = r }
