package queue

import (
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/schedule"
	"github.com/quirelog/quire/internal/testing/testscale"
)

// pages is a schedule.Source and schedule.Sink in memory. While flaky is set, some reads fail.
type pages struct {
	all   map[schedule.PageID]*schedule.Page
	flaky *rand.Rand
}

func (p *pages) WritePage(id schedule.PageID, b []byte) (err error) {
	p.all[id], err = schedule.DecodePage(id, b)
	return err
}

func (p *pages) Page(id schedule.PageID) (*schedule.Page, error) {
	if p.all[id] == nil || p.flaky != nil && p.flaky.IntN(10) == 0 {
		return nil, errors.New("no page")
	}
	return p.all[id], nil
}

// job is what the model knows about a record.
type job struct {
	key       uint64
	notBefore time.Duration
	attempts  uint32
	// delayed is true if the producer has delayed the job, which takes it out of its key's order.
	delayed, acked bool
}

// parkingModel drives a queue with a schedule. It splits parking and checking into their steps, and interleaves those with
// everything else.
type parkingModel struct {
	t     *testing.T
	rng   *rand.Rand
	s     *State
	now   time.Duration
	pages pages
	runs  uint64
	keys  int

	// jobs is indexed by offset. stored and storedJobs are what a crash returns to.
	jobs, storedJobs []job
	stored           []byte
	leases           []Lease

	parking []Departure
	run     schedule.Run
	runID   schedule.RunID
	check   *KeyCheck
	holds   []schedule.Hold
}

func newParkingModel(t *testing.T, seed uint64, ordered bool) *parkingModel {
	x := &parkingModel{t: t, rng: rand.New(rand.NewPCG(seed, 1)), s: New(Settings{Ordered: ordered}, start), now: 1, keys: 5}
	x.pages.all = map[schedule.PageID]*schedule.Page{}
	x.save()
	return x
}

func (x *parkingModel) day() ident.Timestamp { return ident.Timestamp(day).Add(x.now) }

func (x *parkingModel) produce(n int, delay time.Duration) {
	var read []FetchedRecord
	for range min(n, x.s.FreeSlots()) {
		j := job{key: uint64(x.rng.IntN(x.keys)) * 0x9e3779b97f4a7c15, delayed: delay > 0}
		r := FetchedRecord{Place: keyindex.Place{Range: 1, Offset: ident.Offset(len(x.jobs))}}
		if x.s.Ordered {
			r.Key = j.key
		}
		if j.delayed {
			j.notBefore, r.Due = x.now+delay, x.day().Add(delay)
		}
		x.jobs, read = append(x.jobs, j), append(read, r)
	}
	x.s.Ingest(x.now, FetchResult{Records: read, From: start.Encode(), Next: start})
}

func (x *parkingModel) claim(n int) {
	for _, l := range x.s.Claim(x.now, n, 1000*time.Hour, anything) {
		j := &x.jobs[l.Place.Offset]
		if j.attempts++; j.acked || l.Attempt != j.attempts || x.now < j.notBefore {
			x.t.Fatalf("job %d, %+v, is delivered as attempt %d at %v", l.Place.Offset, *j, l.Attempt, x.now)
		}
		for i, other := range x.jobs {
			earlier := i < int(l.Place.Offset) && !other.delayed && !j.delayed
			if x.s.Ordered && other.key == j.key && !other.acked && i != int(l.Place.Offset) && (earlier || other.attempts > 0) {
				x.t.Fatalf("job %d is delivered before the ack of job %d", l.Place.Offset, i)
			}
		}
		if ref, _ := x.s.Schedule.Copy(l.Place); ref.Run != 0 {
			if payload, err := schedule.ReadTaken(&pages{all: x.pages.all}, ref, l.Place); string(payload) != fmt.Sprint(l.Place) {
				x.t.Fatalf("job %d has the payload %q: %v", l.Place.Offset, payload, err)
			}
		}
		l.Receipt = x.rng.Uint64()
		x.leases = append(x.leases, l)
	}
}

// settle acks all leases, or nacks them with the delay unless that is negative.
func (x *parkingModel) settle(delay func() time.Duration) {
	for _, l := range x.leases {
		j, result := &x.jobs[l.Place.Offset], AckIgnored
		if d := delay(); d < 0 {
			j.acked, result = true, x.s.Ack(x.now, l)
		} else {
			j.notBefore, result = x.now+d, x.s.Nack(x.now, l, Delay{Named: d}, "")
		}
		if result != AckApplied {
			x.t.Fatalf("the lease of job %d has ended", l.Place.Offset)
		}
	}
	x.leases = nil
}

// park writes a run, or commits the one that an earlier step has written.
func (x *parkingModel) park() {
	if x.parking != nil {
		x.s.Schedule.CommitPark(x.parking, x.run)
		x.parking = nil
		return
	}
	if x.parking = x.s.Schedule.PlanPark(x.now, x.day()); x.parking == nil {
		return
	}
	if x.pages.flaky != nil {
		x.parking = x.parking[:1+x.rng.IntN(len(x.parking))]
	}
	var entries []schedule.Entry
	for _, d := range x.parking {
		d.Payload = fmt.Append(nil, d.Place)
		entries = append(entries, d.Entry)
	}
	x.runs++
	x.runID = schedule.NewRunID(0, 0, x.runs<<16)
	var err error
	if x.run, err = schedule.Write(&x.pages, x.runID, entries); err != nil {
		x.t.Fatal(err)
	}
}

// checkKeys looks keys up, or applies the result of an earlier step.
func (x *parkingModel) checkKeys() {
	if x.check != nil {
		x.s.Schedule.FinishCheck(*x.check, x.holds, x.day())
		x.check = nil
		return
	}
	c := x.s.Schedule.StartCheck()
	x.check, x.holds = &c, x.s.Schedule.Manifest().Holds(&x.pages, c.Keys, c.Limit)
}

func (x *parkingModel) recall(limit int) {
	if x.check != nil {
		x.checkKeys()
	}
	items, edit := x.s.Schedule.Manifest().Take(&x.pages, x.day(), min(limit, x.s.Schedule.room(0)))
	x.s.Schedule.Recall(x.now, items, edit)
}

func (x *parkingModel) save() {
	x.stored, x.storedJobs = x.s.Store(nil, x.now, x.day()), slices.Clone(x.jobs)
	x.s.MarkDurable()
	needed := x.s.Schedule.Needed()
	maps.DeleteFunc(x.pages.all, func(id schedule.PageID, _ *schedule.Page) bool {
		return !needed(id) && (x.parking == nil || id.Run != x.runID)
	})
}

func (x *parkingModel) crash() {
	s, err := Load(x.stored, x.now, x.day())
	if err != nil {
		x.t.Fatal(err)
	}
	x.s, x.jobs, x.leases, x.parking, x.check = s, slices.Clone(x.storedJobs), nil, nil, nil
}

func (x *parkingModel) pending() (n uint64) {
	for _, j := range x.jobs {
		if !j.acked {
			n++
		}
	}
	if have := uint64(x.s.Open()) + x.s.Schedule.Len(); have != n {
		x.t.Fatalf("the queue has %d jobs, want %d", have, n)
	}
	return n
}

// drain acks all jobs.
func (x *parkingModel) drain() {
	x.pages.flaky = nil
	for rounds := 0; x.pending() > 0; rounds++ {
		if x.now += time.Second; rounds > 5000 {
			x.t.Fatalf("%d jobs are never delivered", x.pending())
		}
		x.s.Schedule.Maintain(x.now, x.day(), false)
		x.recall(Window)
		x.checkKeys()
		x.checkKeys()
		x.claim(Window)
		x.settle(func() time.Duration { return -1 })
		x.park()
		x.save()
	}
	if x.save(); len(x.pages.all) > 0 && x.parking == nil {
		x.t.Errorf("an empty queue needs %d pages", len(x.pages.all))
	}
}

// Each job is delivered until it is acked, never early, with the right attempt and in the order of its key, whenever it
// moves between memory and disk, and whichever state a crash returns to.
func TestParkedJobsKeepAttemptsTimesAndOrder(t *testing.T) {
	for seed := range testscale.Pick[uint64](60, 3000) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			x := newParkingModel(t, seed, seed%3 > 0)
			delay := func() time.Duration {
				return []time.Duration{-1, -1, -1, 0, 2, 11, 12, 15, 40}[x.rng.IntN(9)] * time.Second
			}
			steps := []func(){
				func() { x.produce(x.rng.IntN(4), 0) }, func() { x.produce(x.rng.IntN(2), max(delay(), 0)) },
				func() { x.claim(1 + x.rng.IntN(5)) }, func() { x.settle(delay) }, func() { x.recall(x.rng.IntN(6)) },
				func() { x.now += time.Duration(x.rng.IntN(4000)) * time.Millisecond },
				func() { x.s.Schedule.Maintain(x.now, x.day(), x.rng.IntN(2) == 0) },
				x.park, x.park, x.checkKeys, x.checkKeys, x.save,
				func() {
					[]func(){x.crash, func() { x.pages.flaky = x.rng }, func() { x.pages.flaky = nil }}[x.rng.IntN(3)]()
				},
			}
			for range 1500 {
				steps[x.rng.IntN(len(steps))]()
				x.pending()
			}
			x.drain()
		})
	}
}

func TestWaitingJobsNeverFillWindow(t *testing.T) {
	for _, ordered := range []bool{false, true} {
		for _, delay := range []time.Duration{5 * time.Second, time.Hour} {
			x := newParkingModel(t, 0, ordered)
			x.keys = 700 // more than can lag
			for len(x.jobs) < 2*Window {
				x.produce(2000, 0)
				x.checkKeys()
				x.checkKeys()
				for _, l := range x.s.Claim(x.now, Window, time.Minute, anything) {
					x.s.Nack(x.now, l, Delay{Named: delay}, "")
				}
				x.park()
				x.park()
				if x.s.Open() > MaxWaitingInMemory {
					t.Fatalf("ordered %t, delay %v: %d of %d waiting jobs are in memory", ordered, delay, x.s.Open(), x.pending())
				}
			}
		}
	}
}

func TestFewShortWaitsStayInMemory(t *testing.T) {
	x := newParkingModel(t, 0, false)
	x.produce(MaxWaitingInMemory, 0)
	x.claim(MaxWaitingInMemory)
	x.settle(func() time.Duration { return MaxWaitInMemory - time.Millisecond })
	if x.park(); x.parking != nil {
		t.Errorf("%d jobs are parked", len(x.parking))
	}
}

// scheduleExample returns a queue that uses every field of the schedule's section.
func scheduleExample(t *testing.T) *parkingModel {
	x := newParkingModel(t, 0, true)
	x.keys = 2
	x.produce(6, 0)
	x.claim(2)
	x.settle(func() time.Duration { return time.Minute })
	x.park()
	x.park()
	x.now += time.Minute + time.Second
	x.recall(3)
	x.produce(1, time.Hour)
	x.produce(1, 0)
	w := &x.s.Schedule
	w.Migrated, w.Stores, w.Superseded = true, 5, []KeyedCopy{{keyindex.Place{Range: 1, Offset: 9}, day}}
	x.s.acks = ackHistory{}
	return x
}

func TestScheduleSectionIsStable(t *testing.T) {
	const file = "testdata/version5.hex"
	x := scheduleExample(t)
	got := hex.EncodeToString(x.s.Store(nil, x.now, x.day()))
	if *update {
		if err := os.WriteFile(file, []byte(got+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(file)
	if err != nil || got != strings.TrimSpace(string(want)) {
		t.Fatalf("wrote\n%s, want\n%s%v", got, want, err)
	}
	x.stored, _ = hex.DecodeString(got)
	if x.crash(); hex.EncodeToString(x.s.Store(nil, x.now, x.day())) != got {
		t.Error("the loaded state is stored differently")
	}
}
