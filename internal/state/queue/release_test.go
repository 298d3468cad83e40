package queue

import (
	"testing"
	"time"

	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/state/keyindex"
)

func queueWithOneAttempt() *State {
	s := New(Settings{MaxAttempts: 1}, cursorAt(cursors.Place{Range: 1}))
	s.Ingest(1, FetchResult{Records: []FetchedRecord{{Place: keyindex.Place{Range: 1}}}, Next: cursorAt(cursors.Place{Range: 1, Offset: 1})})
	return s
}

// claimOne returns a lease as the coordinator decodes it from a receipt.
func claimOne(t *testing.T, s *State, now time.Duration) Lease {
	t.Helper()
	leases := s.Claim(now, 1, time.Minute, func(keyindex.Place) bool { return true })
	if len(leases) != 1 || leases[0].Attempt != 1 {
		t.Fatalf("claimed %+v, want one lease with attempt 1", leases)
	}
	l := leases[0]
	l.Since = l.Since.Truncate(time.Millisecond)
	l.Receipt = uint64(l.Since)
	return l
}

func TestReleasedReceiptCannotEndNextLease(t *testing.T) {
	const now = time.Second + time.Microsecond
	s := queueWithOneAttempt()
	next := claimOne(t, s, now)
	for range 3 {
		old := next
		if got := s.Release(now, old); got != AckApplied {
			t.Fatalf("Release = %v", got)
		}
		next = claimOne(t, s, now)
		if s.Release(now, old) != AckApplied || s.Ack(now, old) != AckIgnored || s.Nack(now, old, Delay{}, "") != AckIgnored || s.Extend(now, old, time.Hour) {
			t.Fatal("the released receipt is still valid, or a retry of the release failed")
		}
	}
	if got := s.Ack(now, next); got != AckApplied {
		t.Errorf("Ack of the current lease = %v", got)
	}
}

func TestRepeatedReleaseHasNoEffectAfterHandOver(t *testing.T) {
	s := queueWithOneAttempt()
	old := claimOne(t, s, time.Second)
	s.Release(time.Second, old)
	next := claimOne(t, s, time.Second)
	s, err := Load(s.HandOver(nil, time.Second, 1, [8]byte{}), time.Second, 1)
	if err != nil {
		t.Fatal(err)
	}
	if s.Release(time.Second, old) != AckApplied || s.Ack(time.Second, next) != AckApplied {
		t.Error("the repeated release failed, or ended the next lease")
	}
}
