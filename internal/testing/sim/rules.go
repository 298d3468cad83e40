package sim

import (
	"fmt"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/replication/quorum"
)

// rule identifies a protocol rule that a run disables, to show that the simulation detects the resulting bug.
// This type covers the rules of clients, disks and the control plane. Replication and leader rules are disabled
// inside internal/replication/quorum and internal/replication/leader, which requires the guards build tag.
type rule uint8

const (
	ruleNone rule = iota
	ruleSession
	ruleFloor
	rulePrev
	ruleParents
	ruleGap
	ruleNegative
	ruleIdentity
	ruleCompare
	ruleBarrier
	ruleContext
	ruleRetired
	ruleOwnWork
	ruleForkOnce
	ruleChild
	ownRules
)

// ruleNames maps this package's rules to their names in docs/rules.md.
var ruleNames = [ownRules]string{
	ruleSession:  "P each run of a producer has a session of its own",
	ruleFloor:    "P a floor passes only what is settled",
	rulePrev:     "P what was given up above the floor may still come",
	ruleParents:  "S2 a range is read when those before it are",
	ruleGap:      "S2 a cursor into what is gone gets a gap",
	ruleNegative: "S3 a cursor is refused after a linearizable look",
	ruleIdentity: "C1 a store that lost its disk is another one",
	ruleCompare:  "C2 a command compares what its proposer has read",
	ruleBarrier:  "C2 a look at the catalog is linearizable",
	ruleContext:  "C5 a context of a read is used once",
	ruleRetired:  "D7 a file goes when a command retires it",
	ruleOwnWork:  "I19 what a crash left in the page cache is made durable",
	ruleForkOnce: "C3 a group is forked once",
	ruleChild:    "C3 a look that finds a split goes on at the child",
}

// externalRule is a rule that is disabled through another package's configuration.
type externalRule struct {
	name string
	// topic is the topic type that exercises the rule. Zero means a log.
	topic  catalog.TopicType
	rng    func(*quorum.Config)
	leases func(*quorum.LeaseConfig)
	lead   func(*leader.Config)
}

// Rules returns the names of the rules that can be disabled in this build.
func Rules() []string {
	names := slices.Clone(ruleNames[1:])
	for i := range externalRules {
		names = append(names, externalRules[i].name)
	}
	return names
}

// NeedsTag reports whether disabling the named rule requires the guards build tag.
func NeedsTag(name string) bool { return name != "" && !slices.Contains(ruleNames[:], name) }

// breakRule disables the named rule for this run.
func (s *sim) breakRule(name string) error {
	if name == "" {
		return nil
	}
	if i := slices.Index(ruleNames[:], name); i > 0 {
		s.rule = rule(i)
		return nil
	}
	i := slices.IndexFunc(externalRules, func(t externalRule) bool { return t.name == name })
	if i < 0 {
		return fmt.Errorf("unknown rule %q; replication and leader rules need the build tag guards", name)
	}
	if s.disabled = externalRules[i]; s.cfg.Type == 0 {
		s.cfg.Type = s.disabled.topic
	}
	return nil
}

// rulesIntact reports whether the run has all rules enabled, in which case internal errors count as violations.
func (s *sim) rulesIntact() bool { return s.cfg.Broken == "" }

func (s *sim) leaseConfig(self catalog.Owner) quorum.LeaseConfig {
	c := quorum.LeaseConfig{Self: self}
	if s.disabled.leases != nil {
		s.disabled.leases(&c)
	}
	return c
}

func (s *sim) rangeConfig(id ident.RangeID, n *node) quorum.Config {
	c := quorum.Config{
		Range: id, Self: n.owner(), Leases: n.leases, Heartbeat: s.timing.heartbeat, Retry: s.timing.retry,
		MaxUncommittedBytes: 16 << 10, MaxInflightBytes: 4 << 10, MaxRetainedBytes: 4 << 10, MaxMessageBytes: 1200,
		MaxWriteBytes: 8 << 10,
	}
	if s.disabled.rng != nil {
		s.disabled.rng(&c)
	}
	return c
}

func (s *sim) leaderConfig(p *rangeDriver, cr *catalog.Range) leader.Config {
	c := leader.Config{
		Range: p.id, Self: p.n.owner(), Env: leaderEnv{p}, QueueBudget: p.n.waiting, SnapshotBytes: 8 << 10,
		SegmentBytes: p.n.s.oracle.rollBytes, CompactionChunkBytes: 500,
	}
	if cr != nil {
		c.KeyRange = cr.KeyRange
	}
	if s.disabled.lead != nil {
		s.disabled.lead(&c)
	}
	return c
}
