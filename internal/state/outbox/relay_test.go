package outbox

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/status"
)

// script drives a Relay step by step.
type script struct {
	*Relay
	t      *testing.T
	now    time.Duration
	offset ident.Offset
	// sent holds the latest delivery for each topic name, and verdicts the latest verdict for each key.
	sent     map[string]*Delivery
	verdicts map[string]*Entry
}

func newScript(t *testing.T) *script {
	return &script{Relay: NewRelay(testStore), t: t, sent: map[string]*Delivery{}, verdicts: map[string]*Entry{}}
}

func (s *script) store(key string, e *Entry) {
	s.offset++
	s.Add(Stored{key, version(1, s.offset), e}, s.now)
}

func (s *script) commit(key string, effects ...Effect) {
	s.store(key, &Entry{Reader: key, Effects: effects})
}

func (s *script) succeed(topic string, held ...ID) {
	s.Delivered(s.sent[topic], Receipt{Held: held}, nil, s.now)
}

func (s *script) fail(topic string, code status.Code) {
	s.Delivered(s.sent[topic], Receipt{}, status.New(code, "failed with %s", code), s.now)
}

// expect calls Next and compares its work with descriptions such as "stock 1.0 2.0", where each effect is the offset
// of its entry and its index.
func (s *script) expect(want ...string) (wake time.Duration) {
	s.t.Helper()
	w := s.Next(s.now)
	var got []string
	for _, d := range w.Deliveries {
		line := d.Topic.Name
		for _, it := range d.Items {
			line += fmt.Sprintf(" %d.%d", it.ID.Version.Offset, it.ID.Index)
		}
		s.sent[d.Topic.Name], got = d, append(got, line)
	}
	outcome := map[bool]string{true: "rejected", false: "committed"}
	for _, v := range w.Verdicts {
		s.verdicts[v.Key], got = v.Entry, append(got, "verdict "+v.Key+" "+outcome[v.Entry.Rejected])
	}
	for _, e := range w.Finished {
		got = append(got, "finished "+e.Key+" "+outcome[e.Entry.Rejected])
	}
	if !slices.Equal(got, want) {
		s.t.Fatalf("work = %q, want %q", got, want)
	}
	return w.Wake
}

func TestAppendsWaitForKeyWritesOfTheirEntry(t *testing.T) {
	s := newScript(t)
	s.commit("a", appendTo(events, "a"))
	s.commit("b", appendTo(events, "b"), put("k", "v"), add("k", 1))
	s.commit("c", appendTo(events, "c"))
	// The append of c is ready, but delivering it would make the range skip that of b.
	s.expect("events 1.0", "stock 2.1", "sold 2.2")
	s.succeed("events")
	s.succeed("stock")
	s.expect("finished a committed")
	s.succeed("sold")
	s.expect("events 2.0 3.0")
	s.succeed("events")
	if wake := s.expect("finished b committed", "finished c committed"); wake != 0 {
		t.Errorf("an idle relay wants to wake at %v", wake)
	}
	for _, key := range []string{"a", "b", "c"} {
		s.Remove(key)
	}
	if len(s.entries)+len(s.readerBytes)+len(s.byTopic)+len(s.targets)+s.bytes != 0 {
		t.Errorf("a drained relay still holds state: %+v", s.Relay)
	}
}

func TestOtherEffectsWaitForStoredVerdict(t *testing.T) {
	s := newScript(t)
	s.commit("a", add("k", 1), ifAbsent(put("k", "a")), appendTo(events, "a"))
	s.commit("b", ifAbsent(put("k", "b")), add("k", 1))
	s.expect("stock 1.1 2.0")
	s.succeed("stock", ID{version(1, 1), 1})
	s.expect("verdict a committed", "verdict b rejected")

	// The range must keep the outcome of a until it is stored, since a new relay would ask for it again.
	s.store("b", s.verdicts["b"])
	s.commit("c", put("other", "c"))
	s.expect("stock 4.0", "finished b rejected")
	if got := s.sent["stock"].Decided; got != (ID{version(1, 1), 1}) {
		t.Errorf("Decided = %v while the verdict of entry 1 is not stored", got)
	}
	s.succeed("stock")
	s.store("a", s.verdicts["a"])
	s.commit("d", put("other", "d"))
	s.expect("stock 6.0", "sold 5.0", "finished c committed")
	if got := s.sent["stock"].Decided; got != effectAt(6) {
		t.Errorf("Decided = %v after all verdicts were stored", got)
	}
	s.succeed("sold")
	s.expect("events 5.1")
	s.succeed("events")
	s.expect("finished a committed")
}

func TestFailedDeliveryIsRetriedUntilItSucceeds(t *testing.T) {
	s := newScript(t)
	s.commit("a", put("k", "a"))
	s.expect("stock 1.0")
	s.now = stallAfter // the relay then wakes only for retries
	for i := range 100 {
		s.fail("stock", []status.Code{status.DiskFull, status.LimitReached, status.NoQuorum, status.Internal}[i%4])
		wake := s.expect()
		if delay := wake - s.now; delay < minRetryDelay || delay > maxRetryDelay {
			t.Fatalf("retry %d is due after %v", i, delay)
		}
		s.now = wake
		s.expect("stock 1.0")
	}
	// A delivery without a response is replaced, and its late response does not count for the longer one.
	unanswered := s.sent["stock"]
	s.commit("b", put("k", "b"))
	s.now = s.expect()
	s.expect("stock 1.0 2.0")
	s.Delivered(unanswered, Receipt{}, nil, s.now)
	s.expect()
	s.succeed("stock")
	s.expect("finished a committed", "finished b committed")
}

func TestDeletedTopicDropsEffectsAndFailsConditions(t *testing.T) {
	s := newScript(t)
	s.commit("a", put("k", "a"), appendTo(events, "a"))
	s.commit("b", ifAbsent(put("k", "b")), appendTo(events, "b"))
	s.expect("stock 1.0 2.0")
	s.fail("stock", status.TopicNotFound)
	s.expect("events 1.1", "verdict b rejected")
	if got := s.Status(s.now).Dropped; got != 2 {
		t.Errorf("Dropped = %d, want 2", got)
	}
}

func TestAdmitEnforcesLimits(t *testing.T) {
	r := NewRelay(testStore)
	large := []Effect{appendTo(events, strings.Repeat("x", MaxBytes-1000))}
	fill := func(prefix string, entry func(i int) *Entry) (admitted int) {
		for ; ; admitted++ {
			if err := r.Admit(prefix+strconv.Itoa(admitted), entry(admitted), 0); err != nil {
				if status.CodeOf(err) != status.Overloaded {
					t.Errorf("Admit = %v, want overloaded", err)
				}
				return admitted
			}
		}
	}
	one := fill("one", func(int) *Entry { return &Entry{Reader: "one", Effects: large} })
	others := fill("other", func(i int) *Entry { return &Entry{Reader: strconv.Itoa(i), Effects: large} })
	empty := fill("empty", func(int) *Entry { return &Entry{} })
	if one != MaxReaderBytes/MaxBytes || one+others != MaxStoreBytes/MaxBytes || one+others+empty != MaxStoreEntries {
		t.Errorf("admitted %d entries of one reader, %d of others and %d empty ones", one, others, empty)
	}
	r.Remove("one0")
	if err := r.Admit("again", &Entry{Reader: "one", Effects: large}, 0); err != nil {
		t.Errorf("Admit after Remove = %v", err)
	}
	if err := r.Admit("input", &Entry{Input: make([]byte, MaxInputBytes+1)}, 0); status.CodeOf(err) != status.BatchTooLarge {
		t.Errorf("Admit of an oversized input = %v", err)
	}
}

func TestLargeEntryIsDeliveredInParts(t *testing.T) {
	s := newScript(t)
	s.commit("a", slices.Repeat([]Effect{appendTo(events, strings.Repeat("x", deliveryBytes/2))}, 3)...)
	s.expect("events 1.0 1.1")
	s.succeed("events")
	s.expect("events 1.2")
	s.succeed("events")
	s.expect("finished a committed")
}

func TestAddPanicsOnEntryOutOfOrder(t *testing.T) {
	r := NewRelay(testStore)
	r.Add(Stored{"a", version(2, 5), &Entry{}}, 0)
	defer func() {
		if recover() == nil {
			t.Error("Add accepted an entry whose effects the ranges would skip")
		}
	}()
	r.Add(Stored{"b", version(1, 9), &Entry{}}, 0)
}

func TestDeliveriesOverlapAndCompleteInAnyOrder(t *testing.T) {
	s := newScript(t)
	var sent []*Delivery
	for i, want := range []string{"stock 1.0", "stock 1.0 2.0", "stock 1.0 2.0 3.0", "stock 1.0 2.0 3.0 4.0"} {
		s.commit(fmt.Sprint(i+1), put("k", "v"))
		s.expect(want)
		sent = append(sent, s.sent["stock"])
	}
	s.commit("5", put("k", "v"))
	s.expect()

	s.Delivered(sent[1], Receipt{}, nil, s.now)
	s.expect("stock 3.0 4.0 5.0", "finished 1 committed", "finished 2 committed")
	s.Delivered(sent[0], Receipt{}, nil, s.now)
	s.expect()
	s.Delivered(sent[2], Receipt{}, nil, s.now)
	s.expect("finished 3 committed")

	// After a failure, one delivery at a time retries everything.
	s.Delivered(sent[3], Receipt{}, status.New(status.Unavailable, "no leader"), s.now)
	s.now = s.expect()
	s.expect("stock 4.0 5.0")
	s.commit("6", put("k", "v"))
	s.expect()
}

func TestLargeDeliveryIsNotRepeatedWhileInFlight(t *testing.T) {
	s := newScript(t)
	s.commit("a", put("k", strings.Repeat("v", maxOverlapBytes)))
	s.expect("stock 1.0")
	s.commit("b", put("k", "v"))
	s.expect()
}
