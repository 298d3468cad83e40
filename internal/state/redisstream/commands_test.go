package redisstream

import (
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/quirelog/quire/internal/state/keyindex"
)

// testWriter applies events to a stream and counts them.
type testWriter struct {
	stream Stream
	events int
	full   bool
}

func (w *testWriter) Emit(e Event) {
	w.stream.Apply(&e, keyindex.Version{})
	w.events++
}

func (w *testWriter) Full() (int64, bool) { return 1, w.full }

var (
	someFields = [][]byte{[]byte("f"), []byte("v")}
	ann, bob   = Member{"g", "ann"}, Member{"g", "bob"}
)

// commandsOn returns the commands, at time 100, of a stream with the given entries.
func commandsOn(list ...ID) (*Commands, *testWriter) {
	w := &testWriter{}
	for _, id := range list {
		w.Emit(Add(id, AppendStrings(nil, someFields...)))
	}
	return &Commands{Stream: &w.stream, Writer: w, Now: 100}, w
}

func TestAddAssignsIncreasingIDs(t *testing.T) {
	for _, c := range []struct {
		last ID
		opts AddOptions
		want ID
		err  error
	}{
		{ID{5, 1}, AddOptions{AutoID: true}, ID{100, 0}, nil},
		{ID{200, 1}, AddOptions{AutoID: true}, ID{200, 2}, nil},
		{MaxID, AddOptions{AutoID: true}, ID{}, errIDExhausted},
		{ID{5, 1}, AddOptions{ID: ID{Ms: 5}, AutoSeq: true}, ID{5, 2}, nil},
		{ID{5, 1}, AddOptions{ID: ID{Ms: 6}, AutoSeq: true}, ID{6, 0}, nil},
		{ID{5, 1}, AddOptions{AutoSeq: true}, ID{}, errIDTooSmall},
		{ID{5, math.MaxUint64}, AddOptions{ID: ID{Ms: 5}, AutoSeq: true}, ID{}, errIDTooSmall},
		{ID{5, 1}, AddOptions{}, ID{}, errIDZero},
		{ID{5, 1}, AddOptions{ID: ID{5, 1}}, ID{}, errIDTooSmall},
		{MaxID, AddOptions{ID: ID{5, 1}}, ID{}, errIDExhausted},
	} {
		s, _ := commandsOn(c.last)
		if id, added, err := s.Add(&c.opts, someFields); id != c.want || err != c.err || added != (s.Len() == 2) || added != (err == nil) {
			t.Errorf("%+v after %v: got %v, %v, %v with %d entries, want %v, %v", c.opts, c.last, id, added, err, s.Len(), c.want, c.err)
		}
	}
}

func TestFullStreamAcceptsOnlyCommandsThatDrainIt(t *testing.T) {
	s, w := commandsOn(ID{1, 0})
	w.full = true
	if _, _, err := s.Add(&AddOptions{AutoID: true, Trim: TrimOptions{ByLength: true, MaxLen: 1}}, someFields); err != nil || s.Len() != 1 {
		t.Fatalf("an add that trims returned %v, and left %d entries", err, s.Len())
	}
	if err := s.CreateGroup("g", ID{}, -1); err != nil || s.CheckPendingLimit(s.Group("g")) != nil {
		t.Fatalf("the first group cannot be created or read: %v", err)
	}
	before := w.events
	_, _, addErr := s.Add(&AddOptions{AutoID: true}, someFields)
	_, consumerErr := s.CreateConsumer(ann)
	for i, err := range []error{addErr, consumerErr, s.CreateGroup("h", ID{}, -1)} {
		if err == nil || !strings.HasPrefix(err.Error(), "OOM ") || w.events != before {
			t.Errorf("command %d returned %v, with %d events", i, err, w.events-before)
		}
	}
}

func TestClaimTakesEffectOnlyWhenFinished(t *testing.T) {
	list := []ID{{1, 0}, {2, 0}, {3, 0}}
	s, _ := commandsOn(list...)
	if err := s.CreateGroup("g", ID{}, -1); err != nil {
		t.Fatal(err)
	}
	s.Deliver(ann, list, false)
	s.Delete(list[:1])
	opts := ClaimOptions{Member: bob, MinIdle: 10, Delivered: -1, RetryCount: -1}
	if early := s.BeginClaim(opts); early.Claim(list[1]) != nil {
		t.Error("claimed an entry that is not idle")
	}
	s.Now += 10
	c, g := s.BeginClaim(opts), s.Group("g")
	var claimed []ID
	next := c.Scan(ID{}, 2, func(*Entry) bool { return true }, func(id ID, _ *Entry) { claimed = append(claimed, id) })
	if next != list[2] || !slices.Equal(claimed, list[1:2]) || !slices.Equal(c.Gone(), list[:1]) || g.Consumer("ann").Pending != 3 {
		t.Fatalf("claimed %v, found %v gone and stopped at %v, with %d entries left to ann", claimed, c.Gone(), next, g.Consumer("ann").Pending)
	}
	c.Finish()
	if got, want := *g.Pending(list[1]), (Pending{Consumer: "bob", Delivered: 110, Count: 2}); got != want || g.Pending(list[0]) != nil {
		t.Errorf("the claimed entry is %+v, want %+v, and the deleted one is %v", got, want, g.Pending(list[0]))
	}
}
