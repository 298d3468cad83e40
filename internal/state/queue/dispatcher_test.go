package queue

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/schedule"
	"github.com/quirelog/quire/internal/testing/testscale"
	"github.com/quirelog/quire/status"
)

// modelDriver drives a dispatcher over a log and a schedule in memory. Reads and recalls stay in flight until the test
// finishes them.
type modelDriver struct {
	t     *testing.T
	s     *State
	d     *Dispatcher
	now   time.Duration
	full  bool
	trace []string

	// log holds the key of each record, by offset.
	log   []uint64
	pages pages
	// starting is true while the reader has been started and has yet to run.
	starting bool
	// fetch is the read in flight. It ends at fetchEnd if it is a long poll.
	fetch       *Fetch
	fetchEnd    time.Duration
	interrupted bool
	// recall is the limit of the recall in flight, or 0.
	recall int

	waiting []*modelClaim
	leases  []Lease
}

type modelClaim struct {
	Claim
	wakeAt time.Duration
	done   bool
	got    int
	err    error
}

func newModelDriver(t *testing.T, settings Settings) *modelDriver {
	s := New(settings, start)
	return &modelDriver{t: t, s: s, d: NewDispatcher(s), now: 1, pages: pages{all: map[schedule.PageID]*schedule.Page{}}}
}

func (m *modelDriver) conditions() Conditions {
	return Conditions{Now: m.now, Day: ident.Timestamp(1000).Add(m.now), BufferFull: m.full}
}

func (m *modelDriver) claim(n int, wait time.Duration, immediate bool) *modelClaim {
	c := &modelClaim{Claim: Claim{Max: n, Deadline: m.now + wait, Immediate: immediate}}
	if m.serve(c); !c.done {
		m.waiting = append(m.waiting, c)
	}
	return c
}

// serve follows the dispatcher's steps until c ends or waits, and checks each of them.
func (m *modelDriver) serve(c *modelClaim) {
	for range 4 {
		step := m.d.Next(&c.Claim, m.conditions())
		m.trace = append(m.trace, fmt.Sprint(m.now, step))
		switch step.Action {
		case Read:
			m.read()
			continue
		case Recall:
			if m.recall != 0 {
				m.t.Fatal("two recalls run at once")
			}
			m.recall = step.Limit
			continue
		case Deliver:
			leases := m.s.Claim(m.now, c.Max, time.Minute, anything)
			if c.done, c.got = true, len(leases); c.got == 0 {
				m.t.Fatal("Deliver without a record to lease")
			}
			m.leases = append(m.leases, leases...)
			if m.d.Leased(&c.Claim, c.got); m.d.Reads.Start(m.conditions()) {
				m.read()
			}
		case Wait:
			if c.wakeAt = step.WakeAt; c.Immediate || c.wakeAt <= m.now || m.now > c.Deadline+maxSearchOvertime+topUpTimeout {
				m.t.Fatalf("at %v, %+v waits until %v", m.now, c.Claim, c.wakeAt)
			}
		case GiveUp:
			c.done, c.err = true, step.Err
			if m.s.Delivers() && m.s.Ready() > 0 || !c.Immediate && c.err == nil && m.now < c.Deadline {
				m.t.Fatalf("at %v, %+v gives up with %d ready records", m.now, c.Claim, m.s.Ready())
			}
		}
		return
	}
	m.t.Fatalf("no decision for %+v", c.Claim)
}

// wake serves the waiting claims whose time has come, or all of them if the queue has changed.
func (m *modelDriver) wake(changed bool) {
	for _, c := range m.waiting {
		if changed || c.wakeAt <= m.now {
			m.serve(c)
		}
	}
	m.waiting = slices.DeleteFunc(m.waiting, func(c *modelClaim) bool { return c.done })
}

// pass advances the clock, stopping whenever a claim has asked to be woken.
func (m *modelDriver) pass(d time.Duration) {
	for end := m.now + d; m.now < end; m.wake(false) {
		m.now = end
		for _, c := range m.waiting {
			m.now = min(m.now, c.wakeAt)
		}
	}
}

func (m *modelDriver) read() {
	switch {
	case m.fetch == nil && !m.starting:
		m.starting = true
	case m.fetch != nil && m.fetch.Wait > 0:
		m.interrupted = true
	default:
		m.t.Fatal("two readers run at once")
	}
}

func (m *modelDriver) nextFetch() {
	wait, ok := m.d.Reads.NextFetch(m.conditions())
	if !ok {
		m.d.Reads.Stop()
		return
	}
	f, _ := m.d.Reads.StartFetch(m.conditions(), wait)
	m.fetch, m.fetchEnd, m.interrupted = &f, m.now+wait, false
	m.trace = append(m.trace, fmt.Sprint("fetch ", f.Wait, f.MaxRecords))
}

// finishFetch lets a new reader run, or completes the fetch in flight, with err if that is set. It returns false if there is
// none, or if a long poll has no reason to return.
func (m *modelDriver) finishFetch(err error) bool {
	if m.starting {
		m.starting = false
		m.d.Reads.Begin()
		m.nextFetch()
		m.wake(true)
		return true
	}
	if m.fetch == nil {
		return false
	}
	f, from := *m.fetch, int(m.fetch.From.Entries[0].Place.Offset)
	if err == nil && !m.interrupted && from == len(m.log) && m.now < m.fetchEnd {
		return false
	}
	var o FetchOutcome
	if err == nil && !m.interrupted {
		to, ready := min(from+f.MaxRecords, len(m.log)), m.s.Ready()
		read := FetchResult{From: f.From.Encode(), Next: cursorAt(cursors.Place{Range: 1, Offset: ident.Offset(to)})}
		for i := from; i < to; i++ {
			read.Records = append(read.Records, FetchedRecord{Place: keyindex.Place{Range: 1, Offset: ident.Offset(i)}, Key: m.log[i]})
		}
		m.s.Ingest(m.now, read)
		o = FetchOutcome{Responded: true, AtEnd: to == len(m.log), Advanced: to > from, Records: to > from, NewlyReady: m.s.Ready() > ready}
	}
	m.d.Reads.FinishFetch(f, o)
	if m.fetch = nil; m.d.Reads.Continue(m.now, o.Records, err) {
		m.nextFetch()
	} else {
		m.d.Reads.Stop()
	}
	m.wake(true)
	return true
}

func (m *modelDriver) finishRecall() bool {
	if m.recall == 0 {
		return false
	}
	items, edit := m.s.Schedule.Manifest().Take(&m.pages, m.conditions().Day, m.recall)
	m.s.Schedule.Recall(m.now, items, edit)
	m.s.Schedule.EndRecall()
	m.recall = 0
	m.wake(true)
	return true
}

// finishIO completes reads and recalls until only a long poll is left.
func (m *modelDriver) finishIO() {
	for n := 0; m.finishFetch(nil) || m.finishRecall(); n++ {
		if n > 10_000 {
			m.t.Fatal("the reader does not come to rest")
		}
	}
}

func (m *modelDriver) append(n int) {
	for range n {
		m.log = append(m.log, uint64(len(m.log)%7))
	}
}

func (m *modelDriver) delay(id int, by time.Duration) {
	day := m.conditions().Day
	job := schedule.Entry{Place: keyindex.Place{Range: 2, Offset: ident.Offset(id)}, Position: schedule.Position{Due: day.Add(by)}}
	takeIn(m.t, m.s, &m.pages, day, job)
	m.wake(true)
}

func (m *modelDriver) ackAll() {
	for _, l := range m.leases {
		m.s.Ack(m.now, l)
	}
	m.leases = nil
	m.s.Store(nil, m.now, 0)
	m.s.MarkDurable()
	m.wake(true)
}

var errOutage = status.New(status.Unavailable, "outage")

// runRandomDriver applies random events to a queue, drains it, and returns all decisions.
func runRandomDriver(t *testing.T, seed uint64) []string {
	r := rand.New(rand.NewPCG(seed, 0))
	m := newModelDriver(t, Settings{Ordered: r.IntN(2) == 0})
	duration := func() time.Duration {
		return []time.Duration{0, time.Millisecond, 70 * time.Millisecond, 3 * time.Second}[r.IntN(4)]
	}
	events := []func(){
		func() { m.append(r.IntN(50)) },
		func() { m.delay(len(m.trace)<<8|r.IntN(256), duration()) },
		func() { m.claim(1+r.IntN(3)*40, duration(), false) },
		func() { m.claim(1, duration(), false) },
		func() { m.claim(1, 0, true) },
		func() { m.pass(duration()) },
		func() { m.finishFetch(nil) },
		func() { m.finishFetch(errOutage) },
		func() { m.finishRecall() },
		func() { m.s.SetPaused(r.IntN(4) == 0); m.wake(true) },
		func() { m.full = r.IntN(4) == 0 },
		func() { m.d.Offer(m.now, r.IntN(3)) },
		m.d.Reads.Adapt,
		m.ackAll,
		func() {
			m.finishIO()
			if m.pass(offerTimeout); m.s.Delivers() && m.s.Ready() > 0 && len(m.waiting) > 0 && !m.d.Reads.Running() && m.recall == 0 {
				t.Fatalf("seed %d: a claim sleeps although %d records are ready", seed, m.s.Ready())
			}
		},
	}
	for range 300 {
		events[r.IntN(len(events))]()
	}
	m.s.SetPaused(false)
	m.pass(time.Minute)
	for got := 1; got > 0; {
		m.finishIO()
		m.ackAll()
		c := m.claim(1000, 0, false)
		m.finishIO()
		got = c.got
	}
	if read := int(m.s.Cursor().Entries[0].Place.Offset); read < len(m.log) || m.s.Open() > 0 || m.s.Schedule.Len() > 0 {
		t.Fatalf("seed %d: a claim found nothing with %d unread, %d open and %d due records", seed, len(m.log)-read, m.s.Open(), m.s.Schedule.Len())
	}
	return m.trace
}

func TestDispatcherDeliversEverythingAndReplaysExactly(t *testing.T) {
	for seed := range uint64(testscale.Pick(100, 5000)) {
		if first, second := runRandomDriver(t, seed), runRandomDriver(t, seed); !slices.Equal(first, second) {
			t.Fatalf("seed %d: two runs made different decisions", seed)
		}
	}
}

func TestClaimWithoutWaitSearchesLogFirst(t *testing.T) {
	m := newModelDriver(t, Settings{})
	polling := m.claim(1, time.Minute, false)
	if m.finishIO(); !m.d.Reads.Polling() {
		t.Fatal("a waiting claim did not start a long poll")
	}
	c := m.claim(1, 0, false)
	if c.done || !m.interrupted {
		t.Fatalf("done %v, poll interrupted %v: want a new search", c.done, m.interrupted)
	}
	if m.finishIO(); !c.done || c.err != nil || polling.done {
		t.Fatalf("after the search: %+v, and the waiting claim is done: %v", c, polling.done)
	}
}

func TestShortClaimWaitsForEndOfTopic(t *testing.T) {
	m := newModelDriver(t, Settings{})
	m.append(300)
	m.claim(1, 0, false)
	m.finishIO()
	c := m.claim(500, 0, false)
	if m.finishIO(); c.got != 299 {
		t.Fatalf("got %d records, want all 299", c.got)
	}
}

func TestShortClaimStopsWaitingForSlowRead(t *testing.T) {
	m := newModelDriver(t, Settings{})
	m.append(300)
	m.claim(1, 0, false)
	m.finishIO()
	ready, c := m.s.Ready(), m.claim(500, 0, false)
	if m.pass(topUpTimeout); c.got != ready {
		t.Fatalf("got %d records, want the %d ready ones", c.got, ready)
	}
}

func TestHangingReadIsNotAnEmptyQueue(t *testing.T) {
	m := newModelDriver(t, Settings{})
	c := m.claim(1, 0, false)
	m.finishFetch(nil) // the reader starts
	if m.pass(maxSearchOvertime + recheckInterval); status.CodeOf(c.err) != status.Unavailable {
		t.Fatalf("got %+v, want unavailable", c)
	}
}

func TestPermanentReadErrorEndsWait(t *testing.T) {
	m := newModelDriver(t, Settings{})
	c := m.claim(1, time.Minute, false)
	m.finishFetch(nil) // the reader starts
	if m.finishFetch(errOutage); c.done {
		t.Fatalf("a transient error ended the claim: %v", c.err)
	}
	if m.finishFetch(status.New(status.CursorInvalid, "bad cursor")); status.CodeOf(c.err) != status.CursorInvalid {
		t.Fatalf("got %+v, want the read's error", c)
	}
}

func TestWaitingClaimWakesWhenRecordIsDue(t *testing.T) {
	m := newModelDriver(t, Settings{})
	m.delay(1, time.Second)
	c := m.claim(1, time.Minute, false)
	m.pass(time.Second - time.Millisecond)
	if m.finishIO(); c.done {
		t.Fatal("delivered early")
	}
	m.pass(time.Millisecond)
	if m.finishIO(); c.got != 1 {
		t.Fatal("not delivered when due")
	}
}

func TestOfferedRecordIsHiddenFromWaitingClaims(t *testing.T) {
	m := newModelDriver(t, Settings{})
	m.append(2)
	m.claim(1, 0, false)
	m.finishIO()
	m.d.Offer(m.now, 1)
	c := m.claim(1, time.Minute, false)
	if m.finishIO(); c.done {
		t.Fatal("took an offered record")
	}
	if m.pass(offerTimeout); c.got != 1 {
		t.Fatal("the offer did not expire")
	}
}

func TestClaimWaitsForInboxOfLoadedQueue(t *testing.T) {
	m := newModelDriver(t, Settings{})
	m.d.Arriving = true
	c := m.claim(1, 0, false)
	if m.finishIO(); c.done {
		t.Fatal("the claim has reported an empty queue")
	}
	m.delay(1, 0)
	m.d.Arriving = false
	if m.finishIO(); c.got != 1 {
		t.Errorf("the claim got %d jobs, want 1", c.got)
	}
}

func TestSearchThatNeverStartedDoesNotPreventRest(t *testing.T) {
	m := newModelDriver(t, Settings{})
	reads := &m.d.Reads
	reads.RequestSearch(1)
	if reads.waitFor(m.now + time.Second); reads.MayRest(m.now) {
		t.Error("the queue may rest during a long poll")
	}
	if m.pass(time.Second); !reads.MayRest(m.now) {
		t.Error("the queue may not rest after the last claim")
	}
}
