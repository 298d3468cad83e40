package queue

// textTable holds distinct strings with reference counts. A string keeps its number for as long as it is in the table, so
// that the encodings of two successive states differ in few bytes. The empty string is number 0. The zero value is ready to use.
type textTable struct {
	// entries[i] has the number i+1. free lists the numbers that are not in use.
	entries []textEntry
	free    []uint32
	numbers map[string]uint32
	bytes   int
}

type textEntry struct {
	text       string
	references int
}

// retain adds a reference to text, and returns its number and the table's copy. A text that the table does not have is first
// truncated to the given length.
func (t *textTable) retain(text string, length int) (uint32, string) {
	if text == "" {
		return 0, ""
	}
	number, known := t.numbers[text]
	if !known && len(text) > length {
		return t.retain(truncate(text, length), length)
	}
	if !known {
		number = t.add(text)
	}
	e := &t.entries[number-1]
	e.references++
	return number, e.text
}

func (t *textTable) add(text string) uint32 {
	if len(t.free) == 0 {
		t.entries = append(t.entries, textEntry{})
		t.free = append(t.free, uint32(len(t.entries)))
	}
	if t.numbers == nil {
		t.numbers = map[string]uint32{}
	}
	number := t.free[len(t.free)-1]
	t.free = t.free[:len(t.free)-1]
	t.entries[number-1].text, t.numbers[text], t.bytes = text, number, t.bytes+len(text)
	return number
}

// release removes a reference, and the text with its last one.
func (t *textTable) release(number uint32) {
	if number == 0 {
		return
	}
	e := &t.entries[number-1]
	if e.references--; e.references > 0 {
		return
	}
	delete(t.numbers, e.text)
	t.bytes, t.free, e.text = t.bytes-len(e.text), append(t.free, number), ""
	if len(t.numbers) == 0 {
		*t = textTable{}
	}
}
