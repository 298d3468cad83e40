// Package keyhistory sends random requests to a cache or counter topic, and checks that their history is linearizable.
//
// A history lists the clients' operations with their start times, end times and responses. It is linearizable if each
// operation can be assigned an instant between its start and end, such that the responses match a sequential
// execution. A write with an unknown outcome may take effect at any later instant, including after all other
// operations, so each such write can double the time that the check of its key takes.
package keyhistory

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/quirelog/quire/internal/state/keyindex"
)

// Verb is the type of an operation.
type Verb string

// The verbs. Add and Sum are for counters, and the others for caches.
const (
	Get    Verb = "get"
	Put    Verb = "put"
	Delete Verb = "delete"
	Add    Verb = "add"
	Sum    Verb = "sum"
)

// Outcome is what a client knows about the effect of an operation.
type Outcome string

// The outcomes. NoEffect is for failed reads, and for writes whose error promises that they were not applied.
const (
	Succeeded       Outcome = "succeeded"
	ConditionFailed Outcome = "condition failed"
	Unknown         Outcome = "unknown"
	NoEffect        Outcome = "no effect"
)

// Operation is a request and its response.
type Operation struct {
	Start, End time.Duration
	Verb       Verb
	Key        string
	IfAbsent   bool
	IfVersion  string
	Delta      int64

	Outcome Outcome
	// Value and Version are the ones read or written, or empty for a missing key. No value is written twice.
	Value, Version string
	Sum            int64
}

// Writes reports whether the operation is a put, a delete or an add.
func (op *Operation) Writes() bool { return op.Verb != Get && op.Verb != Sum }

// keyState is the model of one key. If a put's response was lost, the version is unknown until a get returns it.
type keyState struct {
	value, version string
	sum            int64
	newest         keyindex.Version // the highest known version, which outlives a delete
}

// step reports whether op's response is valid in state s, and returns the resulting state.
func (s keyState) step(op *Operation) (bool, keyState) {
	switch op.Verb {
	case Get:
		if s.value != "" && s.version == "" && op.Value == s.value {
			return s.withVersion(op.Version)
		}
		return op.Value == s.value && op.Version == s.version, s
	case Sum:
		return op.Sum == s.sum, s
	case Add:
		s.sum += op.Delta
		return op.Outcome == Unknown || op.Sum == s.sum, s
	}
	holds := (!op.IfAbsent || s.value == "") && (op.IfVersion == "" || op.IfVersion == s.version)
	switch {
	case op.Outcome == ConditionFailed:
		return !holds, s
	case !holds:
		return op.Outcome == Unknown, s
	}
	s.value, s.version = op.Value, ""
	if op.Version == "" {
		return true, s
	}
	return s.withVersion(op.Version)
}

// withVersion sets the version of the current value, and reports whether it is higher than all earlier ones.
func (s keyState) withVersion(text string) (bool, keyState) {
	v, err := keyindex.ParseVersion(text)
	increases := err == nil && v.Compare(s.newest) > 0
	s.version, s.newest = text, v
	return increases, s
}

var model = porcupine.Model{
	Init: func() any { return keyState{} },
	Step: func(state, op, _ any) (bool, any) { return state.(keyState).step(op.(*Operation)) },
}

// checkTimeout limits the search for a linearization of one key.
const checkTimeout = 30 * time.Second

// Check returns an error if the history of a topic is not linearizable, or if the check times out.
func Check(history []Operation) error {
	byKey := map[string][]porcupine.Operation{}
	for _, op := range history {
		if op.Outcome == NoEffect {
			continue
		}
		end := int64(op.End)
		if op.Outcome == Unknown {
			end = math.MaxInt64
		}
		byKey[op.Key] = append(byKey[op.Key], porcupine.Operation{Input: &op, Call: int64(op.Start), Return: end})
	}
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		ops := byKey[key]
		if porcupine.CheckOperationsTimeout(model, ops, checkTimeout) != porcupine.Ok {
			result, info := porcupine.CheckOperationsVerbose(model, ops, checkTimeout) // slower, so used only after a failure
			return fmt.Errorf("the %d operations on %s are not linearizable (%s):\n%s", len(ops), key, result, excerpt(ops, &info))
		}
	}
	return nil
}

// excerpt formats the operations around the end of the longest linearizable prefix.
func excerpt(ops []porcupine.Operation, info *porcupine.LinearizationInfo) string {
	longest := 0
	for _, partial := range info.PartialLinearizations()[0] {
		longest = max(longest, len(partial))
	}
	slices.SortStableFunc(ops, func(a, b porcupine.Operation) int { return cmp.Compare(a.Call, b.Call) })
	var text strings.Builder
	for _, op := range ops[max(0, longest-20):min(len(ops), longest+10)] {
		fmt.Fprintf(&text, "%+v\n", op.Input)
	}
	return text.String()
}
