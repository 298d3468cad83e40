package sim

import (
	"maps"
	"slices"
	"time"
)

// faultKind is a kind of fault that sim.fault can inject.
type faultKind uint8

const (
	faultPartition faultKind = iota
	faultLinks               // cut random links
	faultIsolate
	faultHeal
	faultCrash
	faultPower // crash all nodes
	faultPause
	faultDiskHang
	faultDiskFull
	faultDiskError
	faultClockJump
	faultDiskLoss
	faultTakeover // a node takes over a range from a healthy leader
	faultContest  // see contestLeader
)

// scenario biases a run towards certain events. Some rules matter only after a rare sequence of faults, and a
// scenario makes that sequence likely enough for a short search to find it.
type scenario struct {
	// sizes and faults are sampled uniformly, so repeating an element makes it more likely.
	sizes  []int // number of nodes
	faults []faultKind
	// maxFaultInterval limits a run's typical time between faults, and maxChangeInterval the time between
	// splits, merges and rolls.
	maxFaultInterval, maxChangeInterval time.Duration
	// transactions adds state stores whose relays deliver effects to the topic.
	transactions bool
}

// scenarios holds the scenarios by name. The default has the empty name.
var scenarios = map[string]scenario{
	"": {
		sizes: []int{1, 3, 3, 3, 4, 5, 5},
		faults: []faultKind{
			faultPartition, faultPartition, faultLinks, faultIsolate, faultHeal, faultHeal, faultHeal, faultHeal,
			faultCrash, faultCrash, faultCrash, faultPower, faultPause, faultPause, faultDiskHang, faultDiskFull,
			faultDiskError, faultClockJump, faultDiskLoss, faultTakeover, faultContest, faultContest, faultContest,
		},
		maxFaultInterval: 2 * time.Second, maxChangeInterval: 3 * time.Second,
	},
	// Leadership moves between nodes whose wall clocks disagree.
	"clocks": {
		sizes:            []int{3},
		faults:           []faultKind{faultClockJump, faultClockJump, faultContest, faultTakeover, faultHeal, faultHeal},
		maxFaultInterval: 300 * time.Millisecond, maxChangeInterval: 3 * time.Second,
	},
	// Relays deliver transactions to ranges that often change, under every kind of fault.
	"transactions": {
		sizes: []int{1, 3, 3, 3, 5},
		faults: []faultKind{
			faultPartition, faultLinks, faultIsolate, faultHeal, faultHeal, faultHeal, faultHeal, faultCrash, faultCrash,
			faultPower, faultPause, faultDiskHang, faultDiskFull, faultDiskFull, faultDiskError, faultClockJump,
			faultDiskLoss, faultTakeover, faultTakeover, faultContest,
		},
		maxFaultInterval: 2 * time.Second, maxChangeInterval: 600 * time.Millisecond, transactions: true,
	},
	// A cluster of 100 nodes. Most faults target the few nodes that hold a replica or are voters.
	"large": {
		sizes: []int{100},
		faults: []faultKind{
			faultPartition, faultLinks, faultIsolate, faultHeal, faultHeal, faultHeal, faultHeal, faultCrash, faultCrash,
			faultCrash, faultPower, faultPause, faultPause, faultDiskHang, faultDiskFull, faultDiskError, faultClockJump,
			faultDiskLoss, faultTakeover, faultContest,
		},
		maxFaultInterval: 2 * time.Second, maxChangeInterval: time.Second,
	},
	// Leaders lose the control plane while they roll, split or merge.
	"rolls": {
		sizes:            []int{3, 5},
		faults:           []faultKind{faultLinks, faultPartition, faultPause, faultHeal, faultHeal},
		maxFaultInterval: 600 * time.Millisecond, maxChangeInterval: 300 * time.Millisecond,
	},
}

// Scenarios returns the names that Config.Scenario accepts, apart from the empty default.
func Scenarios() []string { return slices.Sorted(maps.Keys(scenarios))[1:] }
