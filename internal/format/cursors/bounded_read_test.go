package cursors

import (
	"testing"

	"pgregory.net/rapid"

	"github.com/quirelog/quire/internal/base/ident"
)

// deliver models a broker's delivery, with a few records from each readable range.
func (w *world) deliver(t *rapid.T, token string) (start, next string, list []delivered) {
	g, f := w.frontier(t, token)
	start = f.Encode()
	for _, p := range g.Parts(&f.Cursor) {
		some, _ := w.readPart(&f, &p, rapid.IntRange(1, 12).Draw(t, "records"))
		list = append(list, some...)
	}
	return start, f.Encode(), list
}

// end returns the cursor after the last written record.
func (w *world) end() Cursor {
	c := Cursor{Topic: topic}
	for _, r := range w.activeRanges() {
		c.Entries = append(c.Entries, Entry{r.KeyRange, Place{Range: r.ID, Epoch: r.First, Offset: ident.Offset(len(r.records))}})
	}
	return c
}

// A reader that resumes from its cursor after each bounded or abandoned read gets every record once and in
// order, across any splits and merges.
func TestBoundedReadsDeliverEveryRecordOnce(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newWorld()
		token, next := w.graph().Start(topic).Encode(), [16]int{}
		changes := []func(*rapid.T){w.append, w.append, w.split, w.merge, func(*rapid.T) {}}
		read := func(t *rapid.T, whole bool) {
			var tr Tracker
			end, written := w.end(), w.written
			tr.EndAt(end)
			tr.Jump(token)
			left := rapid.IntRange(1, 60).Draw(t, "left after")
			for from, over := token, false; !over; {
				changes[rapid.IntRange(0, len(changes)-1).Draw(t, "meanwhile")](t)
				start, to, list := w.deliver(t, from)
				tr.Jump(start)
				for _, rec := range list {
					if !tr.Move(rec.entry, rec.step) {
						continue
					}
					if rec.n != next[rec.at] || rec.n >= written[rec.at] {
						t.Fatalf("got record %d of bucket %d, want %d (%d written)", rec.n, rec.at, next[rec.at], written[rec.at])
					}
					next[rec.at]++
					if left--; left == 0 && !whole {
						token = tr.Token()
						return
					}
				}
				tr.Jump(to)
				var err error
				if over, err = tr.Ends(to); err != nil {
					t.Fatal(err)
				}
				from = to
			}
			if token = tr.Token(); token != end.Encode() || next != written {
				t.Fatalf("read ended at %v with counts %v, want %v with %v", token, next, end, written)
			}
		}
		t.Repeat(map[string]func(*rapid.T){
			"append": w.append,
			"split":  w.split,
			"merge":  w.merge,
			"read":   func(t *rapid.T) { read(t, false) },
		})
		read(t, true)
	})
}
