package redisstream

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/quirelog/quire/internal/state/keyindex"
)

// show renders a stream's state for comparison.
func show(s *Stream) string {
	var b strings.Builder
	fmt.Fprintln(&b, s.Exists, s.Last, s.Deleted, s.Added, s.Len(), s.bytes)
	s.Each(ID{}, MaxID, func(id ID, e *Entry) bool {
		fmt.Fprintf(&b, "%v %q\n", id, e.Fields)
		return true
	})
	for _, name := range slices.Sorted(maps.Keys(s.groups)) {
		g := s.groups[name]
		fmt.Fprintln(&b, name, g.Last, g.Read, g.PendingLen())
		for _, name := range slices.Sorted(maps.Keys(g.consumers)) {
			fmt.Fprintln(&b, " ", name, g.consumers[name].Pending)
		}
		g.EachPending(ID{}, MaxID, func(id ID, p *Pending) bool {
			fmt.Fprintln(&b, " ", id, *p)
			return true
		})
	}
	return b.String()
}

// event draws a random event for s. It uses few IDs and names, so that events often interact.
func event(t *rapid.T, s *Stream) Event {
	some := func() (list []ID) {
		for range rapid.IntRange(1, 3).Draw(t, "ids") {
			list = append(list, ID{uint64(rapid.IntRange(0, 30).Draw(t, "id")), 0})
		}
		return list
	}
	group := rapid.SampledFrom([]string{"g", "h"}).Draw(t, "group")
	consumer := rapid.SampledFrom([]string{"ann", "bob"}).Draw(t, "consumer")
	switch rapid.IntRange(0, 12).Draw(t, "event") {
	case 0:
		return Drop()
	case 1:
		return Trim(some()[0])
	case 2:
		return Remove(some())
	case 3:
		return SetLast(s.Last, s.Deleted, s.Added)
	case 4:
		return SetGroup(group, some()[0], -1)
	case 5:
		return DropGroup(group)
	case 6:
		return DropConsumer(group, consumer)
	case 7:
		return Deliver(group, consumer, 5, some(), rapid.Bool().Draw(t, "pending"))
	case 8:
		return Assign(group, consumer, 7, []Claim{{some()[0], 3}})
	case 9:
		return Acknowledge(group, some())
	case 10:
		return AddConsumer(group, consumer, 1)
	}
	next, _ := s.Last.Next()
	next.Ms, next.Seq = next.Ms+1, 0
	name := rapid.SampledFrom([]string{"value", "other"}).Draw(t, "field")
	return Add(next, AppendStrings(nil, []byte(name), []byte("x")))
}

// A rollback restores the previous state, and replaying the committed events rebuilds the same state.
func TestEventsRollBackAndReplay(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var s, again Stream
		version := keyindex.Version{Epoch: 1}
		for range rapid.IntRange(1, 15).Draw(t, "batches") {
			before := show(&s)
			var events []Event
			for range rapid.IntRange(1, 5).Draw(t, "events") {
				e := event(t, &s)
				s.Apply(&e, keyindex.Version{})
				events = append(events, e)
			}
			if rapid.Bool().Draw(t, "refused") {
				if s.Rollback(); show(&s) != before {
					t.Fatalf("after Rollback:\n%s\nbefore:\n%s", show(&s), before)
				}
				continue
			}
			s.Commit()
			for i := range events {
				r := events[i].Record([]byte("k"), time.Time{})
				version.Offset++
				again.Replay(&r, version, time.Time{})
			}
		}
		if show(&s) != show(&again) {
			t.Fatalf("applied:\n%s\nread again:\n%s", show(&s), show(&again))
		}
	})
}

// Retention removes the oldest records, so a checkpoint alone must be enough to rebuild the groups.
func TestCheckpointRebuildsGroups(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var s, late Stream
		for range rapid.IntRange(1, 40).Draw(t, "events") {
			e := event(t, &s)
			s.Apply(&e, keyindex.Version{})
		}
		before := show(&s)
		_, events := Rewrite{}.Step(&s, 1<<20, nil)
		for _, e := range events {
			s.Apply(&e, keyindex.Version{})
			late.Apply(&e, keyindex.Version{})
		}
		if show(&s) != before {
			t.Fatalf("written again:\n%s\nbefore:\n%s", show(&s), before)
		}
		s.entries, s.bytes = sorted[Entry]{}, 0
		if show(&late) != show(&s) {
			t.Fatalf("without the first records:\n%s\nwith them:\n%s", show(&late), show(&s))
		}
	})
}

func TestForeignRecordBecomesEntry(t *testing.T) {
	e := Add(ID{5, 0}, AppendStrings(nil, []byte("value"), []byte("x")))
	r := e.Record([]byte("k"), time.Time{})
	if string(r.Value) != "x" {
		t.Errorf("an entry with the field value is stored as %q", r.Value)
	}
	r.Headers = nil
	var s Stream
	for range 2 {
		s.Replay(&r, keyindex.Version{Epoch: 1}, time.UnixMilli(7))
	}
	if got, want := show(&s), "7-0 \"*2\\r\\n$5\\r\\nvalue\\r\\n$1\\r\\nx\\r\\n\"\n7-1"; !strings.Contains(got, want) {
		t.Errorf("got %s", got)
	}
}

func FuzzParseStrings(f *testing.F) {
	f.Add([]byte("*1\r\n$1\r\na\r\n"))
	f.Add([]byte("*2\r\n$5\r\nvalue\r\n$-1\r\n"))
	f.Fuzz(func(t *testing.T, b []byte) {
		_, _ = plainValue(b)
		if list, ok := ParseStrings(b); ok {
			if again, ok := ParseStrings(AppendStrings(nil, list...)); !ok || len(again) != len(list) {
				t.Errorf("%q does not round-trip", list)
			}
		}
	})
}
