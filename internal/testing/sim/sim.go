// Package sim is a deterministic simulation of whole clusters. A run uses one goroutine and derives every event
// from one seed, so it can be replayed exactly.
//
// The simulation drives the production state machines: quorum replicates ranges, leader deduplicates writes and
// indexes keys, multiraft replicates the catalog, cursors orders reads, and planner places segments and voters.
// In the scenario "transactions", outbox also relays the effects of transactions.
// Only the environment, the clients and the oracle are specific to the simulation. The network delays, drops,
// duplicates and reorders messages, and partitions in one or both directions. Disks lose unsynced writes, fail,
// fill up and hang. Clocks drift and jump. Processes crash, pause, and restart with or without their disk.
//
// A run has two phases. In the first, clients read and write while faults are injected. An oracle with a global
// view checks the invariants of docs/rules.md after each step and stops the run at the first violation. In the
// second phase the faults stop and the cluster must make progress within a time limit. The oracle then compares
// the whole log, key by key, with the responses that clients received.
//
// To show that these checks can detect a bug, a run can disable one protocol rule; see [Config] and [Rules].
//
// Only tests and internal/testing/sim/cmd use this package.
package sim

import (
	"cmp"
	"fmt"
	"runtime/debug"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/testing/sim/world"
)

// Config describes one simulation run.
type Config struct {
	Seed uint64
	// Faults is the length of the fault phase in simulated time. The default is 60 s.
	Faults time.Duration
	// Broken is the name of a protocol rule to disable, to check that the simulation detects the resulting bug.
	// The Rules function lists the names.
	Broken string
	// Type is the topic's type. Caches and counters get key reads and writes in addition to the normal
	// workload. The default is a log, unless the run disables a protocol rule that only another topic type
	// exercises.
	Type catalog.TopicType
	// Scenario selects a mix of faults; see Scenarios. The default mix has every kind of fault.
	Scenario string
	// Trace records the most recent events in the Violation.
	Trace bool
}

// Violation is the error returned when a run breaks an invariant or fails to make progress.
type Violation struct {
	Seed  uint64
	What  string
	Trace []string
}

func (v *Violation) Error() string { return fmt.Sprintf("seed %d: %s", v.Seed, v.What) }

// timing holds the protocol intervals of a run. Most runs use short intervals to fit more events into a
// simulated second; the others use production values.
type timing struct {
	heartbeat, retry time.Duration
	raftTick         time.Duration
	lease            time.Duration // lease renewal interval
	dead             time.Duration // silence after which a node is considered dead
}

type sim struct {
	*world.World
	cfg      Config
	scenario scenario
	rule     rule
	disabled externalRule // the disabled rule, if it belongs to another package

	nodes   []*node
	timing  timing
	topic   ident.TopicID
	name    catalog.Name
	lostAt  quorum.Instant // time of the most recent disk loss
	stopped bool           // clients have stopped creating records

	// old is a leader that may have been deposed without knowing it. Clients favor it until about oldUntil, to
	// provoke stale reads.
	old      *node
	oldUntil quorum.Instant

	writers []*writer
	users   []*user
	readers []*reader
	stores  []*stateStore
	oracle  *oracle
	counts  Counts
}

// Run simulates one cluster and returns its event counts. If the cluster misbehaves, the error is a *Violation.
func Run(cfg Config) (Counts, error) {
	if cfg.Faults == 0 {
		cfg.Faults = time.Minute
	}
	if _, ok := scenarios[cfg.Scenario]; !ok {
		return Counts{}, fmt.Errorf("scenario must be one of %q, got %q", Scenarios(), cfg.Scenario)
	}
	s := newSim(cfg)
	if err := s.breakRule(cfg.Broken); err != nil {
		return s.counts, err
	}
	err := s.simulate(cfg.Faults)
	return s.counts, err
}

func newSim(cfg Config) *sim {
	s := &sim{World: world.New(cfg.Seed), cfg: cfg, scenario: scenarios[cfg.Scenario]}
	s.Tracing = cfg.Trace
	return s
}

// simulate runs the fault phase and then the final checks. It converts errors and panics into a *Violation.
func (s *sim) simulate(faults time.Duration) (err error) {
	s.cfg.Type = cmp.Or(s.cfg.Type, catalog.Log)
	defer func() {
		s.counts.World = s.World.Counts
		what := ""
		switch r := recover().(type) {
		case nil:
			if err == nil {
				return
			}
			what = err.Error()
		case world.Broken:
			what = string(r)
		default:
			what = fmt.Sprintf("%v\n%s", r, debug.Stack())
		}
		err = &Violation{s.cfg.Seed, what, s.Trace}
	}()
	s.bootstrap()
	s.Run(quorum.Instant(faults))
	return s.finishRun()
}
