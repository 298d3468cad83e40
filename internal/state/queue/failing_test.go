package queue

import (
	"encoding/hex"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/state/keyindex"
)

// The first transaction is still stored after it has finished, and the job has the same attempt number again.
func TestFinishedFailureTransactionReservesNothing(t *testing.T) {
	const first, second, now = 4, 8, time.Second
	s := queueOf(Settings{}, 2)
	l := s.Claim(now, 2, time.Minute, anything)[1]
	places := []keyindex.Place{l.Place}
	s.ReserveFailure(now, first, []Lease{l})
	if got, want := hex.EncodeToString(appendFailing(nil, s, moment{})), "010400000000000000"; got != want {
		t.Errorf("the section is %s, want %s", got, want)
	}
	s = reload(t, reload(t, s, now, false), now, false)
	if !s.ReserveStoredFailure(first, l.Place) || s.Release(now, s.FinishFailure(now, first, places, false)[0]) != AckApplied {
		t.Fatal("the next coordinator cannot finish the transaction")
	}
	again := s.Claim(2*now, 2, time.Minute, anything)[1]
	if again.Place != l.Place || reload(t, s, 2*now, true).ReserveStoredFailure(first, l.Place) {
		t.Error("the finished transaction takes the job from its next worker")
	}
	s.ReserveFailure(2*now, second, []Lease{again})
	if s = reload(t, s, 2*now, false); s.ReserveStoredFailure(first, l.Place) || !s.ReserveStoredFailure(second, l.Place) {
		t.Error("the job is not reserved for the second transaction")
	}
}

func TestFailureTransactionIsNotStaleIfItMayHaveCommitted(t *testing.T) {
	s := queueOf(Settings{}, 1)
	l := claimOne(t, s, time.Second)
	if s.Nack(time.Second, l, Delay{}, ""); s.ReserveFailure(time.Second, 4, []Lease{l}) != TxStale {
		t.Error("the lease has ended in another way, but the transaction is not stale")
	}
	if l.Since = 0; s.ReserveFailure(time.Second, 4, []Lease{l}) != TxUnknown {
		t.Error("an earlier coordinator may have committed the transaction, but the outcome is not unknown")
	}
}

// The jobs lose leases together, so that they become suspects, whose attempts count differently.
func TestLastAttemptPredictsDeadLetter(t *testing.T) {
	for crashes := range 4 {
		s, now := queueOf(Settings{MaxAttempts: 3}, 3), time.Second
		for round := 0; s.Open() > s.Dying() && round < 100; round++ {
			for _, l := range s.Claim(now, 3, time.Second, anything) {
				if round < crashes {
					continue
				}
				if s.Nack(now, l, Delay{}, ""); s.IsDying(l.Place) != l.Last || l.MaxAttempts != 3 {
					t.Fatalf("after %d crashes: the lease is %+v, and dying is %v", crashes, l, s.IsDying(l.Place))
				}
			}
			now += time.Minute
		}
		if s.Dying() != 3 {
			t.Errorf("after %d crashes: %d jobs are dying", crashes, s.Dying())
		}
	}
}
