//go:build simruntime

package clustersim

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

// tools/simulate --help describes these flags.
var (
	seed           = flag.Uint64("seed", 1, "the seed; run one test per process")
	trace          = flag.Bool("trace", false, "print faults, client errors and the brokers' logs")
	stormTime      = flag.Duration("storm", 30*time.Second, "how long faults overlap")
	maxSkew        = flag.Duration("skew", 365*24*time.Hour, "the largest step of a clock")
	onlyNodes      = flag.Int("nodes", 0, "replaces the seed's number of nodes")
	onlyFaults     = flag.String("faults", "", "replaces the seed's faults: a list with commas, or none")
	onlyOperations = flag.String("operations", "", "replaces the seed's operations")
	onlyWorkloads  = flag.String("workloads", "", "replaces the seed's workloads")
	onlyTraits     = flag.String("mix", "", "replaces the traits of the workload mix, and adds that workload")
	onlySequel     = flag.String("sequel", "", "replaces the lasting fault or the maintenance that follows the storm")
	with           = flag.String("with", "", "traits that the workload mix has beside those that it draws")
	without        = flag.String("without", "", "faults, operations, workloads, traits and sequels to leave out")
	samplePlans    = flag.Uint64("sample-plans", 0, "print the features of this many plans, and run nothing")
)

func TestMain(m *testing.M) {
	flag.Parse()
	if err := checkFlags(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
	if *samplePlans > 0 {
		for seed := range *samplePlans {
			printFeatures(newPlan(seed).features())
		}
		return
	}
	slog.SetDefault(slog.New(slog.DiscardHandler)) // workers log the failures that workloads inject, which would bury a violation
	os.Exit(m.Run())
}

func checkFlags() error {
	switch {
	case *onlyNodes != 0 && (*onlyNodes < 3 || *onlyNodes > 7):
		return fmt.Errorf("--nodes must be between 3 and 7, got %d", *onlyNodes)
	case *stormTime < 0:
		return fmt.Errorf("--storm must not be negative, got %v", *stormTime)
	case *maxSkew < time.Second:
		return fmt.Errorf("--skew must be at least 1s, got %v", *maxSkew)
	case len(splitList(*onlySequel)) > 1:
		return fmt.Errorf("--sequel takes one name, got %q", *onlySequel)
	}
	return errors.Join(
		checkList("faults", *onlyFaults, namesOf(faults)),
		checkList("operations", *onlyOperations, namesOf(operations)),
		checkList("workloads", *onlyWorkloads, namesOf(workloads)),
		checkTraits(*onlyTraits),
		checkList("with", *with, traitNames()),
		checkList("sequel", *onlySequel, sequelNames()),
		checkList("without", *without, slices.Concat(namesOf(faults), namesOf(operations), namesOf(workloads), traitNames(), namesOf(maintenance))))
}

func checkList(option, list string, known []string) error {
	for _, name := range splitList(list) {
		if !slices.Contains(known, name) {
			return fmt.Errorf("--%s has the unknown name %q; use none, or %s", option, name, strings.Join(known, ", "))
		}
	}
	return nil
}

func splitList(list string) []string {
	if list == "" || list == "none" {
		return nil
	}
	return strings.Split(list, ",")
}

func namesOf[T any](table map[string]T) []string { return slices.Sorted(maps.Keys(table)) }

// plan is the configuration of one run.
type plan struct {
	nodes                         int
	faults, operations, workloads []string
	traits                        traits // of the workload "mix"
	sequel                        string
	// These are the mean pauses between two faults, two operations, and two requests of a client.
	faultGap, operationGap, pace  time.Duration
	latency, syncTime, segmentAge time.Duration
	// ballast is the BallastReserve and MinFreeBytes of the stores, or zero for no ballast. Only a store that has one defers writes.
	ballast int64
	// These are broker settings. Zero selects the default.
	snapshotBytes, cacheBytes   int64
	catalogLogBytes             int64
	deduplicationBytes          int64
	busyQueueRate, backlogBytes int
	keyMapBytes                 int64
	recoveryInterval            time.Duration
	// preempt lets the brokers' goroutines overtake each other at locks.
	preempt bool
	// allServers adds the HTTP, Redis and Kafka servers to the native one.
	allServers bool
	// spreadLeaders lets the brokers spread the leaders, as in production. Most scripts need to choose them instead.
	spreadLeaders bool
}

func (p plan) String() string {
	return fmt.Sprintf("nodes=%d faults=%s operations=%s workloads=%s mix=%s sequel=%s latency=%v sync=%v segment-age=%v preempt=%t", p.nodes,
		strings.Join(p.faults, ","), strings.Join(p.operations, ","), strings.Join(p.workloads, ","), strings.Join(p.traits, ","),
		p.sequel, p.latency, p.syncTime, p.segmentAge, p.preempt)
}

// mixWeight makes about half of the seeds run the workload "mix", which has the most variants.
const mixWeight = 13

// newPlan draws a seed's plan. Most seeds enable only a few features, because one client's traffic can hide another's
// stall, and one fault can mask another. Some run all workloads together.
func newPlan(seed uint64) plan {
	r := rand.New(rand.NewPCG(seed, 1))
	of := func(unit time.Duration, n ...time.Duration) time.Duration { return unit * oneOf(r, n...) }
	workloadCount := 1 + r.IntN(3)
	if r.IntN(40) == 0 {
		workloadCount = math.MaxInt
	}
	p := plan{
		nodes:            cmp.Or(*onlyNodes, oneOf(r, 3, 3, 3, 3, 3, 3, 4, 5)),
		faults:           subset(r, namesOf(faults), r.IntN(10), *onlyFaults),
		operations:       subset(r, append(namesOf(operations), "split", "split", "merge"), r.IntN(9), *onlyOperations),
		workloads:        slices.Compact(subset(r, slices.Concat(namesOf(workloads), []string{"quiet"}, slices.Repeat([]string{"mix"}, mixWeight)), workloadCount, *onlyWorkloads)),
		sequel:           strings.Join(subset(r, sequelNames(), 1, *onlySequel), ""),
		faultGap:         of(time.Second, 1, 2, 4),
		operationGap:     of(time.Millisecond, 300, 1000, 4000),
		pace:             of(time.Millisecond, 150, 300, 700),
		latency:          of(time.Microsecond, 200, 2000, 10000),
		syncTime:         of(time.Millisecond, 1, 5, 30),
		segmentAge:       of(time.Second, 2, 10, 3600),
		snapshotBytes:    oneOf[int64](r, 0, 4<<10),
		cacheBytes:       oneOf[int64](r, 0, 4<<10),
		busyQueueRate:    oneOf(r, 0, 0, 2),
		preempt:          oneOf(r, false, true, true),
		recoveryInterval: of(time.Second, 0, 0, 0, 0, 0, 20),
		allServers:       true,
		spreadLeaders:    true,
	}
	if r.IntN(plannedShare) == 0 {
		p.drawPlanned(r)
	}
	p.drawMix(r)
	p.ballast = oneOf[int64](r, 0, 64<<10)
	p.pace = min(p.pace*time.Duration(max(1, len(p.workloads))), maxPause/2)
	return p
}

// One in plannedShare seeds has only planned faults, so that every stale receipt in it is a violation.
const plannedShare = 5

// drawPlanned replaces the faults and the sequel with planned ones, and adds a workload that always holds leases.
func (p *plan) drawPlanned(r *rand.Rand) {
	p.faults = subset(r, slices.Clone(plannedFaults), 2+r.IntN(3), *onlyFaults)
	if *onlyOperations == "" {
		p.operations = slices.DeleteFunc(p.operations, func(name string) bool { return name == "upgrade" })
	}
	p.sequel = strings.Join(subset(r, slices.Clone(plannedSequels), 1, *onlySequel), "")
	p.workloads = slices.Compact(subset(r, append(p.workloads, "leases"), math.MaxInt, *onlyWorkloads))
	if !p.hasOnlyPlannedFaults() {
		p.nodes = cmp.Or(*onlyNodes, 4)
	}
}

// hasOnlyPlannedFaults reports whether the storm must end no lease. While one of three nodes is drained, a range has two replicas.
// A full disk, which has no reserve here, then costs the majority.
func (p *plan) hasOnlyPlannedFaults() bool {
	if p.nodes == 3 && slices.Contains(p.faults, "fulldisk") && slices.Contains(p.operations, "drain") {
		return false
	}
	return !slices.ContainsFunc(p.faults, func(name string) bool { return !slices.Contains(plannedFaults, name) })
}

// drawMix draws the traits of the workload "mix", if the plan has it, and the broker settings that they imply.
func (p *plan) drawMix(r *rand.Rand) {
	if p.traits = drawTraits(r); *onlyTraits != "" {
		p.traits = splitList(*onlyTraits)
		p.workloads = slices.Compact(slices.Sorted(slices.Values(append(p.workloads, "mix"))))
	}
	if !slices.Contains(p.workloads, "mix") {
		p.traits = nil
		return
	}
	if p.traits.has("jobs") {
		p.busyQueueRate = 0
	}
	if p.traits.has("sharded-jobs") {
		p.busyQueueRate = 2
	}
	if p.traits.has("small-key-map") {
		p.keyMapBytes = 1 << 10
	}
	if p.traits.has("small-backlog") {
		p.backlogBytes = 4 << 10
	}
}

func oneOf[T any](r *rand.Rand, list ...T) T { return list[r.IntN(len(list))] }

// subset returns n of the names in sorted order, or the list in override. It always draws the same random numbers, so
// a flag changes only its own part of the plan.
func subset(r *rand.Rand, names []string, n int, override string) []string {
	r.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	if names = names[:min(n, len(names))]; override != "" {
		names = splitList(override)
	}
	slices.Sort(names)
	return slices.DeleteFunc(names, func(name string) bool { return slices.Contains(splitList(*without), name) })
}
