package outbox

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/status"
)

func appendKey(key string) Effect { return Effect{Kind: Append, Topic: events, Key: []byte(key)} }

// keyIn returns a key whose position is in keys.
func keyIn(keys keyspace.KeyRange) string {
	for i := 0; ; i++ {
		if key := strconv.Itoa(i); keys.Contains(keyspace.PositionOf([]byte(key))) {
			return key
		}
	}
}

// admit returns the result of Admit for a transaction of the given reader, and leaves no entry behind.
func (s *script) admit(reader string, effects ...Effect) error {
	defer s.Remove("admitted")
	return s.Admit("admitted", &Entry{Reader: reader, Effects: effects}, s.now)
}

func (s *script) wantAdmitted(want bool, effects ...Effect) {
	s.t.Helper()
	if err := s.admit("new", effects...); want && err != nil || !want && status.CodeOf(err) != status.Overloaded {
		s.t.Fatalf("Admit = %v, want admitted: %v", err, want)
	}
}

func TestStalledTopicDelaysOnlyDependentEntries(t *testing.T) {
	s := newScript(t)
	s.commit("stuck", add("views", 1), appendKey("page"))
	s.commit("same key", appendKey("page"))
	s.commit("other key", appendKey("order"))
	if s.now = s.expect("sold 1.0"); s.now != stallAfter {
		t.Fatalf("the relay wakes at %v, want %v", s.now, stallAfter)
	}
	s.expect("events 3.0")
	if keys := s.sent["events"].KeyRange; keys.Contains(keyspace.PositionOf([]byte("page"))) {
		t.Fatalf("the delivery covers %v, so the range would skip the waiting appends", keys)
	}
	s.succeed("events")
	s.expect("finished other key committed")

	s.now += planInterval
	s.succeed("sold")
	s.expect("events 1.1 2.0")
	if keys := s.sent["events"].KeyRange; keys != keyspace.Full() {
		t.Errorf("after the recovery, a delivery covers only %v", keys)
	}
}

// stallLowerHalf returns a relay for which the lower of two ranges of the topic stock has been failing for StuckAfter.
func stallLowerHalf(t *testing.T, first Effect) *script {
	s := newScript(t)
	s.commit("stuck", first)
	s.commit("healthy", put(keyIn(upperHalf), "v"))
	s.expect("stock 1.0 2.0")
	s.now = stallAfter
	if w := s.Next(s.now); !slices.Equal(w.Locate, []Target{stock}) {
		t.Fatalf("Locate = %v, want the stalled topic", w.Locate)
	}
	s.SetRanges(stock.ID, []ident.Position{upperHalf.First})
	s.now = s.expect()
	s.expect("stock 1.0", "stock 2.0")
	s.succeed("stock")
	s.now = StuckAfter
	s.expect("finished healthy committed")
	return s
}

func TestStuckRangeRejectsOnlyItsKeys(t *testing.T) {
	s := stallLowerHalf(t, put(keyIn(lowerHalf), "v"))
	s.wantAdmitted(true, put(keyIn(upperHalf), "v"))
	s.wantAdmitted(false, put(keyIn(upperHalf), "v"), put(keyIn(lowerHalf), "v"))
	s.wantAdmitted(false, appendTo(stock, "a record without a key may go to any range"))
}

func TestConditionsThatBypassStuckOneAreLimited(t *testing.T) {
	s := stallLowerHalf(t, ifAbsent(put(keyIn(lowerHalf), "v")))
	healthy := put(keyIn(upperHalf), "v")
	for i := range MaxLaterConditions {
		s.wantAdmitted(true, ifAbsent(healthy))
		s.commit(strconv.Itoa(i), ifAbsent(healthy))
	}
	s.wantAdmitted(false, ifAbsent(healthy))
	s.wantAdmitted(true, healthy)
}

func TestStuckTopicIsReportedAndRejectsDependentTransactions(t *testing.T) {
	s := newScript(t)
	s.commit("direct", put("k", "a"), appendKey("a"))
	s.commit("same key", appendKey("a"))
	s.commit("unrelated", appendKey("b"))
	s.expect("stock 1.0")
	s.fail("stock", status.DiskFull)
	s.now = StuckAfter - 1
	s.expect("stock 1.0", "events 3.0")
	s.succeed("events")
	if s.wantAdmitted(true, put("k", "c"), appendKey("a")); len(s.Status(s.now).Stuck) > 0 {
		t.Fatal("the topic is stuck too early")
	}

	s.now++
	s.wantAdmitted(true, add("k", 1), appendKey("b"), appendTo(events, "no key"))
	err := s.admit("rejected", put("other", "c"))
	if status.CodeOf(err) != status.Overloaded || !strings.Contains(err.Error(), `"stock"`) || !strings.Contains(err.Error(), "disk_full") {
		t.Errorf("Admit = %v, want overloaded with the topic and the cause", err)
	}
	err = s.admit("rejected", appendKey("a"))
	if status.CodeOf(err) != status.Overloaded || strings.Contains(err.Error(), "stock") {
		t.Errorf("Admit = %v, want overloaded without the name of a topic that the transaction does not use", err)
	}
	st := s.Status(s.now)
	if len(st.Stuck) != 1 || st.Entries != 3 || st.Oldest != StuckAfter {
		t.Fatalf("Status = %+v", st)
	}
	if got := st.Stuck[0]; got.Topic != stock || got.For != StuckAfter || status.CodeOf(got.Err) != status.DiskFull ||
		got.Entries != 2 || !slices.Equal(got.Readers, []string{"direct", "rejected", "same key"}) {
		t.Errorf("Stuck = %+v", got)
	}
	if got := s.Status(s.now + rejectionMemory + 1).Stuck[0].Readers; slices.Contains(got, "rejected") {
		t.Errorf("long after the rejection, the waiting readers are %q", got)
	}
}

func TestHeldKeysAreLimited(t *testing.T) {
	const others = 1000
	s := newScript(t)
	effects := []Effect{add("k", 1)}
	for i := range MaxHeldKeys + 100 {
		effects = append(effects, appendKey(strconv.Itoa(i)))
	}
	s.commit("stuck", effects...)
	for i := range others {
		s.commit(strconv.Itoa(i), appendKey("other "+strconv.Itoa(i)))
	}
	s.expect("sold 1.0")
	s.now = StuckAfter
	var applied Applied
	finished := 0
	for w := s.Next(s.now); len(w.Deliveries)+len(w.Finished) > 0; w = s.Next(s.now) {
		if finished += len(w.Finished); len(w.Deliveries) > maxBusyLanes {
			t.Fatalf("%d deliveries are in flight", len(w.Deliveries))
		}
		for _, d := range w.Deliveries {
			applied.Replay(new(d.Mark(keyspace.Full(), d.Items[len(d.Items)-1].ID, false)))
			s.Delivered(d, Receipt{}, nil, s.now)
		}
	}
	// The 100 keys beyond the limit hold about a tenth of the keyspace.
	if waiting := s.Status(s.now).Stuck[0].Entries; finished < others*8/10 || finished+waiting != others+1 {
		t.Errorf("%d entries have finished, and %d are reported as waiting", finished, waiting)
	}
	if n := len(s.byTopic[events.ID].lanes); n > 2*MaxHeldKeys+1 {
		t.Errorf("the topic has %d lanes", n)
	}
	applied.Replay(&Mark{Source: SourceOf(testStore), KeyRange: keyspace.Full(), ID: effectAt(s.offset + 1)})
	if n := len(applied.sources[SourceOf(testStore)].spans); n != 1 {
		t.Errorf("after a delivery for the whole range, its progress has %d spans", n)
	}
}
