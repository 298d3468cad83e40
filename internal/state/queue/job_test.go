package queue

import (
	"encoding/hex"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/varint"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/state/keyindex"
)

func logRecordAt(offset int) *LogRecord {
	return &LogRecord{Place: keyindex.Place{Range: 1, Offset: ident.Offset(offset)}, Epoch: 1}
}

// ingestNext reads n more records of one key, each with the given delay.
func ingestNext(s *State, n int, delay time.Duration) {
	from := s.Cursor()
	first := int(from.Entries[0].Place.Offset)
	read := FetchResult{Start: from, From: from.Encode(), Next: cursorAt(cursors.Place{Range: 1, Offset: ident.Offset(first + n)})}
	for i := range n {
		read.Records = append(read.Records, FetchedRecord{Place: logRecordAt(first + i).Place, Epoch: 1, Delay: delay})
	}
	s.Ingest(1, read)
}

func emptyQueue(ordered bool) *State {
	return New(Settings{Ordered: ordered}, cursorAt(cursors.Place{Range: 1}))
}

func reloaded(t *testing.T, s *State) *State {
	t.Helper()
	s, err := Load(s.Store(nil, 1, day), 1, day)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestCancelAndReservationExcludeEachOther(t *testing.T) {
	s := emptyQueue(false)
	ingestNext(s, 2, 0)
	first, second := claimOne(t, s, time.Second), claimOne(t, s, 2*time.Second)
	if s.Reserve(2*time.Second, []Lease{first}) != TxReserved || s.Cancel(day, first.Place) {
		t.Error("a reserved job was canceled")
	}
	if !s.Cancel(day, second.Place) || s.Reserve(2*time.Second, []Lease{second}) != TxStale || s.Ack(2*time.Second, second) != AckIgnored {
		t.Error("the lease of a canceled job is still valid")
	}
	if s.Leased() != 1 || !reloaded(t, s).Overrides.WasCanceled(second.Place) {
		t.Errorf("%d jobs are leased, or the cancellation was not stored", s.Leased())
	}
}

func TestCanceledJobBlocksItsKeyUntilDurable(t *testing.T) {
	s := emptyQueue(true)
	ingestNext(s, 3, 0)
	if !s.Cancel(day, logRecordAt(1).Place) || !s.Cancel(day, logRecordAt(0).Place) || s.Ready() != 0 {
		t.Fatalf("%d jobs are ready before the write", s.Ready())
	}
	s.Store(nil, 1, day)
	if s.MarkDurable(); claimOne(t, s, time.Second).Place != logRecordAt(2).Place {
		t.Error("the third job is not next")
	}
}

func TestOverridesApplyOnceAndAreFreed(t *testing.T) {
	s := emptyQueue(false)
	lost := logRecordAt(2)
	lost.Epoch = 7
	s.Overrides.Set(logRecordAt(0), OverrideCancel)
	s.Overrides.Set(logRecordAt(0), OverrideRun)
	s.Overrides.Set(logRecordAt(1), OverrideRun)
	s.Overrides.Set(lost, OverrideCancel)
	s.Overrides.Set(logRecordAt(5), OverrideCancel)
	s = reloaded(t, s)
	ingestNext(s, 3, time.Minute)
	if err := s.ReleaseReadAhead(1); err != nil {
		t.Fatal(err)
	}
	if s.Has(logRecordAt(0).Place) || s.IsUnread(logRecordAt(0)) || s.Ready() != 1 || !s.Has(lost.Place) {
		t.Errorf("%d records are open and %d ready, at the cursor %v", s.Open(), s.Ready(), s.Cursor())
	}
	s.Ingest(1, FetchResult{Next: cursorAt(cursors.Place{Range: 1, Offset: 9})}) // a gap
	s.ExpireOverrides(day)
	if s.ExpireOverrides(ident.Timestamp(day).Add(cancelMemory - 1)); !s.Overrides.WasCanceled(logRecordAt(0).Place) {
		t.Error("the cancellation is forgotten early")
	}
	if s.ExpireOverrides(ident.Timestamp(day).Add(cancelMemory)); len(appendOverrides(nil, s, moment{})) > 0 {
		t.Errorf("overrides are left: %+v", s.Overrides)
	}
}

func TestOverridesAndCancellationsAreLimited(t *testing.T) {
	s := emptyQueue(false)
	for i := range MaxOverrides {
		s.Overrides.Set(logRecordAt(i), OverrideCancel)
	}
	last := logRecordAt(MaxOverrides)
	if s = reloaded(t, s); s.Overrides.Fits(last.Place) || !s.Overrides.Fits(logRecordAt(0).Place) {
		t.Error("at the limit, only a repeated override fits")
	}
	ingestNext(s, MaxOverrides+1, 0)
	s.Cancel(day, last.Place)
	if s.Open() != 0 || s.Overrides.unread.Len() > 0 || s.Overrides.WasCanceled(logRecordAt(0).Place) || !s.Overrides.WasCanceled(last.Place) {
		t.Errorf("%d open records, %d overrides and %d cancellations", s.Open(), s.Overrides.unread.Len(), s.Overrides.recent.Len())
	}
}

func TestSnoozedReceiptCannotEndNextLease(t *testing.T) {
	s := queueWithOneAttempt()
	s.Backoff = time.Hour
	old := claimOne(t, s, time.Second)
	s.Snooze(time.Second, old, time.Minute)
	if s.Expire(time.Minute); s.Ready() != 0 {
		t.Fatal("the snooze has ended early")
	}
	const now = time.Minute + time.Second
	next := claimOne(t, s, now)
	s, err := Load(s.HandOver(nil, now, day, [8]byte{}), now, day)
	if err != nil {
		t.Fatal(err)
	}
	if s.Snooze(now, old, time.Minute) != AckApplied || s.Ack(now, old) != AckIgnored || s.Reserve(now, []Lease{old}) != TxStale {
		t.Error("the receipt is still valid after a handover, or a retry of the snooze failed")
	}
	if got := s.Ack(now, next); got != AckApplied {
		t.Errorf("Ack of the current lease = %v", got)
	}
}

func overridesExample() *State {
	s := emptyQueue(false)
	ingestNext(s, 2, 0)
	s.Cancel(day, logRecordAt(1).Place)
	s.Overrides.Set(&LogRecord{Place: keyindex.Place{Range: 1, Offset: 300}, Epoch: 2, Position: 1 << 63, Origin: 5}, OverrideCancel)
	s.Overrides.Set(&LogRecord{Place: keyindex.Place{Range: 3, Offset: 7}, Epoch: 4, Position: 9}, OverrideRun)
	return s
}

func TestOverridesMatchGoldenFile(t *testing.T) {
	golden, err := os.ReadFile("testdata/overrides.hex")
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range []*State{overridesExample(), reloaded(t, overridesExample())} {
		if got := hex.EncodeToString(appendOverrides(nil, s, moment{})); got != strings.TrimSpace(string(golden)) {
			t.Errorf("the section is %s", got)
		}
	}
}

func FuzzLoadOverrides(f *testing.F) {
	f.Add(appendOverrides(nil, overridesExample(), moment{}))
	f.Fuzz(func(t *testing.T, b []byte) {
		s, in := emptyQueue(false), varint.Scanner{Rest: b}
		if loadOverrides(&in, s, moment{}); !in.Bad {
			reloaded(t, s)
		}
	})
}

func TestAckOfCanceledJobIsStaleAfterFailover(t *testing.T) {
	s := queueOf(Settings{}, 2)
	leases := s.Claim(time.Second, 2, time.Minute, anything)
	s.Cancel(testDay, leases[0].Place)
	s.Forget(leases[1].Place)
	s = reload(t, s, time.Second, false)
	for i, want := range []AckResult{AckIgnored, AckUnknown} {
		leases[i].Since = 0 // as for any receipt of an earlier coordinator
		if got := s.Ack(2*time.Second, leases[i]); got != want {
			t.Errorf("ack %d: got %v, want %v", i, got, want)
		}
	}
}
