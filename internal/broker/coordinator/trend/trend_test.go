package trend

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
)

// at returns the time that is d after an arbitrary origin.
func at(d time.Duration) ident.Timestamp { return 100*span + ident.Timestamp(d.Microseconds()) }

// appendedAt returns the Appended of a log with one record at each of the given times.
func appendedAt(times ...time.Duration) Appended {
	return func(from, length ident.Timestamp, intervals int) []uint64 {
		counts := make([]uint64, intervals)
		for _, d := range times {
			if i := (at(d) - from) / length; at(d) >= from && int(i) < intervals {
				counts[i]++
			}
		}
		return counts
	}
}

var key = []byte("a")

// change reports a change at d, and records the sample one step later.
func change(r *Recorder, key []byte, d time.Duration, b Backlog) {
	r.Changed(at(d), key, fmt.Sprint(d))
	for _, key := range r.TakeDue() {
		r.Add(at(d+Step), []byte(key), ident.TopicID{}, b)
	}
}

// runs lists the points at which the backlog differs from the previous one, or which follow a gap.
func runs(r *Recorder, now time.Duration, current *Backlog, appended Appended) (list []string) {
	samples, _ := r.Query(at(now), key, ident.TopicID{}, current)
	points := Points(at(now), samples, true, appended)
	for i, p := range points {
		if p.AfterGap {
			list = append(list, "gap")
		}
		if i == 0 || p.AfterGap || p.Lag != points[i-1].Lag || p.Ready != points[i-1].Ready {
			list = append(list, fmt.Sprintf("%v %d/%d", p.At.Sub(at(0)), p.Ready, p.Lag))
		}
	}
	return list
}

func want(t *testing.T, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestQuietPeriodIsDerivedFromLog(t *testing.T) {
	const minute = time.Minute
	t.Run("before the only sample", func(t *testing.T) {
		r := NewRecorder(1 << 20)
		r.Loaded(at(time.Hour), key, "v", at(-72*time.Hour))
		r.Rewritten(key, "w")
		got := runs(r, time.Hour, &Backlog{Lag: 7, Ready: 7}, appendedAt(10*minute, 40*minute, 40*minute))
		want(t, got, "0s 4/4", "10m30s 5/5", "40m30s 7/7")
	})
	t.Run("after a sample from days ago", func(t *testing.T) {
		r := NewRecorder(1 << 20)
		change(r, key, -72*time.Hour, Backlog{Lag: 1, Ready: 1})
		change(r, key, 50*minute, Backlog{})
		want(t, runs(r, time.Hour, &Backlog{}, appendedAt(-time.Hour, 20*minute)), "0s 2/2", "20m30s 3/3", "50m30s 0/0")
	})
	t.Run("before a delayed job was due", func(t *testing.T) {
		r := NewRecorder(1 << 20)
		change(r, key, -time.Hour, Backlog{Lag: 1})
		want(t, runs(r, time.Hour, &Backlog{Lag: 1, Ready: 1, Since: at(15 * minute)}, appendedAt()), "0s 0/1", "15m0s 1/1")
	})
	t.Run("unless the log is unavailable", func(t *testing.T) {
		r := NewRecorder(1 << 20)
		change(r, key, 10*minute, Backlog{Lag: 1})
		unavailable := func(_, _ ident.Timestamp, _ int) []uint64 { return nil }
		want(t, runs(r, time.Hour, nil, unavailable), "gap", "10m30s 0/1")
	})
}

func TestWriteByAnotherBrokerLeavesGap(t *testing.T) {
	r := NewRecorder(1 << 20)
	change(r, key, 0, Backlog{Lag: 1})
	r.Loaded(at(10*time.Minute), key, "0s", at(0))
	want(t, runs(r, 10*time.Minute, &Backlog{Lag: 1}, appendedAt()), "gap", "0s 0/1")
	r.Loaded(at(50*time.Minute), key, "foreign", at(40*time.Minute))
	want(t, runs(r, time.Hour, &Backlog{Lag: 2}, appendedAt()), "0s 0/1", "gap", "40m0s 0/2")
}

func TestNewReaderDoesNotInheritSamples(t *testing.T) {
	r := NewRecorder(1 << 20)
	change(r, key, 0, Backlog{Lag: 1})
	r.Loaded(at(time.Hour), key, "", 0)
	want(t, runs(r, time.Hour, &Backlog{}, appendedAt()), "gap", "1h0m0s 0/0")
}

func TestBusyReaderKeepsOneHourDespiteQueries(t *testing.T) {
	r := NewRecorder(1 << 20)
	for d := -time.Hour; d < time.Hour; d += Step {
		r.Changed(at(d), key, "v")
		for s := range 20 {
			r.Query(at(d+time.Duration(s)*time.Second), key, ident.TopicID{}, &Backlog{Lag: 1})
		}
		change(r, key, d, Backlog{Lag: 1})
	}
	want(t, runs(r, time.Hour, nil, appendedAt()), "0s 0/1")
	if n := cap(r.tracks["a"].series[0].samples); n != maxSamples {
		t.Errorf("the capacity is %d samples, want %d", n, maxSamples)
	}
}

func TestFullRecorderPrefersActiveAndQueriedReaders(t *testing.T) {
	r := NewRecorder(2 * SeriesBytes)
	recorded := func(wanted ...string) {
		t.Helper()
		var got []string
		for key := range r.tracks {
			got = append(got, key)
		}
		slices.Sort(got)
		if want(t, got, wanted...); r.Bytes() != 2*SeriesBytes {
			t.Errorf("%d bytes are in use", r.Bytes())
		}
	}
	for i, name := range []string{"a", "b", "c"} {
		change(r, []byte(name), time.Duration(i)*time.Minute, Backlog{})
	}
	r.Add(at(3*time.Minute), key, ident.TopicID{1}, Backlog{}) // a second topic needs a slot too
	recorded("a", "b")
	if _, limited := r.Query(at(30*time.Minute), []byte("c"), ident.TopicID{}, &Backlog{}); !limited {
		t.Error("the limit was not reported")
	}
	recorded("b", "c")
	change(r, []byte("d"), 62*time.Minute, Backlog{})
	recorded("c", "d")
	if _, limited := r.Query(at(2*time.Hour), []byte("d"), ident.TopicID{}, nil); limited {
		t.Error("the limit is still reported an hour later")
	}
}
