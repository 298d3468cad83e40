package queue

import (
	"encoding/hex"
	"testing"
	"time"
)

// canceledRunning returns a queue whose first job was canceled during a lease that ends after a minute. The cancellation is durable.
func canceledRunning(settings Settings) (*State, Lease) {
	s := emptyQueue(false)
	s.Settings, s.StoresHeldKeys = settings, true
	ingestNext(s, 3, 0)
	l := s.Claim(time.Second, 1, 59*time.Second, anything)[0]
	s.Cancel(day, l.Place)
	s.Store(nil, time.Second, day)
	s.MarkDurable()
	return s, l
}

func TestCanceledJobKeepsSlotAndKeyUntilWorkerLetsGo(t *testing.T) {
	const now = 2 * time.Second
	one := Limits{MaxConcurrency: 1}
	for name, letGo := range map[string]func(*State, Lease){
		"ack":     func(s *State, l Lease) { s.Ack(now, l) },
		"nack":    func(s *State, l Lease) { s.Nack(now, l, Delay{}, "") },
		"reject":  func(s *State, l Lease) { s.Reject(now, l, "") },
		"release": func(s *State, l Lease) { s.Release(now, l) },
		"commit":  func(s *State, l Lease) { s.Reserve(now, []Lease{l}) },
		"undo":    func(s *State, l Lease) { s.Undo([]Lease{l}) },
		"expiry":  func(s *State, _ Lease) { s.Expire(time.Minute) },
	} {
		for _, settings := range []Settings{{Ordered: true}, {Limits: one}, {Ordered: true, Limits: one}} {
			for moves := range 3 { // none, a handover, and then a failover
				s, l := canceledRunning(settings)
				for i := range moves {
					s = reload(t, s, now, i == 0)
				}
				d, c := NewDispatcher(s), Claim{Max: 1, Deadline: time.Hour}
				step := d.Next(&c, Conditions{Now: now})
				for step.Action == Read {
					step = d.Next(&c, Conditions{Now: now})
				}
				if s.Extend(now, l, time.Hour) || step != (Step{Action: Wait, WakeAt: time.Minute}) {
					t.Fatalf("%+v after %d moves: the extension was accepted, or a claim gets %+v", settings, moves, step)
				}
				mark := d.Mark()
				if letGo(s, l); !d.Unblocked(mark) || len(s.Claim(now, 5, time.Second, anything)) != 1 || s.limiter.blockers != 0 {
					t.Errorf("%+v after %d moves: %s does not let exactly one job start", settings, moves, name)
				}
			}
		}
	}
}

func TestKeyOfCanceledJobWaitsForWriteAfterWorkerLetsGo(t *testing.T) {
	s := emptyQueue(true)
	ingestNext(s, 2, 0)
	l := claimOne(t, s, time.Second)
	s.Cancel(day, l.Place)
	if s.Release(time.Second, l); s.Ready() != 0 {
		t.Fatal("the next job is ready although a crash could undo the cancellation")
	}
	s.Store(nil, 1, day)
	if s.MarkDurable(); s.Ready() != 1 {
		t.Error("the key is still blocked")
	}
}

func TestKeyOfCanceledJobBlocksJobsThatAreReadLater(t *testing.T) {
	s := emptyQueue(true)
	s.StoresHeldKeys = true
	ingestNext(s, 1, 0)
	s.Cancel(day, s.Claim(1, 1, time.Minute, anything)[0].Place)
	s = reloaded(t, s)
	if ingestNext(s, 1, 0); s.Ready() != 0 || s.FreeSlots() != Window-2 {
		t.Fatalf("%d jobs are ready, and %d slots are free", s.Ready(), s.FreeSlots())
	}
	if s.Expire(time.Hour); s.Ready() != 1 || s.FreeSlots() != Window-1 {
		t.Errorf("after the lease, %d jobs are ready and %d slots are free", s.Ready(), s.FreeSlots())
	}
}

func TestHeldKeysKeepTheirStoredForm(t *testing.T) {
	s, _ := canceledRunning(Settings{Ordered: true})
	s.limiter.orphans[0].blocker.key = 0x0102
	if got, want := hex.EncodeToString(appendHeldKeys(nil, s, moment{time.Minute, 300})), "010001ac020201000000000000"; got != want {
		t.Errorf("the section is %s, want %s", got, want)
	}
	if s.StoresHeldKeys = false; len(appendHeldKeys(nil, s, moment{})) > 0 {
		t.Error("the section is stored although a node cannot read it")
	}
}

func TestFrequentExtensionsNeedFewWrites(t *testing.T) {
	s, writes := queueOf(Settings{Limits: Limits{MaxConcurrency: 1}}, 2), 0
	l := s.Claim(time.Second, 1, 30*time.Second, anything)[0]
	stored := reload(t, s, time.Second, false)
	for now := 2 * time.Second; now <= time.Minute; now += time.Second {
		if s.Extend(now, l, 30*time.Second); s.HasUnstoredLeases() {
			stored = reload(t, s, now, false)
			writes++
		}
		if until := stored.limiter.orphans[0].until; until < now+30*time.Second {
			t.Fatalf("at %v, the next coordinator would count the lease only until %v", now, until)
		}
	}
	if writes > 13 {
		t.Errorf("59 extensions needed %d writes", writes)
	}
}

// heldKeyExample returns a stored state with the key of a canceled job, and a job that a failure transaction has reserved.
func heldKeyExample() []byte {
	s := emptyQueue(true)
	s.StoresHeldKeys = true
	s.Ingest(1, FetchResult{Next: s.Cursor(), Records: []FetchedRecord{
		{Place: logRecordAt(0).Place, Key: 1}, {Place: logRecordAt(1).Place, Key: 2}, {Place: logRecordAt(2).Place, Key: 1},
	}})
	leases := s.Claim(1, 2, time.Minute, anything)
	s.Cancel(day, leases[0].Place)
	s.ReserveFailure(1, 4, leases[1:])
	return s.Store(nil, 1, day)
}
