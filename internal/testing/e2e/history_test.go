//go:build ci

package e2e

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
)

// A history lists the clients' key operations with their start times, end times and responses. It is
// linearizable if each operation can be assigned an instant between its start and end, such that the responses
// match a sequential execution. A write with an unknown outcome may take effect at any later instant, including
// after all other operations.

// verb is the type of a key operation.
type verb uint8

const (
	get verb = iota
	put
	remove
	add
	sum
)

func (v verb) String() string { return [...]string{"get", "put", "remove", "add", "sum"}[v] }

// keyRequest is the input of a key operation.
type keyRequest struct {
	key  string
	verb verb
	// value is the unique value of a put. absent and version are the write's conditions.
	value, version string
	absent         bool
	delta          int64
}

// reply is the output of a key operation. The history omits failed reads and writes that had no effect, except
// for writes whose condition failed.
type reply struct {
	outcome outcome
	// value is the result of a get, or empty if the key is absent. version is the version read or written.
	value, version string
	sum            int64
}

// content is the model's state for one key. If a put's response was lost, the version is unknown until a get
// returns it.
type content struct {
	value, version string
	sum            int64
}

// next reports whether a is a valid response to q in state c, and returns the resulting state.
func (c content) next(q *keyRequest, a *reply) (bool, content) {
	switch q.verb {
	case get:
		if c.value != "" && c.version == "" {
			c.version = a.version
		}
		return a.value == c.value && a.version == c.version, c
	case sum:
		return a.sum == c.sum, c
	case add:
		c.sum += q.delta
		return a.outcome == unknown || a.sum == c.sum, c
	}
	holds := (!q.absent || c.value == "") && (q.version == "" || q.version == c.version)
	switch {
	case a.outcome == no:
		return !holds, c
	case holds:
		return true, content{value: q.value, version: a.version}
	}
	return a.outcome == unknown, c
}

// newOperation builds a history entry. An operation with an unknown outcome never ends.
func newOperation(q keyRequest, from time.Duration, a reply, to time.Duration) porcupine.Operation {
	if a.outcome == unknown {
		to = math.MaxInt64
	}
	return porcupine.Operation{Input: &q, Call: int64(from), Output: &a, Return: int64(to)}
}

var keyModel = porcupine.Model{
	Partition: func(all []porcupine.Operation) (parts [][]porcupine.Operation) {
		at := map[string]int{}
		for _, op := range all {
			key := op.Input.(*keyRequest).key
			i, ok := at[key]
			if !ok {
				i = len(parts)
				at[key], parts = i, append(parts, nil)
			}
			parts[i] = append(parts[i], op)
		}
		return parts
	},
	Init: func() any { return content{} },
	Step: func(state, q, a any) (bool, any) { return state.(content).next(q.(*keyRequest), a.(*reply)) },
}

// linearizable returns an error if the history is not linearizable or the check times out.
func linearizable(all []porcupine.Operation) error {
	const limit = 30 * time.Second
	for _, part := range keyModel.Partition(all) {
		if porcupine.CheckOperationsTimeout(keyModel, part, limit) == porcupine.Ok {
			continue
		}
		res, info := porcupine.CheckOperationsVerbose(keyModel, part, limit) // slower, so used only after a failure
		return fmt.Errorf("key history is not linearizable (%s), %d operations:\n%s", res, len(part), stuck(part, &info))
	}
	return nil
}

// stuck formats the operations around the end of the longest linearizable prefix.
func stuck(part []porcupine.Operation, info *porcupine.LinearizationInfo) string {
	longest := 0
	for _, partial := range info.PartialLinearizations()[0] {
		longest = max(longest, len(partial))
	}
	slices.SortFunc(part, func(a, b porcupine.Operation) int { return int(a.Return/1000 - b.Return/1000) })
	text := ""
	for _, op := range part[max(0, longest-20):min(len(part), longest+10)] {
		q, a := op.Input.(*keyRequest), op.Output.(*reply)
		text += fmt.Sprintf("%v to %v: %v %+v: %+v\n", time.Duration(op.Call), time.Duration(op.Return), q.verb, *q, *a)
	}
	return text
}

func TestHistoriesAreCheckedForLinearizability(t *testing.T) {
	t.Parallel()
	wrote := func(from, to int, value, version string) porcupine.Operation {
		return newOperation(keyRequest{verb: put, value: value}, time.Duration(from), reply{outcome: yes, version: version}, time.Duration(to))
	}
	read := func(from, to int, value, version string) porcupine.Operation {
		return newOperation(keyRequest{verb: get}, time.Duration(from), reply{outcome: yes, value: value, version: version}, time.Duration(to))
	}
	lost := newOperation(keyRequest{verb: put, value: "lost"}, 1, reply{outcome: unknown}, 2)
	conditional := func(o outcome, q keyRequest) porcupine.Operation {
		q.verb, q.value = put, "c"
		return newOperation(q, 5, reply{outcome: o, version: "9"}, 6)
	}
	added := func(from, to int, o outcome, sum int64) porcupine.Operation {
		return newOperation(keyRequest{verb: add, delta: 1}, time.Duration(from), reply{outcome: o, sum: sum}, time.Duration(to))
	}
	for name, c := range map[string]struct {
		all  []porcupine.Operation
		want bool
	}{
		"a value is read":                      {[]porcupine.Operation{wrote(1, 2, "a", "1"), read(3, 4, "a", "1")}, true},
		"an old value is read":                 {[]porcupine.Operation{wrote(1, 2, "a", "1"), wrote(3, 4, "b", "2"), read(5, 6, "a", "1")}, false},
		"one of two at the same time":          {[]porcupine.Operation{wrote(1, 9, "a", "1"), wrote(1, 9, "b", "2"), read(10, 11, "a", "1")}, true},
		"a value goes back":                    {[]porcupine.Operation{wrote(1, 9, "a", "1"), read(2, 3, "a", "1"), read(4, 5, "", "")}, false},
		"a lost put comes late":                {[]porcupine.Operation{lost, read(3, 4, "", ""), read(5, 6, "lost", "1")}, true},
		"a lost put never comes":               {[]porcupine.Operation{lost, read(3, 4, "", "")}, true},
		"a lost put comes and goes":            {[]porcupine.Operation{lost, read(3, 4, "lost", "1"), read(5, 6, "", "")}, false},
		"a condition holds":                    {[]porcupine.Operation{wrote(1, 2, "a", "1"), conditional(yes, keyRequest{version: "1"})}, true},
		"a condition held that does not":       {[]porcupine.Operation{wrote(1, 2, "a", "1"), conditional(yes, keyRequest{absent: true})}, false},
		"a condition held of an old version":   {[]porcupine.Operation{wrote(1, 2, "a", "1"), wrote(3, 4, "b", "2"), conditional(yes, keyRequest{version: "1"})}, false},
		"a condition failed that holds":        {[]porcupine.Operation{wrote(1, 2, "a", "1"), conditional(no, keyRequest{version: "1"})}, false},
		"a condition failed by a put in doubt": {[]porcupine.Operation{lost, conditional(no, keyRequest{absent: true})}, true},
		"sums":                                 {[]porcupine.Operation{added(1, 2, yes, 1), added(3, 4, yes, 2)}, true},
		"a sum is answered twice":              {[]porcupine.Operation{added(1, 2, yes, 1), added(1, 4, yes, 1)}, false},
		"an add in doubt is in the sum":        {[]porcupine.Operation{added(1, 2, unknown, 0), added(3, 4, yes, 2)}, true},
		"a sum without an add":                 {[]porcupine.Operation{added(1, 2, yes, 1), added(3, 4, yes, 3)}, false},
	} {
		if err := linearizable(c.all); (err == nil) != c.want {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
	}
}
