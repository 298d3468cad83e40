package keyhistory

import (
	"testing"
	"time"

	"github.com/quirelog/quire/internal/state/keyindex"
)

func TestCheckAcceptsOnlyLinearizableHistories(t *testing.T) {
	v1, v2, v3 := keyindex.Version{Epoch: 1}.String(), keyindex.Version{Epoch: 2}.String(), keyindex.Version{Epoch: 3}.String()
	put := func(start, end time.Duration, value, version string) Operation {
		return Operation{Start: start, End: end, Verb: Put, Outcome: Succeeded, Value: value, Version: version}
	}
	get := func(start, end time.Duration, value, version string) Operation {
		return Operation{Start: start, End: end, Verb: Get, Outcome: Succeeded, Value: value, Version: version}
	}
	putIf := func(version string, o Outcome) Operation {
		return Operation{Start: 5, End: 6, Verb: Put, IfAbsent: version == "", IfVersion: version, Outcome: o, Value: "c", Version: v3}
	}
	add := func(start, end time.Duration, o Outcome, sum int64) Operation {
		return Operation{Start: start, End: end, Verb: Add, Delta: 1, Outcome: o, Sum: sum}
	}
	first, second := put(1, 2, "a", v1), put(3, 4, "b", v2)
	unknown := Operation{Start: 1, End: 2, Verb: Put, Outcome: Unknown, Value: "x"}
	rejected := Operation{Start: 1, End: 2, Verb: Put, Outcome: NoEffect, Value: "x"}
	deleted := Operation{Start: 3, End: 4, Verb: Delete, Outcome: Succeeded}

	for name, history := range map[string][]Operation{
		"read of the last value":        {first, get(3, 4, "a", v1)},
		"concurrent puts":               {put(1, 9, "a", v2), put(1, 9, "b", v1), get(10, 11, "a", v2)},
		"unknown put applies late":      {unknown, get(3, 4, "", ""), get(5, 6, "x", v1)},
		"unknown put never applies":     {unknown, get(3, 4, "", "")},
		"unknown put fails a condition": {unknown, putIf("", ConditionFailed)},
		"condition holds":               {first, putIf(v1, Succeeded)},
		"deleted key is absent":         {first, deleted, putIf("", Succeeded)},
		"sums":                          {add(1, 2, Succeeded, 1), add(3, 4, Succeeded, 2)},
		"unknown add counts":            {add(1, 2, Unknown, 0), add(3, 4, Succeeded, 2)},
	} {
		if err := Check(history); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	for name, history := range map[string][]Operation{
		"stale read":                    {first, second, get(5, 6, "a", v1)},
		"value disappears":              {put(1, 9, "a", v1), get(2, 3, "a", v1), get(4, 5, "", "")},
		"unknown put is undone":         {unknown, get(3, 4, "x", v1), get(5, 6, "", "")},
		"rejected put applies":          {rejected, get(3, 4, "x", v1)},
		"if-absent overwrites":          {first, putIf("", Succeeded)},
		"old version matches":           {first, second, putIf(v1, Succeeded)},
		"current version mismatches":    {first, putIf(v1, ConditionFailed)},
		"version reused after a delete": {first, deleted, put(5, 6, "b", v1)},
		"add is lost":                   {add(1, 2, Succeeded, 1), add(1, 4, Succeeded, 1)},
		"add counts twice":              {add(1, 2, Succeeded, 1), add(3, 4, Succeeded, 3)},
	} {
		if Check(history) == nil {
			t.Errorf("%s: the history was accepted", name)
		}
	}
}
