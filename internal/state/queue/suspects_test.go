package queue

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/state/keyindex"
)

const testDay ident.Timestamp = 1 << 50

// queueOf returns a queue with n ready records, each with a key of its own.
func queueOf(settings Settings, n int) *State {
	s := New(settings, start)
	read := FetchResult{Next: cursorAt(cursors.Place{Range: 1, Offset: ident.Offset(n)})}
	for i := range n {
		read.Records = append(read.Records, FetchedRecord{Place: keyindex.Place{Range: 1, Offset: ident.Offset(i)}, Key: uint64(i) * 0x9e3779b97f4a7c15})
	}
	s.Ingest(1, read)
	return s
}

// reload returns the state as the next coordinator sees it, after a crash or a planned handover.
func reload(t *testing.T, s *State, now time.Duration, planned bool) *State {
	t.Helper()
	b := s.Store(nil, now, testDay)
	if planned {
		b = s.HandOver(nil, now, testDay, [8]byte{})
	}
	next, err := Load(b, now, testDay)
	if err != nil {
		t.Fatal(err)
	}
	return next
}

// fleet simulates workers that die as soon as they get a guilty job, and are restarted after its lease has expired.
type fleet struct {
	settings             Settings
	jobs                 int
	guilty               func(ident.Offset) bool
	workers, concurrency int
	// sharedName gives all workers the same consumer name. handOver moves the queue at every step.
	sharedName, handOver bool
}

// run drains the queue. It returns the number of deliveries of each dead letter, and how long it took.
func (f fleet) run(t *testing.T) (dead map[ident.Offset]uint32, now time.Duration) {
	const tick, jobTime, lease, restart = 100 * time.Millisecond, 500 * time.Millisecond, 2 * time.Second, 2500 * time.Millisecond
	type worker struct {
		jobs    []Lease
		upAt    time.Duration
		crashes int
	}
	s, workers, receipts := queueOf(f.settings, f.jobs), make([]worker, f.workers), uint64(0)
	dead = map[ident.Offset]uint32{}
	for now = tick; s.Open() > 0; now += tick {
		if now > time.Hour {
			t.Fatalf("%d jobs are left", s.Open())
		}
		for i := range workers {
			w := &workers[i]
			w.jobs = slices.DeleteFunc(w.jobs, func(l Lease) bool { return now >= l.Since+jobTime && s.Ack(now, l) == AckApplied })
			name := fmt.Sprint(i, "/", w.crashes)
			if f.sharedName {
				name = "host"
			}
			for got := 1; got > 0 && now >= w.upAt; {
				leases := s.ClaimFor(s.SeeConsumer(now, name), now, f.concurrency-len(w.jobs), lease, anything)
				for _, l := range leases {
					receipts += 4
					l.Receipt = receipts
					w.jobs = append(w.jobs, l)
				}
				got = len(leases)
			}
			if slices.ContainsFunc(w.jobs, func(l Lease) bool { return f.guilty(l.Place.Offset) }) {
				*w = worker{upAt: now + restart, crashes: w.crashes + 1}
			}
		}
		s.Expire(now)
		for _, p := range s.DrainDying() {
			dead[p.Offset] = s.Attempts(p)
			s.MarkDeadLettered(p)
		}
		s.Store(nil, now, testDay)
		if s.MarkDurable(); f.handOver && now%(7*time.Second) == 0 {
			s = reload(t, s, now, true)
		}
	}
	return dead, now
}

func TestOnlyGuiltyJobsBecomeDeadLetters(t *testing.T) {
	one := func(at ident.Offset) bool { return at == 3 }
	several := func(at ident.Offset) bool { return at%9 == 3 }
	for name, f := range map[string]fleet{
		"one worker":     {jobs: 8, guilty: one, workers: 1, concurrency: 8},
		"one at a time":  {jobs: 8, guilty: one, workers: 1, concurrency: 1},
		"backlog":        {jobs: 300, guilty: one, workers: 1, concurrency: 8},
		"large claims":   {jobs: 2000, guilty: one, workers: 1, concurrency: 1000},
		"several guilty": {jobs: 50, guilty: several, workers: 1, concurrency: 8},
		"many workers":   {jobs: 50, guilty: several, workers: 4, concurrency: 8},
		"shared name":    {jobs: 50, guilty: several, workers: 4, concurrency: 8, sharedName: true},
		"ordered":        {jobs: 50, guilty: several, workers: 2, concurrency: 8, settings: Settings{Ordered: true}},
		"backoff":        {jobs: 50, guilty: several, workers: 2, concurrency: 8, settings: Settings{Backoff: time.Second}},
		"moving":         {jobs: 50, guilty: one, workers: 2, concurrency: 8, handOver: true},
	} {
		for _, f.settings.MaxAttempts = range []uint32{2, 3, 5} {
			t.Run(fmt.Sprint(name, "/", f.settings.MaxAttempts), func(t *testing.T) {
				dead, _ := f.run(t)
				for at := range ident.Offset(f.jobs) {
					n, limit := dead[at], f.settings.MaxAttempts
					if f.guilty(at) != (n > 0) || n > 0 && (n < limit || n > limit+1 || n > limit && f.jobs == 8) {
						t.Errorf("job %d (guilty: %v) is a dead letter after %d deliveries", at, f.guilty(at), n)
					}
				}
			})
		}
	}
}

func TestMassFailureIsNotTriedOneByOne(t *testing.T) {
	f := fleet{settings: Settings{MaxAttempts: 3}, jobs: 2000, guilty: func(ident.Offset) bool { return true }, workers: 2, concurrency: 1000}
	if dead, took := f.run(t); len(dead) != f.jobs || took > 5*time.Minute {
		t.Errorf("%d dead letters after %v", len(dead), took)
	}
}

// loseLeases claims n records and lets their leases expire, and returns the time afterwards.
func loseLeases(t testing.TB, s *State, now time.Duration, n int) time.Duration {
	t.Helper()
	if got := len(s.Claim(now, n, time.Second, anything)); got != n {
		t.Fatalf("claimed %d records, want %d", got, n)
	}
	s.Expire(now + time.Second)
	return now + time.Second
}

func TestOneLostWorkerSlowsNothing(t *testing.T) {
	for _, attempts := range []uint32{0, 2, 5} {
		s := queueOf(Settings{MaxAttempts: attempts}, 5000)
		loseLeases(t, s, loseLeases(t, s, 1, 5000), 5000)
	}
}

func TestSuspectsSurviveFailoverAndDelayNoOtherRecord(t *testing.T) {
	s := queueOf(Settings{MaxAttempts: 5}, 10)
	now := loseLeases(t, s, loseLeases(t, s, 1, 4), 4)
	s = reload(t, s, now, false)
	trial, others := s.Claim(now, 10, time.Hour, anything), s.Claim(now, 10, time.Hour, anything)
	if len(trial) != 1 || len(others) != 6 || s.Holds(now).Suspects != 4 {
		t.Fatalf("claimed %v and then %v, with %+v", trial, others, s.Holds(now))
	}
	if got := s.Claim(now+trialTimeout, 10, time.Hour, anything); len(got) != 1 {
		t.Errorf("claimed %v beside a long trial, want the next suspect", got)
	}
}

func TestAcquittedJobGetsItsAttemptsBack(t *testing.T) {
	s := queueOf(Settings{MaxAttempts: 3}, 2)
	now := loseLeases(t, s, loseLeases(t, s, 1, 2), 2)
	s.Forget(keyindex.Place{Range: 1, Offset: 1})
	failures := 0
	for ; len(s.DrainDying()) == 0; failures++ {
		s.Nack(now, s.Claim(now, 1, time.Minute, anything)[0], Delay{}, "")
	}
	if failures != 3 {
		t.Errorf("a dead letter after %d failures, want 3", failures)
	}
}

func TestSingleAttemptIsNeverRepeated(t *testing.T) {
	s := queueOf(Settings{MaxAttempts: 1}, 3)
	if loseLeases(t, s, 1, 3); len(s.DrainDying()) != 3 {
		t.Error("a record with one attempt is retried")
	}
}

func TestConflictsHaveLimitOfTheirOwn(t *testing.T) {
	s, now := queueOf(Settings{MaxAttempts: 2}, 1), time.Duration(0)
	for conflicts := range uint32(MaxConflicts) {
		now += time.Second
		leases := s.Claim(now, 1, time.Minute, anything)
		if len(leases) != 1 || leases[0].Attempt != conflicts+1 || s.Holds(now).Conflicts != conflicts {
			t.Fatalf("after %d conflicts: claimed %v, with %+v", conflicts, leases, s.Holds(now))
		}
		s.Reserve(now, leases)
		s.RefuseReserved(now, uint64(conflicts)<<2, []keyindex.Place{leases[0].Place})
		s = reload(t, s, now, false)
	}
	if dying := s.DrainDying(); len(dying) != 1 || s.Reason(dying[0]) != ConditionFailed {
		t.Errorf("dying records are %v", dying)
	}
}

func TestFailuresAfterConflictsHaveAllAttempts(t *testing.T) {
	s, now := queueOf(Settings{MaxAttempts: 3}, 1), time.Duration(0)
	for range 10 {
		now += time.Second
		leases := s.Claim(now, 1, time.Minute, anything)
		s.Reserve(now, leases)
		s.RefuseReserved(now, 0, []keyindex.Place{leases[0].Place})
	}
	failures := 0
	for now += time.Second; len(s.DrainDying()) == 0; failures++ {
		s.Nack(now, s.Claim(now, 1, time.Minute, anything)[0], Delay{}, "")
	}
	if failures != 3 {
		t.Errorf("a dead letter after %d failures, want 3", failures)
	}
}

func TestSuspectAndUnreadableJobsCanBeCanceled(t *testing.T) {
	s := queueOf(Settings{Ordered: true}, 3)
	now := loseLeases(t, s, loseLeases(t, s, 1, 2), 2)
	s.SetAside(s.Claim(now, 1, time.Minute, anything)[0])
	for at := range ident.Offset(2) {
		p := keyindex.Place{Range: 1, Offset: at}
		s.Cancel(testDay, p)
		s.MarkReadable(p)
	}
	if got := s.Claim(now, 3, time.Minute, anything); len(got) != 1 || got[0].Place.Offset != 2 || s.Holds(now).Suspects != 0 {
		t.Errorf("claimed %v, with %+v", got, s.Holds(now))
	}
}

func TestSuspectGoesOnlyToFreshClaim(t *testing.T) {
	for _, attempts := range []uint32{3, 5} { // a final trial, and an ordinary one
		s := queueOf(Settings{MaxAttempts: attempts}, 3)
		now := loseLeases(t, s, loseLeases(t, s, 1, 3), 3)
		d, in := NewDispatcher(s), Conditions{Now: now}
		frozen := Claim{Max: 5, Consumer: s.SeeConsumer(now, "frozen"), Began: now - time.Second, Deadline: now + time.Minute}
		if step := d.Next(&frozen, in); step.Action != GiveUp || !step.Again {
			t.Errorf("an old claim gets %+v", step)
		}
		healthy := Claim{Max: 5, Consumer: s.SeeConsumer(now, "healthy"), Began: now, Deadline: now + time.Minute}
		if step := d.Next(&healthy, in); step.Action != Deliver {
			t.Errorf("a new claim gets %+v", step)
		}
	}
}

func TestFinalTrialBesideAnotherJobIsRepeatedOnce(t *testing.T) {
	s := queueOf(Settings{MaxAttempts: 3}, 4)
	now := loseLeases(t, s, loseLeases(t, s, 1, 2), 2)
	for _, dies := range []bool{false, true} {
		worker := s.SeeConsumer(now, "w")
		trial := s.ClaimFor(worker, now, 1, time.Minute, anything)
		tried := trial[0].Place
		s.Forget(keyindex.Place{Range: 1, Offset: 1 - tried.Offset}) // the other suspect
		other := s.ClaimFor(worker, now+isolationTimeout, 1, time.Minute, anything)
		if len(other) != 1 {
			t.Fatal("the consumer is still set aside")
		}
		now += time.Hour
		s.Expire(now)
		if dying := s.DrainDying(); slices.Contains(dying, tried) != dies {
			t.Fatalf("after attempt %d, the dying records are %v", trial[0].Attempt, dying)
		}
		s.Forget(other[0].Place)
	}
}
