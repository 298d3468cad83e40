package sim

import (
	"github.com/quirelog/quire/internal/testing/sim/plane"
	"github.com/quirelog/quire/internal/testing/sim/world"
)

// Counts records how often each kind of event occurred, so that tests can check coverage.
type Counts struct {
	World   world.Counts
	Control plane.Counts

	Appended, Repeated, Refused, Unknown    int
	Claims, Grants, Rolls, Splits, Merges   int
	MemberChanges, LostDisks, Damaged       int
	HandOvers                               int
	Records, Reads, Resumed, Current, Trims int
	Sessions, Moved, Partial                int
	Gets, Unmet, Expired, Adds, Copied      int // caches and counters only
	KeyBatches, ValueLoads                  int
	// These events occur only in the scenario "transactions".
	Transactions, RejectedTransactions, HeldConditions, LateDeliveries int
	// Blocked counts the runs that ended without the final checks because a range had lost its majority.
	Blocked int
}

// Add adds d to c.
func (c *Counts) Add(d Counts) { world.Add(c, &d) }

// Missing returns the names of the events that never occurred.
func (c *Counts) Missing() []string {
	wanted := *c
	wanted.Blocked = 1 // do not report Blocked as missing: runs are not expected to lose a majority
	// These events occur only in the scenario "transactions", whose own test checks for them.
	wanted.Transactions, wanted.RejectedTransactions, wanted.HeldConditions, wanted.LateDeliveries = 1, 1, 1, 1
	return world.Missing(&wanted)
}

func (c Counts) String() string { return world.Text(&c) }
