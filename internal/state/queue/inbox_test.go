package queue

import (
	"encoding/hex"
	"math"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/schedule"
)

func openKeyed(s *State, now time.Duration, jobs ...FetchedRecord) {
	for _, j := range jobs {
		s.Schedule.OpenKeyed(now, math.MaxInt64, []schedule.Entry{{Place: j.Place, Key: j.Key, Position: schedule.Position{Due: j.Due}}}, 1)
	}
}

// takeIn moves jobs from the inbox into a run, and returns how many were new.
func takeIn(t *testing.T, s *State, sink schedule.Sink, day ident.Timestamp, found ...schedule.Entry) int {
	t.Helper()
	entries, keys := s.Schedule.PlanIntake(day, found)
	if len(entries) > 0 {
		run, err := schedule.Write(sink, schedule.RunID(entries[0].Seq), entries)
		if err != nil {
			t.Fatal(err)
		}
		s.Schedule.CommitIntake(keys, run)
	}
	return len(entries)
}

func restarted(t *testing.T, s *State) *State {
	t.Helper()
	s, err := Load(s.Store(nil, 1, day), 1, day)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestKeyIsTakenInOnce(t *testing.T) {
	s, sink := New(Settings{}, start), &pages{all: map[schedule.PageID]*schedule.Page{}}
	job := schedule.Entry{Place: placeAt(1), Position: schedule.Position{Due: RedrivenDue(day)}, Redriven: true}
	if s.Scheduled = 1; takeIn(t, s, sink, day, job) != 1 || s.Schedule.Len() != 1 || s.Schedule.Manifest().OldestDue() != day {
		t.Fatalf("%d jobs wait, since %v", s.Schedule.Len(), s.Schedule.Manifest().OldestDue())
	}
	if s = restarted(t, s); takeIn(t, s, sink, day, job) != 0 {
		t.Error("the next coordinator has taken the key in again")
	}
	if job.Due = RedrivenDue(day + 1); takeIn(t, s, sink, day, job) != 1 {
		t.Error("a later redrive of the job was not taken in")
	}
}

func TestFinishingKeyedJobSupersedesItsKey(t *testing.T) {
	for name, finish := range map[string]func(*State, Lease){
		"ack":    func(s *State, l Lease) { s.Ack(1, l) },
		"cancel": func(s *State, l Lease) { s.Cancel(day, l.Place) },
		"dead letter": func(s *State, l Lease) {
			s.Reject(1, l, "")
			s.MarkDeadLettered(l.Place)
		},
		"transaction": func(s *State, l Lease) {
			s.Reserve(1, []Lease{l})
			s.CommitReserved(1, 7, []keyindex.Place{l.Place})
		},
	} {
		s, key := New(Settings{Ordered: true}, start), KeyedCopy{placeAt(1), day}
		openKeyed(s, 1, FetchedRecord{Place: key.Place, Due: key.Due})
		s.Claim(1, 1, time.Minute, anything)
		s = restarted(t, s)
		if takeIn(t, s, nil, day, schedule.Entry{Place: key.Place, Position: schedule.Position{Due: key.Due}}) != 0 {
			t.Fatal("the key of an open job was taken in")
		}
		l := s.Claim(1, 1, time.Minute, anything)[0]
		finish(s, l)
		if s = restarted(t, s); l.Attempt != 2 || s.Open() > 0 || !slices.Equal(s.Schedule.Superseded, []KeyedCopy{key}) {
			t.Errorf("%s of attempt %d: %d open jobs, and the superseded keys %v", name, l.Attempt, s.Open(), s.Schedule.Superseded)
		}
	}
}

func TestShardingSupersedesNoKey(t *testing.T) {
	s := New(Settings{Ordered: true}, start)
	openKeyed(s, 1, FetchedRecord{Place: placeAt(1), Due: day, Key: 1}, FetchedRecord{Place: placeAt(2), Due: day, Key: math.MaxUint64})
	stored, err := s.Shard(nil, 1, day, [8]byte{}, 1, 2)
	if err != nil {
		t.Fatal(err)
	}
	for number, b := range [][]byte{stored, LayoutOf(stored).Seeds[0]} {
		shard, err := Load(b, 1, day)
		if err != nil {
			t.Fatal(err)
		}
		if shard.Due(placeAt(number+1)) != day || len(shard.Schedule.Superseded) > 0 {
			t.Errorf("shard %d has %d open jobs, and the superseded keys %v", number, shard.Open(), shard.Schedule.Superseded)
		}
	}
}

func TestRecordThatOlderReleaseWasCopyingGoesIntoRun(t *testing.T) {
	text, err := os.ReadFile("testdata/version2.hex")
	if err != nil {
		t.Fatal(err)
	}
	stored, _ := hex.DecodeString(strings.TrimSpace(string(text)))
	s, err := Load(stored, 1, day)
	if err != nil {
		t.Fatal(err)
	}
	s = restarted(t, s)
	list := s.Schedule.PlanPark(1, day)
	if len(list) != 1 || !slices.Equal(s.Schedule.Superseded, []KeyedCopy{{list[0].Place, list[0].Due}}) {
		t.Errorf("%d jobs are parked, and the superseded keys are %v", len(list), s.Schedule.Superseded)
	}
}

func TestAckThatOlderReleaseMayHaveLeftUnfinishedIsUnknown(t *testing.T) {
	s := New(Settings{}, start)
	openKeyed(s, 1, FetchedRecord{Place: placeAt(1), Due: day})
	l := s.Claim(1, 1, time.Minute, anything)[0]
	if s.Ack(1, l); s.Ack(1, l) != AckApplied {
		t.Error("a retry at the same coordinator has failed")
	}
	if l.Since = 0; restarted(t, s).Ack(1, l) != AckUnknown {
		t.Error("the next coordinator has confirmed the ack")
	}
}
