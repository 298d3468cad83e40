package sim

import (
	"github.com/quirelog/quire/internal/sim/plane"
	"github.com/quirelog/quire/internal/sim/world"
)

// Counts show that runs met what they are for.
type Counts struct {
	World   world.Counts
	Control plane.Counts

	Appended, Repeated, Refused, Unknown    int
	Claims, Grants, Rolls, Splits, Merges   int
	MemberChanges, LostDisks, Damaged       int
	HandOvers                               int
	Records, Reads, Resumed, Current, Trims int
	Sessions, Moved, Partial                int
	Gets, Unmet, Expired, Adds, Copied      int // of caches and counters
	// Blocked counts the runs that ended without the final checks because a range had lost its majority.
	Blocked int
}

// Add sums counts.
func (c *Counts) Add(d Counts) { world.Add(c, &d) }

// Missing names what did not happen.
func (c *Counts) Missing() []string {
	wanted := *c
	wanted.Blocked = 1 // not a goal of any run
	return world.Missing(&wanted)
}

func (c Counts) String() string { return world.Text(&c) }
