//go:build guards

package leader

// Rule is a safety rule that a simulation can disable. It exists only under the build tag guards, so a released
// binary cannot disable one.
type Rule = rule

// The rules that can be disabled.
const (
	RuleRetry        = ruleRetry
	RulePartial      = rulePartial
	RuleOrder        = ruleOrder
	RuleFenced       = ruleFenced
	RuleEarlyAnswer  = ruleEarlyAnswer
	RuleDiscard      = ruleDiscard
	RuleSnapshot     = ruleSnapshot
	RuleInherit      = ruleInherit
	RuleMerge        = ruleMerge
	RuleParentOwner  = ruleParentOwner
	RuleKeepState    = ruleKeepState
	RuleKeyAppended  = ruleKeyAppended
	RuleKeyCommitted = ruleKeyCommitted
	RuleKeyWait      = ruleKeyWait
	RuleKeyTick      = ruleKeyTick
	RuleKeyCurrent   = ruleKeyCurrent
	RuleKeyRefusal   = ruleKeyRefusal
	RuleKeyDiscard   = ruleKeyDiscard
	RuleKeyInherit   = ruleKeyInherit
	RuleKeyCopy      = ruleKeyCopy
	RuleKeySharers   = ruleKeySharers
	RuleKeyOrder     = ruleKeyOrder
	RuleSumAppended  = ruleSumAppended
)

// Break disables a rule in the leader.
func (c *Config) Break(r Rule) { c.broken = r }
