// Package sim runs whole clusters in one goroutine, all that happens drawn from one
// seed. It drives the code that ships: quorum replicates the ranges and leader leads them,
// with all that it knows of producers and keys; consensus has the catalog, lineage orders
// what readers get, reconcile places segments and votes. Around them are a network that delays, loses, repeats and reorders and that is
// cut one way or both, disks that lose what is not synced, fail, fill and hang, clocks that
// drift and jump, and processes that crash, pause, and return with their disk or without.
//
// What always holds: a run of a seed is the same each time, and an oracle that sees
// everything at once stops it when an invariant is broken. At the end the faults
// cease, the cluster has to make progress within a bound, and the whole log is
// compared with what clients were told, key by key. What is only here is the world (disks,
// network, clocks, faults), the clients and the oracle.
//
// Only tests and internal/sim/cmd use it.
package sim

import (
	"cmp"
	"fmt"
	"runtime/debug"
	"time"

	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/quorum"
	"github.com/quirelog/quire/internal/sim/world"
)

// Config says what to run.
type Config struct {
	Seed uint64
	// Faults is for how long there are faults, in simulated time. Default 60 s.
	Faults time.Duration
	// Broken is the name of a rule that is not kept; see Rules.
	Broken string
	// Type is that of the topic: caches and counters are read and written by key beside
	// all else. Default is a log, or what the rule in Broken is about.
	Type catalog.TopicType
	// Trace has the last events kept for the error.
	Trace bool
}

// Violation is a broken promise.
type Violation struct {
	Seed  uint64
	What  string
	Trace []string
}

func (v *Violation) Error() string { return fmt.Sprintf("seed %d: %s", v.Seed, v.What) }

// timing is how fast things go in a run. Short times make more happen in a second,
// the product's own are tried as well.
type timing struct {
	heartbeat, retry time.Duration
	raftTick         time.Duration
	lease            time.Duration // how often they are renewed
	dead             time.Duration // silence after which a node is taken for dead
}

type sim struct {
	*world.World
	cfg   Config
	rule  rule
	taken taken // a rule of another package that is not kept

	nodes   []*node
	timing  timing
	topic   ident.TopicID
	name    catalog.Name
	lostAt  quorum.Instant // when a disk was lost last
	stopped bool           // nothing new is appended

	// old, until a time, is a leader that another one may have followed.
	old      *node
	oldUntil quorum.Instant

	writers []*writer
	users   []*user
	readers []*reader
	oracle  *oracle
	counts  Counts
}

// Run lets a cluster live. An error about it is a *Violation.
func Run(cfg Config) (Counts, error) {
	if cfg.Faults == 0 {
		cfg.Faults = time.Minute
	}
	s := newSim(cfg)
	if err := s.breakRule(cfg.Broken); err != nil {
		return s.counts, err
	}
	err := s.live(cfg.Faults)
	return s.counts, err
}

func newSim(cfg Config) *sim {
	s := &sim{World: world.New(cfg.Seed), cfg: cfg}
	s.Tracing = cfg.Trace
	return s
}

// live is the whole life of a cluster: faults, then calm.
func (s *sim) live(faults time.Duration) (err error) {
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
	s.found()
	s.Run(quorum.Instant(faults))
	return s.settle()
}
