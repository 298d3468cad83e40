package lua

import "slices"

func tableLibrary() *Table {
	return Library(map[string]Native{
		"concat": tableConcat, "insert": tableInsert, "remove": tableRemove, "sort": tableSort, "maxn": tableMaxn,
		"foreach": tableForeach, "foreachi": tableForeachi,
		"setn": func(th *Thread, _ []Value) []Value {
			th.Fail("'setn' is obsolete")
			return nil
		},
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

func tableForeach(th *Thread, args []Value) []Value {
	t, f := th.tableArg(args, 0), th.functionArg(args, 1)
	for key, value := th.Next(t, nil); key != nil; key, value = th.Next(t, key) {
		if result := first(th.Call(f, key, value)); result != nil {
			return one(result)
		}
	}
	return nil
}

func tableForeachi(th *Thread, args []Value) []Value {
	t, f := th.tableArg(args, 0), th.functionArg(args, 1)
	for i := range t.Len() {
		if result := first(th.Call(f, float64(i+1), t.At(i+1))); result != nil {
			return one(result)
		}
	}
	return nil
}

// tableSort sorts a copy of the array, because the comparison function may modify the table.
func tableSort(th *Thread, args []Value) []Value {
	t, s := th.tableArg(args, 0), sorter{th: th}
	if nth(args, 1) != nil {
		s.compare = th.functionArg(args, 1)
	}
	th.checkWritable(t)
	th.Allocate(slotBytes * t.Len())
	s.values = slices.Clone(t.array)
	const sortFrameBytes = 16 << 10
	th.enter(sortFrameBytes)
	s.sort(0, len(s.values)-1)
	th.stackBytes -= sortFrameBytes
	for i, v := range s.values {
		th.Set(t, float64(i+1), v)
	}
	return nil
}

// sorter is a quicksort with the median of three as its pivot. It makes the same exchanges as Lua 5.1, so elements that
// compare equal end up in the same order as in Redis. The limit on steps bounds its quadratic worst case.
type sorter struct {
	th      *Thread
	values  []Value
	compare *Function
}

func (s *sorter) less(i, j int) bool {
	if min(i, j) < 0 || max(i, j) >= len(s.values) {
		s.th.Fail("invalid order function for sorting")
	}
	if s.th.Charge(4); s.compare != nil {
		return isTrue(first(s.th.Call(s.compare, s.values[i], s.values[j])))
	}
	return s.th.less(s.values[i], s.values[j], false)
}

func (s *sorter) swap(i, j int) { s.values[i], s.values[j] = s.values[j], s.values[i] }

// order exchanges two elements if they are out of order, and reports whether it did.
func (s *sorter) order(i, j int) bool {
	wrong := s.less(j, i)
	if wrong {
		s.swap(i, j)
	}
	return wrong
}

// sort sorts the elements from low to high, inclusive. It recurses only into the smaller part.
func (s *sorter) sort(low, high int) {
	for low < high {
		middle := (low + high) / 2
		if s.order(low, high); high-low > 1 && !s.order(low, middle) {
			s.order(middle, high)
		}
		if high-low <= 2 {
			return
		}
		if p := s.partition(low, middle, high); p-low < high-p {
			s.sort(low, p-1)
			low = p + 1
		} else {
			s.sort(p+1, high)
			high = p - 1
		}
	}
}

// partition moves the middle element to its final position, which it returns, with no greater element before it and no
// smaller one after it.
func (s *sorter) partition(low, middle, high int) int {
	pivot := high - 1
	s.swap(middle, pivot)
	for i, j := low+1, pivot-1; ; i, j = i+1, j-1 {
		for s.less(i, pivot) {
			i++
		}
		for s.less(pivot, j) {
			j--
		}
		if j < i {
			s.swap(pivot, i)
			return i
		}
		s.swap(i, j)
	}
}
