package cursors

import "github.com/quirelog/quire/internal/base/ident"

// Step is the progress of one cursor entry: all records before offset Next, in the given epoch, have been read.
// Hidden is the number of internal records in the range before Next.
type Step struct {
	Epoch  ident.Epoch
	Next   ident.Offset
	Hidden uint64
}

// Tracker computes a reader's cursor after each record of a broker's deliveries. All of the client's read APIs
// use it.
//
// Each record carries the index of the cursor entry that it advances. The index refers to the cursor at the
// start of the record's delivery, and may mean a different range after a split or merge. The caller must
// therefore call Jump for every delivery.
//
// A read can be bounded with EndAt. Records written after that end are excluded, and the cursor never moves
// past it, however far the deliveries go.
//
// The zero value is ready for the first delivery. A Tracker is not safe for concurrent use.
type Tracker struct {
	// base is the last cursor token received from the broker (see Jump). The steps list holds the reader's
	// progress since then, with consecutive advances of the same cursor entry collapsed into one.
	base  string
	steps []entryStep
	// cursor is the last cursor token received from the broker, decoded on demand. The reader's progress since
	// then is applied to it lazily.
	cursor  Cursor
	decoded bool
	// token caches the encoding of the current cursor. It is empty if it must be recomputed.
	token string

	end *Cursor
	// moving caches the cursor entry that the last record advanced. It is used only if EndAt has set an end for
	// the read.
	moving movingEntry
}

type entryStep struct {
	entry int
	Step
}

// movingEntry caches the cursor entry that a reader is advancing: its index in the cursor, the range that it
// points into, and the log location at which the read of its keys must end.
type movingEntry struct {
	known bool
	entry int
	id    ident.RangeID
	end   Place
}

// EndAt makes the read end at the given cursor, so that records written after it are excluded.
func (t *Tracker) EndAt(end Cursor) { t.end, t.token = &end, "" }

// Ends reports whether a bounded read has reached its end once the reader is at the given cursor token.
func (t *Tracker) Ends(token string) (bool, error) {
	c, err := Decode(token)
	// A cursor that has skipped compacted spans has not finished yet: compaction may have moved records from
	// before the read's end to after it.
	return err == nil && t.end != nil && len(c.Gaps) == 0 && c.Reached(*t.end), err
}

// Exceeds reports whether the given cursor token lies beyond the end of a bounded read in any key range.
func (t *Tracker) Exceeds(token string) bool {
	if t.end == nil {
		return false
	}
	c, err := Decode(token)
	return err == nil && !t.end.Reached(c)
}

// Jump sets the reader's cursor to a token from the broker. The token is the position either before or after
// the records of one response.
func (t *Tracker) Jump(token string) {
	t.base, t.steps, t.decoded, t.token, t.moving = token, t.steps[:0], false, "", movingEntry{}
	if t.end == nil {
		t.token = token
	}
}

// Move advances the reader's cursor past one record of the response whose starting token was last passed to
// Jump. If EndAt has set an end and the record was written after it, Move returns false and does not advance.
func (t *Tracker) Move(entry int, to Step) bool {
	if t.end != nil && t.afterEnd(entry, &to) {
		return false
	}
	t.token = ""
	if n := len(t.steps); n > 0 && t.steps[n-1].entry == entry {
		t.steps[n-1].Step = to
	} else {
		t.steps = append(t.steps, entryStep{entry, to})
	}
	return true
}

// afterEnd reports whether the record that the reader is about to pass was written after the end that EndAt has
// set.
func (t *Tracker) afterEnd(entry int, to *Step) bool {
	if m := &t.moving; !m.known || m.entry != entry {
		if !t.decode() || entry < 0 || entry >= len(t.cursor.Entries) {
			return false
		}
		e := &t.cursor.Entries[entry]
		*m = movingEntry{true, entry, e.Place.Range, t.end.entryOf(e.KeyRange.First).Place}
	}
	return Place{Range: t.moving.id, Epoch: to.Epoch, Offset: to.Next - 1}.past(t.moving.end)
}

func (t *Tracker) decode() bool {
	if !t.decoded {
		c, err := Decode(t.base)
		t.cursor, t.decoded = c, err == nil
	}
	return t.decoded
}

// Token returns the token for the reader's current cursor.
func (t *Tracker) Token() string {
	if t.token == "" {
		t.token = t.encode()
	}
	return t.token
}

func (t *Tracker) encode() string {
	if t.base == "" || !t.decode() {
		// An undecodable cursor comes from a newer broker. Return it unchanged: resuming from it repeats
		// records but misses none.
		return t.base
	}
	for _, s := range t.steps {
		if s.entry >= 0 && s.entry < len(t.cursor.Entries) {
			p := &t.cursor.Entries[s.entry].Place
			p.Epoch, p.Offset, p.Hidden = s.Epoch, s.Next, s.Hidden
		}
	}
	t.steps = t.steps[:0]
	if t.end != nil {
		return t.cursor.Until(*t.end).Encode()
	}
	return t.cursor.Encode()
}
