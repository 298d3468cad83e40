package producers

import (
	"fmt"
	"runtime"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/record"
)

const window = 2 * time.Minute

func after(d time.Duration) ident.Timestamp { return t0 + ident.Timestamp(d.Microseconds()) }

func newWindowed() *State {
	s := New(1, keyspace.Full())
	s.Policy.Window = window
	return s
}

// messagesNo returns a batch of messages with these IDs. Odd ones have a key.
func messagesNo(numbers ...int) (list []Message) {
	for i, n := range numbers {
		var key []byte
		if n%2 == 1 {
			key = fmt.Append(nil, "key ", n%1000)
		}
		list = append(list, NewMessage(i, key, digest(fmt.Append(nil, n))))
	}
	MarkDuplicates(list)
	return list
}

func repeated(s *State, now ident.Timestamp, numbers ...int) []int {
	found, _ := s.Duplicates(messagesNo(numbers...), now)
	return found
}

func wantRepeated(t *testing.T, what string, got []int, want ...int) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("%s: %v are repeated, want %v", what, got, want)
	}
}

// checkpoint returns the control batches of a state's snapshot.
func checkpoint(s *State, now ident.Timestamp) (batches [][]byte) {
	for records := range s.Checkpoint(now) {
		b := batch.NewBuilder(batch.Options{Kind: batch.Control})
		for _, r := range records {
			if err := b.Add(r); err != nil {
				panic(err)
			}
		}
		batches = append(batches, b.Finish())
	}
	return batches
}

// reload returns the state that a new leader reads from a snapshot of s.
func reload(t rapid.TB, s *State, now ident.Timestamp) *State {
	next := New(s.id, s.keyRange)
	next.Policy = s.Policy
	batches := checkpoint(s, now)
	for i, b := range batches {
		if err := next.Replay(b); err != nil {
			t.Fatal(err)
		}
		if StartsSnapshot(b) != (i == 0) || next.Complete() != (i == len(batches)-1) {
			t.Fatalf("batch %d of %d: begins %v, complete %v", i, len(batches), StartsSnapshot(b), next.Complete())
		}
	}
	return next
}

func TestMessageIsDeduplicatedWithinWindow(t *testing.T) {
	s := newWindowed()
	wantRepeated(t, "in one batch", repeated(s, t0, 1, 2, 1), 2)
	s.Remember(messagesNo(1, 2), 3, 10, t0)
	wantRepeated(t, "at once", repeated(s, t0, 2, 3), 0)
	if _, at := s.Duplicates(messagesNo(2), t0); at != (Place{Range: 1, Epoch: 3, Offset: 11, AppendTime: t0}) {
		t.Errorf("duplicate has wrong location %+v", at)
	}
	end := after(window)
	wantRepeated(t, "in time", repeated(s, end-1, 1), 0)
	wantRepeated(t, "too late", repeated(s, end, 1))
	s.Remember(messagesNo(1), 3, 12, end)
	wantRepeated(t, "taken again", repeated(s, end, 1, 2), 0)
	if s.Messages() != 1 {
		t.Errorf("%d messages are remembered", s.Messages())
	}
}

func TestMessageIDIsScopedToKey(t *testing.T) {
	s, id := newWindowed(), digest([]byte("order-17"))
	s.Remember([]Message{NewMessage(0, []byte("a"), id)}, 1, 0, t0)
	got, _ := s.Duplicates([]Message{
		NewMessage(0, []byte("b"), id), NewMessage(1, nil, id), NewMessage(2, []byte{}, id), NewMessage(3, []byte("a"), id),
	}, t0)
	wantRepeated(t, "one ID with four keys", got, 3)
}

// rememberUnscoped stores message IDs as the snapshot of a release below feature level 4 has them.
func rememberUnscoped(s *State, list []Message, base ident.Offset, now ident.Timestamp) {
	for _, m := range list {
		s.messages.unscoped.add(&idEntry{id: m.Unscoped, at: now, epoch: 1, offset: base + ident.Offset(m.Index)}, maxUnscoped)
	}
}

func TestUnscopedIDsSurviveUpgrade(t *testing.T) {
	s := newWindowed()
	rememberUnscoped(s, messagesNo(1, 2), 0, t0)
	s.Remember(messagesNo(3), 1, 2, t0)
	wantRepeated(t, "after the upgrade", repeated(reload(t, s, t0), t0, 1, 2, 3, 4), 0, 1, 2)
}

func TestKeyWriteIDLastsTwoHoursOrWindow(t *testing.T) {
	id, first := KeyWriteID([]byte("job"), []byte("total"), 2), Place{Range: 1, Epoch: 3, Offset: 7, AppendTime: t0, Sum: -12}
	for setting, want := range map[time.Duration]time.Duration{0: 2 * time.Hour, window: 2 * time.Hour, 48 * time.Hour: 48 * time.Hour} {
		s := New(1, keyspace.Full())
		s.Policy.Window = setting
		s.RememberKeyWrite(id, first)
		s.Expire(after(want) - 1)
		s = reload(t, s, after(want)-1)
		if got, ok := s.FindKeyWrite(id, after(want)-1); !ok || got != first {
			t.Errorf("window %v: just before %v the result is %+v, %v", setting, want, got, ok)
		}
		if _, ok := s.FindKeyWrite(id, after(want)); ok {
			t.Errorf("window %v: still a duplicate after %v", setting, want)
		}
	}
}

func TestFullTableFitsBudgetAndReportsEviction(t *testing.T) {
	heap := func() int {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int(m.HeapAlloc)
	}
	idOf := func(n int) MessageID { return KeyWriteID(fmt.Append(nil, n), []byte("total"), 2) }
	s, before := newWindowed(), heap()
	add := func(from, to int) {
		for n := from; n < to; n++ {
			s.RememberKeyWrite(idOf(n), Place{Epoch: 1, Offset: ident.Offset(n), AppendTime: t0 + ident.Timestamp(n), Sum: int64(n)})
		}
	}
	const million = 1_000_000
	add(0, million)
	if each := (heap() - before) / million; each > 64 {
		t.Errorf("an ID takes %d bytes, want at most 64", each)
	}
	add(million, MaxMessages)
	now := after(time.Minute)
	if _, ok := s.FindKeyWrite(idOf(0), now); !ok || s.ShortKeyWriteWindow(now) != 0 {
		t.Fatal("an ID was dropped before the table was full")
	}
	add(MaxMessages, MaxMessages+5)
	s = reload(t, s, now)
	for _, n := range []int{0, 4, 5, million, MaxMessages + 4} {
		if got, ok := s.FindKeyWrite(idOf(n), now); ok != (n >= 5) || ok && got.Sum != int64(n) {
			t.Errorf("ID %d: %+v, %v", n, got, ok)
		}
	}
	if got, want := s.ShortKeyWriteWindow(now), time.Minute-4*time.Microsecond; got != want {
		t.Errorf("the IDs cover %v, want %v", got, want)
	}
	if got := s.ShortKeyWriteWindow(after(2*time.Hour) + 4); got != 0 {
		t.Errorf("the window is still reported as %v after the evicted IDs would have expired", got)
	}
	if s.Expire(after(3 * time.Hour)); heap()-before > 1<<20 {
		t.Error("expired IDs still take memory")
	}
	runtime.KeepAlive(s)
}

func TestSplitDividesIDsAndMergeRejoinsThem(t *testing.T) {
	const n = 5000
	s := newWindowed()
	for i := range n {
		s.Remember(messagesNo(i), 1, ident.Offset(i), t0)
	}
	for range 3 {
		lower, upper, err := s.Split(1<<63, 2, 3)
		if err != nil {
			t.Fatal(err)
		}
		if l, u := lower.Messages(), upper.Messages(); l+u != n || min(l, u) < n/3 {
			t.Fatalf("the children have %d and %d of %d IDs", l, u, n)
		}
		if s, err = Merge(lower, upper, 1, t0); err != nil {
			t.Fatal(err)
		}
	}
	for i := range n {
		wantRepeated(t, "after merging", repeated(s, t0, i), 0)
	}
}

// A client of the first release does not know about message IDs and routes keyless records by sequence number.
// A record that it copies with a message ID header must keep that position.
func TestOldClientRoutesMessagesBySequence(t *testing.T) {
	id, _ := MessageIn([]record.Header{record.MessageID("m")})
	for sequence := uint64(1); sequence < 100_000; sequence += keylessRun {
		h := batch.Producer{ID: chosen, Session: 1, Prev: sequence - 1, Floor: sequence - 1, KeyRange: keyspace.Full()}
		at := KeylessPosition(h.ID, h.Session, sequence)
		half := keyspace.KeyRange{Last: 1<<63 - 1}
		if !half.Contains(at) {
			half = keyspace.KeyRange{First: 1 << 63, Last: 1<<64 - 1}
		}
		if half.Contains(id.Position()) {
			continue
		}
		h.KeyRange = half
		b := batch.NewBuilder(batch.Options{Producer: &h})
		if err := b.Add(&batch.Record{Sequence: sequence, Headers: []record.Header{record.MessageID("m")}}); err != nil {
			t.Fatal(err)
		}
		var r batch.Reader
		if err := r.Reset(b.Finish()); err != nil || !r.Next() {
			t.Fatal(err)
		}
		if got := RecordOf(&h, r.Record()).Position; got != at {
			t.Errorf("sequence %d belongs to %x, want %x", sequence, got, at)
		}
		return
	}
	t.Fatal("no sequence is in the other half")
}

// The state is compared with a map across snapshots, splits, merges, truncations and an upgrade.
func TestMessageIDsSurviveStateChanges(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s, now, end := newWindowed(), ident.Timestamp(t0), ident.Offset(0)
		old := rapid.Bool().Draw(t, "old cluster")
		model := map[int]Place{}
		for range rapid.IntRange(0, 40).Draw(t, "steps") {
			now += ident.Timestamp(rapid.IntRange(0, 30).Draw(t, "seconds")) * 1e6
			switch rapid.IntRange(0, 7).Draw(t, "step") {
			case 0:
				s = reload(t, s, now)
			case 1:
				lower, upper, err := s.Split(ident.Position(rapid.Uint64Min(1).Draw(t, "at")), 2, 3)
				if err == nil {
					s, err = Merge(lower, upper, 1, now)
				}
				if err != nil {
					t.Fatal(err)
				}
			case 2:
				s.Remember(messagesNo(100, 101), 1, end, now)
				s.Discard(end)
			case 3:
				old = false
			default:
				for _, n := range rapid.SliceOfN(rapid.IntRange(0, 99), 1, 20).Draw(t, "messages") {
					if len(repeated(s, now, n)) == 0 {
						if old {
							rememberUnscoped(s, messagesNo(n), end, now)
						} else {
							s.Remember(messagesNo(n), 1, end, now)
						}
						model[n] = Place{Range: 1, Epoch: 1, Offset: end, AppendTime: now}
						end++
					}
				}
			}
			for n := range 102 {
				want := model[n]
				if want.AppendTime <= windowStart(now, window) {
					want = Place{}
				}
				if _, got := s.Duplicates(messagesNo(n), now); got != want {
					t.Fatalf("message %d is at %+v, want %+v", n, got, want)
				}
			}
		}
	})
}
