package keyhistory

import (
	"cmp"
	"fmt"
	"slices"
	"sort"
	"time"

	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// Answer is the state of a key as returned to a client: the version of its value, if any, or a counter's sum
// and the version of its last delta.
type Answer struct {
	Found   bool
	Version keyindex.Version
	Sum     int64
}

// Op is a completed client request and its response.
type Op struct {
	User         int
	Key          string
	Change       *Change // nil for a get
	Began, Ended quorum.Instant
	Answer
}

func (op *Op) String() string {
	what := "a get"
	if op.Change != nil {
		what = fmt.Sprint("change ", op.Change.ID)
	}
	return fmt.Sprintf("%s of %s by user %d, from %v to %v, which heard %+v", what, op.Key, op.User,
		time.Duration(op.Began), time.Duration(op.Ended), op.Answer)
}

// observation is a key's state as returned to a client, with the time of the response. States are numbered: 2n
// is the state after the key's nth record, and 2n+1 the state after that record has expired.
type observation struct {
	ended quorum.Instant
	state int
}

// CheckLinearizable verifies that ops are linearizable for each key, using the log as the order of writes. In
// particular, no operation may return a state older than one that was returned before it started. It returns
// the number of operations that observed an expired value, and sorts ops by end time.
func (h *History) CheckLinearizable(ops []*Op) (expired int, err error) {
	slices.SortStableFunc(ops, func(a, b *Op) int { return cmp.Compare(a.Ended, b.Ended) })
	told := map[string][]observation{} // ascending in both time and state
	for _, op := range ops {
		known, least := told[op.Key], 0
		if n := sort.Search(len(known), func(i int) bool { return known[i].ended >= op.Began }); n > 0 {
			least = known[n-1].state
		}
		state := h.state(op, least)
		if err := h.check(op, state, least); err != nil {
			return expired, err
		}
		if state%2 == 1 {
			expired++
		}
		if n := len(known); n > 0 {
			state = max(state, known[n-1].state)
		}
		told[op.Key] = append(known, observation{op.Ended, state})
	}
	return expired, nil
}

// check returns an error if linearizability forbids the operation from returning the given state of its key.
// The "least" argument is the newest state that any client had observed before the operation started.
func (h *History) check(op *Op, state, least int) error {
	switch list := h.keys[op.Key]; {
	case state < 0:
		return fmt.Errorf("K7: %v: the result matches no state of the key in the log at or after state %d", op, least)
	case state < least:
		return fmt.Errorf("K7: %v: stale result: a client had seen a newer state before the operation started", op)
	case state > 1 && list[state/2-1].sent > op.Ended:
		return fmt.Errorf("K7: %v: the result comes from a write that was sent after the operation ended", op)
	case state > 1 && op.Sum != list[state/2-1].Sum || state == 0 && op.Sum != 0:
		return fmt.Errorf("I12: %v: the returned sum differs from the sum in the log", op)
	}
	return nil
}

// state returns the number of the key state that op observed, or -1 if there is no such state. If op found no
// value, it returns the first matching state that is not older than the given minimum.
func (h *History) state(op *Op, least int) int {
	list := h.keys[op.Key]
	if op.Version != (keyindex.Version{}) {
		i, ok := slices.BinarySearchFunc(list, op.Version, func(x Value, v keyindex.Version) int { return x.Version.Compare(v) })
		if !ok || op.Found == list[i].change.Remove {
			return -1
		}
		return 2 * (i + 1)
	}
	for state := least; state <= 2*len(list)+1; state++ {
		i := state/2 - 1
		switch {
		case state == 0:
			return 0
		case i < 0:
		case state%2 == 0 && list[i].change.Remove, state%2 == 1 && list[i].expired:
			return state
		}
	}
	return -1
}
