package queue

import (
	"cmp"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
)

// MaxTalliedReasons limits the distinct reasons in a ReasonTally.
const MaxTalliedReasons = 1000

// ReasonCount is the number of jobs with one reason, and the time of the latest failure among them.
type ReasonCount struct {
	Reason string
	Count  uint64
	Latest ident.Timestamp
}

// ReasonTally counts dead letters or retries by reason in bounded memory. The zero value is ready to use.
type ReasonTally struct {
	// Other counts the jobs whose reasons first occurred when the tally was full.
	Other  uint64
	counts []ReasonCount
	index  map[string]int
}

// Add adds c to the tally.
func (t *ReasonTally) Add(c ReasonCount) {
	switch i, known := t.index[c.Reason]; {
	case known:
		t.counts[i].Count += c.Count
		t.counts[i].Latest = max(t.counts[i].Latest, c.Latest)
	case len(t.counts) == MaxTalliedReasons:
		t.Other += c.Count
	default:
		if t.index == nil {
			t.index = map[string]int{}
		}
		t.index[c.Reason], t.counts = len(t.counts), append(t.counts, c)
	}
}

// Counts returns the counts, the largest first.
func (t *ReasonTally) Counts() []ReasonCount {
	return slices.SortedFunc(slices.Values(t.counts), func(a, b ReasonCount) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.Reason, b.Reason))
	})
}
