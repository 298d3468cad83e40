package queue

import (
	"bytes"
	"encoding/hex"
	"errors"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/state/keyindex"
)

var update = flag.Bool("update", false, "write the golden files anew that no release has")

const day = 1_700_000_000_000_000

// example returns a queue with a record in each phase.
func example() *State {
	at := cursors.Cursor{Topic: ident.TopicID{1}, Entries: []cursors.Entry{{KeyRange: keyspace.Full(), Place: cursors.Place{Range: 3, Epoch: 2, Offset: 20}}}}
	s := New(Settings{MaxAttempts: 2, Ordered: true}, at)
	var read []FetchedRecord
	for i := range ident.Offset(12) {
		read = append(read, FetchedRecord{Place: keyindex.Place{Range: 3, Offset: 8 + i}, Key: uint64(i % 5)})
	}
	read[10].Due = 5_000_000
	s.Ingest(1, FetchResult{Records: read, From: at.Encode(), Next: at})
	l := s.Claim(1, 4, time.Minute, anything)
	for i := range l {
		l[i].Receipt = uint64(i+1) << 2
	}
	s.Ack(1, l[0])
	s.Nack(1, l[1], Delay{Named: time.Second}, "tired")
	s.Reject(1, l[2], "no such address")
	s.Missed, s.Scheduled, s.Dead = 7, 8, 9
	return s
}

// States stored by released versions must stay readable. Only version 2 is still written.
func TestStatesOfAllVersionsAreRead(t *testing.T) {
	for _, version := range []int{1, 2} {
		file := fmt.Sprintf("testdata/version%d.hex", version)
		s := example()
		if version == 2 {
			s.Backoff = 10 * time.Second
		}
		got := s.Store(nil, 1, day)
		if *update && version == 2 {
			if err := os.WriteFile(file, []byte(hex.EncodeToString(got)+"\n"), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		want, err := hex.DecodeString(strings.TrimSpace(string(text)))
		if err != nil {
			t.Fatal(err)
		}
		if version == 2 && !bytes.HasSuffix(got, want) {
			t.Errorf("the state is\n%x, want\n%x", got, want)
		}
		again, err := Load(want, 1, day)
		if err != nil {
			t.Fatal(err)
		}
		if again.Open() != 11 || again.Missed != 7 || again.Dead != 9 || again.MaxAttempts != 2 || !again.Ordered {
			t.Errorf("version %d loads as %+v", version, again)
		}
		if reason := again.Reason(again.DrainDying()[0]); (reason == "no such address") != (version == 2) || again.Backoff != s.Backoff {
			t.Errorf("version %d loads with reason %q and backoff %v", version, reason, again.Backoff)
		}
	}
}

// Released versions could store more records than the window holds. Such a queue loads, and ingests nothing
// until it has free slots.
func TestStateLargerThanWindowLoads(t *testing.T) {
	s := New(Settings{}, start)
	read := make([]FetchedRecord, 16_023)
	for i := range read {
		read[i].Place = keyindex.Place{Range: 1, Offset: ident.Offset(2 * i)}
	}
	s.Ingest(1, FetchResult{Records: read, From: start.Encode(), Next: start})
	again, err := Load(s.Store(nil, 1, day), 1, day)
	if err != nil {
		t.Fatal(err)
	}
	if again.Open() != len(read) || again.FreeSlots() != 0 {
		t.Errorf("%d open records and %d free slots", again.Open(), again.FreeSlots())
	}
}

// After two takeovers in quick succession, the second coordinator still has the ack history.
func TestAckHistorySurvivesTwoTakeovers(t *testing.T) {
	s := New(Settings{}, start)
	read := make([]FetchedRecord, 1000)
	for i := range read {
		read[i].Place = keyindex.Place{Range: 1, Offset: ident.Offset(i)}
	}
	next := start
	next.Entries = []cursors.Entry{{KeyRange: keyspace.Full(), Place: cursors.Place{Range: 1, Offset: 1000}}}
	s.Ingest(1, FetchResult{Records: read, From: start.Encode(), Next: next})
	leases := s.Claim(1, len(read), time.Minute, anything)
	for i := range leases {
		leases[i].Receipt = uint64(i+1) << 2
		s.Ack(1, leases[i])
	}
	for range 2 {
		again, err := Load(s.Store(nil, 1, day), 1, day)
		if err != nil {
			t.Fatal(err)
		}
		s = again
	}
	for _, l := range leases {
		l.Since = 0
		if got := s.Ack(1, l); got != AckApplied {
			t.Fatalf("retried ack of %v = %d, want AckApplied", l.Place, got)
		}
	}
}

func FuzzLoad(f *testing.F) {
	cut, _ := shardedExample(f, 1)
	f.Add(cut)
	f.Add(limitedExample(f))
	f.Add(deletingExample())
	f.Add(failedExample().Store(nil, 3*time.Second, day))
	f.Add(heldKeyExample())
	for _, version := range []int{1, 2, 5} {
		if text, err := os.ReadFile(fmt.Sprintf("testdata/version%d.hex", version)); err == nil {
			state, _ := hex.DecodeString(strings.TrimSpace(string(text)))
			f.Add(state)
		}
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		s, err := Load(b, 1, day)
		if err != nil {
			if !errors.Is(err, ErrCorrupt) {
				t.Error(err)
			}
			return
		}
		if _, err := Load(s.Store(nil, 1, day), 1, day); err != nil {
			t.Errorf("loaded state does not round-trip: %v", err)
		}
	})
}
