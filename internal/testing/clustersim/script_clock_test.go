//go:build simruntime

package clustersim

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

const clockYear = 365 * 24 * time.Hour

var clockSteps = []time.Duration{time.Minute, -time.Minute, clockYear, -clockYear}

// timerLife is how long timers last: longer than a fault of these scripts, and shorter than the smallest step.
const timerLife = 40 * time.Second

// timers are a lock, a record and a delayed job, which all run out after timerLife.
type timers struct {
	w                *world
	cache, log, jobs string
	started          time.Time
}

// newTimers creates the topics of timers, led by m.
func (w *world) newTimers(m *machine, name string) *timers {
	s := &timers{w: w, cache: "cache-" + name, log: "log-" + name, jobs: "jobs-" + name}
	w.createAt(m, s.cache, client.TopicCache)
	w.createAt(m, s.log, client.TopicLog, "retention-age="+timerLife.String())
	w.createAt(m, s.jobs, client.TopicLog)
	return s
}

func (s *timers) start(m *machine) {
	w, c := s.w, s.w.via(m)
	s.started = time.Now()
	_, err := c.Cache(s.cache).Put(w.ctx, []byte("lock"), []byte("v"), client.TTL(timerLife), client.IfAbsent())
	w.must(err)
	w.must(produce(c, s.log, 1)(w.ctx))
	_, err = c.Produce(w.ctx, s.jobs, record.Record{NotBefore: s.started.Add(timerLife)})
	w.must(err)
}

// expect checks through m that all timers are running, or that all have run out.
func (s *timers) expect(m *machine, running bool) {
	w, c := s.w, s.w.via(m)
	_, err := c.Cache(s.cache).Put(w.ctx, []byte("other"), []byte("v")) // advances the log time
	w.must(err)
	_, locked, err := c.Cache(s.cache).Get(w.ctx, []byte("lock"))
	w.must(err)
	r, err := c.Read(w.ctx, s.log, client.FromStart())
	w.must(err)
	retained := false
	for _, err := range r.All() {
		w.must(err)
		retained = true
	}
	q := c.Queue(s.jobs, "q")
	jobs, err := q.Claim(w.ctx, 1, client.ClaimMaxWait(time.Second))
	w.must(err)
	if delayed := len(jobs) == 0; locked != running || retained != running || delayed != running {
		w.failf("timers", "%s after %v: lock held %t, record retained %t, job delayed %t; want %t",
			s.cache, time.Since(s.started), locked, retained, delayed, running)
	}
	for _, job := range jobs {
		w.must(q.Ack(w.ctx, job.Receipt))
	}
}

// expectPunctual checks that the timers run out no sooner than they should, and at most late after that.
func (s *timers) expectPunctual(m *machine, late time.Duration) {
	time.Sleep(time.Until(s.started.Add(timerLife - 3*time.Second)))
	s.expect(m, true)
	time.Sleep(time.Until(s.started.Add(timerLife + late)))
	s.expect(m, false)
}

func TestOneClockStepEndsNothingEarly(t *testing.T) {
	scenario(t, func(w *world, n1, n2, _ *machine) {
		s := w.newTimers(n1, "a")
		for _, step := range clockSteps {
			for _, m := range []*machine{n1, n2} {
				s.start(n1)
				m.skew = step
				s.expect(m, true)
				s.expectPunctual(n1, 5*time.Second)
				s.start(m)
				m.skew = 0
				s.expectPunctual(m, 5*time.Second)
			}
		}
	})
}

func TestOneClockStepEndsNoLease(t *testing.T) {
	scenario(t, func(w *world, n1, _, _ *machine) {
		w.createAt(n1, "t", client.TopicLog)
		w.must(produce(w.admin, "t", 1)(w.ctx))
		q := w.admin.Queue("t", "q")
		held, err := q.Claim(w.ctx, 1, client.ClaimLease(timerLife), client.ClaimMaxWait(time.Second))
		w.must(err)
		for _, m := range w.machines {
			for _, step := range clockSteps {
				m.skew = step
				if jobs, err := q.Claim(w.ctx, 1, client.ClaimMaxWait(time.Second)); len(jobs) > 0 || err != nil {
					w.failf("early-expiry", "after a step of %v at %s, a claim returned %d jobs and %v", step, m.name, len(jobs), err)
				}
			}
			m.skew = 0
		}
		w.must(q.Ack(w.ctx, held[0].Receipt))
	})
}

// The restarted node finds only one other clock, and one of the two must take over the ranges of the third node.
func TestRestartWithWrongClockEndsNothingEarly(t *testing.T) {
	scenario(t, func(w *world, n1, n2, n3 *machine) {
		for i, step := range clockSteps {
			own, failed := w.newTimers(n1, fmt.Sprint("own", i)), w.newTimers(n3, fmt.Sprint("failed", i))
			own.start(n1)
			failed.start(n3)
			start1, start3 := faults["kill"](w, n1), faults["kill"](w, n3)
			n1.skew = step
			start1()
			time.Sleep(10 * time.Second)
			own.expect(n1, true)
			failed.expect(n1, true)
			own.expectPunctual(n2, 5*time.Second)
			failed.expect(n2, false)
			n1.skew = 0
			start3()
			w.eventually("restart", w.healthy)
		}
	})
}

// After a blackout no node knows the time. The one whose clock is ahead must not append before that is settled.
func TestLeaderWaitsForClusterTime(t *testing.T) {
	scenario(t, func(w *world, n1, n2, n3 *machine) {
		s := w.newTimers(n1, "a")
		s.start(n1)
		start1, start2 := faults["kill"](w, n1), faults["kill"](w, n2)
		defer faults["kill"](w, n3)()
		n1.skew = clockYear
		start1()
		start2()
		c := w.via(n1).Cache(s.cache)
		w.eventually("write", func(ctx context.Context) error {
			_, err := c.Put(ctx, []byte("other"), []byte("v"))
			return err
		})
		s.expectPunctual(n2, 5*time.Second)
	})
}

// After a blackout, one of two clocks is behind the last append. Its correction must not shorten the timers started until then.
func TestClockBehindAfterBlackoutEndsNothingEarly(t *testing.T) {
	scenario(t, func(w *world, n1, n2, n3 *machine) {
		s := w.newTimers(n1, "a")
		write := func(ctx context.Context) error {
			_, err := w.via(n1).Cache(s.cache).Put(ctx, []byte("other"), []byte("v"))
			return err
		}
		w.must(write(w.ctx))
		start1, start2 := faults["kill"](w, n1), faults["kill"](w, n2)
		defer faults["kill"](w, n3)()
		time.Sleep(20 * time.Second)
		n2.skew = -5 * time.Minute
		start1()
		start2()
		w.eventually("write", write)
		s.start(n1)
		n2.skew = 0
		s.expectPunctual(n2, 5*time.Second)
	})
}

func TestTimersWorkAfterAllClocksAreCorrected(t *testing.T) {
	scenario(t, func(w *world, n1, n2, _ *machine) {
		setAll := func(skew time.Duration) {
			for _, m := range w.machines {
				m.skew = skew
			}
			time.Sleep(time.Second)
		}
		for i, step := range clockSteps {
			setAll(step)
			s := w.newTimers(n1, fmt.Sprint(i))
			_, err := w.admin.Cache(s.cache).Put(w.ctx, []byte("lock"), []byte("v"), client.TTL(time.Second))
			w.must(err)
			w.must(produce(w.admin, s.log, 1)(w.ctx))
			time.Sleep(2 * time.Second)
			setAll(0)
			s.start(n2) // takes the lock that has expired
			time.Sleep(25 * time.Second)
			start1 := faults["kill"](w, n1)
			s.expectPunctual(n2, 24*time.Second) // the new leader has known the segment only since it was sealed
			start1()
			w.eventually("restart", w.healthy)
		}
	})
}

func TestStatusNamesNodeWithWrongClock(t *testing.T) {
	scenario(t, func(w *world, _, n2, _ *machine) {
		for _, step := range append(clockSteps, 0) {
			n2.skew = step
			time.Sleep(time.Second)
			for _, m := range w.machines {
				s, err := w.via(m).Admin().ClusterStatus(w.ctx)
				w.must(err)
				found := slices.DeleteFunc(s.Problems, func(p client.Problem) bool { return p.Kind != "clock_offset" })
				if step == 0 && len(found) > 0 || step != 0 && (len(found) != 1 || found[0].Node != n2.name) {
					w.failf("status", "with the clock of n2 off by %v, %s reports %v", step, m.name, found)
				}
			}
		}
	})
}
