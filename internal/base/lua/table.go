package lua

import "math"

// Table is a Lua table. The zero value is empty. Iteration visits the array part and then the other keys in the order
// of their insertion.
type Table struct {
	// array holds the values of the keys 1 to len(array). It grows one element at a time, and its last element is not
	// nil.
	array []Value
	// entries holds all other keys. A removed key keeps its entry, with a nil value, so that a script can remove keys
	// while it iterates.
	entries []entry
	// index maps keys to entries once there are more than maxLinearEntries.
	index  map[Value]int
	meta   *Table
	frozen bool
	// lastEntry is the 1-based index in entries of the key that Next returned last, or 0 if Next returned an array
	// element. An integer key that moved to the array part leaves a stale entry. If that key is then removed, Next uses
	// lastEntry to avoid continuing from the stale entry.
	lastEntry int
	id        int
}

type entry struct{ key, value Value }

const (
	maxLinearEntries = 8
	// The estimated sizes include boxed values and the slack of growing slices.
	tableBytes   = 96
	slotBytes    = 16
	elementBytes = 48
	entryBytes   = 160
	closureBytes = 96
)

// NewTable returns a table with the given array elements. It keeps the slice.
func (th *Thread) NewTable(elements ...Value) *Table {
	th.Allocate(tableBytes + elementBytes*len(elements))
	th.objects++
	t := &Table{array: elements, id: th.objects}
	t.trim()
	return t
}

// Library returns a read-only table of functions and other values, which threads can share.
func Library(functions map[string]Native, values map[string]Value) *Table {
	t := &Table{frozen: true}
	for _, name := range sortedKeys(functions) {
		t.set(name, &Function{name: name, native: functions[name]})
	}
	for _, name := range sortedKeys(values) {
		t.set(name, values[name])
	}
	return t
}

// Len returns the result of the operator #.
func (t *Table) Len() int { return len(t.array) }

// arrayIndex returns the index in the array part that a key would have, or -1.
func arrayIndex(key Value) int {
	if n, ok := key.(float64); ok && n >= 1 && n <= math.MaxInt32 && n == math.Trunc(n) {
		return int(n) - 1
	}
	return -1
}

func (t *Table) find(key Value) int {
	if t.index != nil {
		if i, ok := t.index[key]; ok {
			return i
		}
		return -1
	}
	for i := range t.entries {
		if t.entries[i].key == key {
			return i
		}
	}
	return -1
}

// Get returns the value of a key, without metamethods.
func (t *Table) Get(key Value) Value {
	if i := arrayIndex(key); i >= 0 && i < len(t.array) {
		return t.array[i]
	}
	if i := t.find(key); i >= 0 {
		return t.entries[i].value
	}
	return nil
}

// At returns the value of an integer key, without metamethods.
func (t *Table) At(n int) Value {
	if n >= 1 && n <= len(t.array) {
		return t.array[n-1]
	}
	return t.Get(float64(n))
}

// Set assigns to a key of a table, without metamethods.
func (th *Thread) Set(t *Table, key, value Value) {
	th.checkWritable(t)
	if n, ok := key.(float64); ok && math.IsNaN(n) {
		th.Fail("table index is NaN")
	} else if key == nil {
		th.Fail("table index is nil")
	}
	th.chargeString(key)
	th.Allocate(t.set(key, value))
}

func (th *Thread) checkWritable(t *Table) {
	if t.frozen {
		th.Fail("Attempt to modify a readonly table")
	}
}

// set assigns to a key and returns the bytes by which the table has grown.
func (t *Table) set(key, value Value) (bytes int) {
	switch i := arrayIndex(key); {
	case i >= 0 && i < len(t.array):
		t.array[i] = value
		t.trim()
		return 0
	case i == len(t.array) && value != nil:
		return t.push(value)
	}
	if i := t.find(key); i >= 0 {
		t.entries[i].value = value
		return 0
	}
	if value == nil {
		return 0
	}
	t.entries = append(t.entries, entry{key, value})
	if t.index == nil && len(t.entries) > maxLinearEntries {
		t.index = map[Value]int{}
	}
	for i := len(t.index); t.index != nil && i < len(t.entries); i++ {
		t.index[t.entries[i].key] = i
	}
	return entryBytes
}

// push appends value to the array part, and then moves any consecutive integer keys that follow it from entries to the
// array part. It returns the bytes by which the table has grown.
func (t *Table) push(value Value) (bytes int) {
	for value != nil {
		t.array, value, bytes = append(t.array, value), nil, bytes+elementBytes
		if len(t.entries) == 0 {
			break
		}
		if i := t.find(float64(len(t.array) + 1)); i >= 0 {
			value, t.entries[i].value = t.entries[i].value, nil
		}
	}
	return bytes
}

func (t *Table) trim() {
	for n := len(t.array); n > 0 && t.array[n-1] == nil; n-- {
		t.array = t.array[:n-1]
	}
}

// Next returns the key that follows the given one, and its value. A nil key starts and ends the iteration.
func (th *Thread) Next(t *Table, key Value) (next, value Value) {
	th.chargeString(key)
	at := 0 // counts the array part and then the entries
	if i := arrayIndex(key); i >= 0 && i < len(t.array) {
		at = i + 1
	} else if e := t.find(key); e >= 0 && (i < 0 || i >= cap(t.array) || t.entries[e].value != nil || t.lastEntry == e+1) {
		at = len(t.array) + e + 1
	} else if i >= 0 {
		at = len(t.array) // the iteration has removed the end of the array part
	} else if key != nil {
		th.Fail("invalid key to 'next'")
	}
	for ; at < len(t.array)+len(t.entries); at++ {
		if th.Charge(1); at < len(t.array) {
			if t.array[at] != nil {
				t.visit(0)
				return float64(at + 1), t.array[at]
			}
		} else if e := t.entries[at-len(t.array)]; e.value != nil {
			t.visit(at - len(t.array) + 1)
			return e.key, e.value
		}
	}
	return nil, nil
}

func (t *Table) visit(entry int) {
	if !t.frozen {
		t.lastEntry = entry
	}
}
