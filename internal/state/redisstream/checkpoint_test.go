package redisstream

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/record"
)

func cachedFields(e *Entry) []byte { return e.Fields }

// replayFrom returns the state and history that result from the records of log from index first on.
func replayFrom(log []record.Record, first int) (s *Stream, h History) {
	s = &Stream{}
	for i := first; i < len(log); i++ {
		at := keyindex.Version{Epoch: 1, Offset: ident.Offset(i)}
		e := s.Replay(&log[i], at, time.UnixMilli(3))
		h.Add(&e, at)
	}
	return s, h
}

// A rewrite is interleaved with other writes and with a second rewrite. No step may change the state, and afterwards
// every suffix of the log that includes the first step must result in that state.
func TestRewriteMakesEarlierRecordsRedundant(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var log []record.Record
		var s Stream
		add := func(r record.Record) {
			s.Replay(&r, keyindex.Version{}, time.UnixMilli(3))
			log = append(log, r)
		}
		write := func(most int) {
			for range rapid.IntRange(0, most).Draw(t, "writes") {
				if rapid.IntRange(0, 4).Draw(t, "foreign") == 0 {
					add(record.Record{Value: []byte("native"), Headers: []record.Header{{Key: "h", Value: []byte("v")}}})
				} else {
					e := event(t, &s)
					add(e.Record(nil, time.Time{}))
				}
			}
		}
		step := func(r Rewrite) Rewrite {
			before := show(&s)
			r, events := r.Step(&s, rapid.SampledFrom([]int{0, 150, 400, 1 << 20}).Draw(t, "budget"), cachedFields)
			for _, e := range events {
				add(e.Record(nil, time.Time{}))
			}
			if show(&s) != before {
				t.Fatalf("a step changed the state from\n%s\nto\n%s", before, show(&s))
			}
			return r
		}
		write(40)
		start, other := len(log), Rewrite{Entries: true, Token: "other"}
		for r := (Rewrite{Entries: true, Token: "main"}); !r.Done(); write(3) {
			if r = step(r); !other.Done() && rapid.Bool().Draw(t, "overlap") {
				other = step(other)
			}
		}
		starts := []int{start, rapid.IntRange(0, start).Draw(t, "trimmed")}
		if _, h := replayFrom(log, 0); h.Base.Epoch != 0 {
			starts = append(starts, int(h.Base.Offset))
		}
		for _, first := range starts {
			if late, _ := replayFrom(log, first); show(late) != show(&s) {
				t.Fatalf("from record %d on:\n%s\nwith all records:\n%s", first, show(late), show(&s))
			}
		}
	})
}

func TestRewriteRecordsMatchGolden(t *testing.T) {
	var s Stream
	for _, e := range []Event{
		Add(ID{1, 1}, AppendStrings(nil, text("value"), text("plain"))), Add(ID{2, 1}, AppendStrings(nil, text("f"), text("v"))),
		SetGroup("g", ID{}, 0), Deliver("g", "ann", 7, []ID{{1, 1}}, true),
	} {
		s.Apply(&e, keyindex.Version{})
	}
	var got strings.Builder
	for _, budget := range []int{1 << 20, 0} {
		for r := (Rewrite{Entries: true, Token: "t"}); !r.Done(); budget = 1 << 20 {
			var events []Event
			r, events = r.Step(&s, budget, cachedFields)
			for _, e := range events {
				rec := e.Record(nil, time.Time{})
				for _, h := range rec.Headers {
					fmt.Fprintf(&got, "%s=%s ", h.Key, h.Value)
				}
				fmt.Fprintf(&got, "%q\n", rec.Value)
			}
			got.WriteString("--\n")
		}
	}
	if want, err := os.ReadFile("testdata/rewrite.golden"); got.String() != string(want) {
		t.Errorf("the records differ from the golden file (%v):\n%s", err, got.String())
	}
}
