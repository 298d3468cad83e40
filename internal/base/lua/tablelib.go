package lua

import (
	"slices"
	"sort"
)

func tableLibrary() *Table {
	return Library(map[string]Native{
		"concat": tableConcat, "insert": tableInsert, "remove": tableRemove, "sort": tableSort, "maxn": tableMaxn,
		"getn": func(th *Thread, args []Value) []Value { return one(float64(th.tableArg(args, 0).Len())) },
	}, nil)
}

func tableConcat(th *Thread, args []Value) []Value {
	t, separator, out := th.tableArg(args, 0), "", buffer{th: th}
	if nth(args, 1) != nil {
		separator = th.stringArg(args, 1)
	}
	for i, last := th.optionalInt(args, 2, 1), th.optionalInt(args, 3, t.Len()); i <= last; i++ {
		th.Charge(4)
		s, ok := ToString(t.At(i))
		if !ok {
			th.Fail("invalid value (%s) at index %d in table for 'concat'", TypeName(t.At(i)), i)
		}
		if out.add(s); i < last {
			out.add(separator)
		}
	}
	return one(out.String())
}

func tableInsert(th *Thread, args []Value) []Value {
	t := th.tableArg(args, 0)
	at := t.Len() + 1
	if len(args) == 3 {
		at = th.intArg(args, 1)
	} else if len(args) != 2 {
		th.Fail("wrong number of arguments to 'insert'")
	}
	for i := t.Len() + 1; i > at; i-- {
		th.Charge(2)
		th.Set(t, float64(i), t.At(i-1))
	}
	th.Set(t, float64(at), args[len(args)-1])
	return nil
}

func tableRemove(th *Thread, args []Value) []Value {
	t := th.tableArg(args, 0)
	at := th.optionalInt(args, 1, t.Len())
	if th.checkWritable(t); at < 1 || at > t.Len() {
		return nil
	}
	th.Charge((t.Len() - at) * slotBytes / bytesPerStep)
	removed := t.array[at-1]
	t.array = slices.Delete(t.array, at-1, at)
	t.trim()
	return one(removed)
}

func tableMaxn(th *Thread, args []Value) []Value {
	t := th.tableArg(args, 0)
	highest := float64(t.Len())
	th.Charge(len(t.entries))
	for _, e := range t.entries {
		if n, ok := e.key.(float64); ok && e.value != nil {
			highest = max(highest, n)
		}
	}
	return one(highest)
}

// tableSort sorts a copy of the array, because the comparison function may modify the table.
func tableSort(th *Thread, args []Value) []Value {
	t, compare := th.tableArg(args, 0), nth(args, 1)
	th.checkWritable(t)
	th.Allocate(slotBytes * t.Len())
	values := slices.Clone(t.array)
	const sortFrameBytes = 16 << 10
	th.enter(sortFrameBytes)
	sort.Slice(values, func(i, j int) bool {
		if th.Charge(4); compare != nil {
			return isTrue(first(th.Call(compare, values[i], values[j])))
		}
		return th.less(values[i], values[j], false)
	})
	th.stackBytes -= sortFrameBytes
	for i, v := range values {
		th.Set(t, float64(i+1), v)
	}
	return nil
}
