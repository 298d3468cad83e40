package logreader

import (
	"context"
	"errors"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// timedPartition is a topic with one partition, and the times of its records by Kafka offset.
type timedPartition struct {
	*fakeCluster
	Partition
	times []ident.Timestamp
}

func newTimedPartition(t *testing.T) *timedPartition {
	c := newFakeCluster(t)
	c.info.Settings.Partitions = 1
	return &timedPartition{fakeCluster: c, Partition: Partition{c.log, 0}}
}

// add commits one batch, whose first record has a value of the given size.
func (p *timedPartition) add(kind batch.Kind, size int, times ...ident.Timestamp) {
	b := batch.NewBuilder(batch.Options{Kind: kind})
	for _, at := range times {
		if err := b.Add(&batch.Record{Time: at, Value: make([]byte, size)}); err != nil {
			p.t.Fatal(err)
		}
		size = 0
	}
	g, raw := p.segments[p.info.Ranges[0].Open.ID], b.Finish()
	batch.Stamp{Epoch: 1, Base: g.written.End, UserBefore: g.written.Users}.Apply(raw)
	g.batches, g.written.End = append(g.batches, raw), g.written.End+ident.Offset(len(times))
	if kind == batch.Data {
		g.written.Users, p.times = g.written.Users+uint64(len(times)), append(p.times, times...)
	}
	p.commit()
}

// summarize stores the summary of a sealed segment.
func (p *timedPartition) summarize(i int) {
	r := p.info.Ranges[0]
	blocks, err := p.log.segments.SummarizeTimes(p.t.Context(), r, &r.Segments[i], func(context.Context) {})
	if err != nil {
		p.t.Fatal(err)
	}
	r.Segments = slices.Clone(r.Segments)
	r.Segments[i].Times = blocks
}

// hide raises the floor to an offset in a sealed segment.
func (p *timedPartition) hide(offset int64) {
	at, err := p.Place(offset)
	if err != nil {
		p.t.Fatal(err)
	}
	p.info.Ranges[0].Floor = catalog.Floor{Offset: at.Offset, UserBefore: at.Users()}
}

// scan finds the first record at or after a time, without any index.
func (p *timedPartition) scan(t ident.Timestamp) TimeMatch {
	for offset, _ := p.Bounds(); offset < int64(len(p.times)); offset++ {
		if p.times[offset] >= t {
			return TimeMatch{offset, p.times[offset]}
		}
	}
	return noMatch
}

func (p *timedPartition) scanHighest() TimeMatch {
	start, _ := p.Bounds()
	if int(start) == len(p.times) {
		return noMatch
	}
	highest := slices.Max(p.times[start:])
	return p.scan(highest - (highest%1000+1000)%1000)
}

// readsOf returns the number of reads that a seek takes, and checks its result.
func (p *timedPartition) readsOf(t ident.Timestamp) int {
	p.t.Helper()
	before := p.reads
	if got, err := p.SeekRecordTime(p.t.Context(), t); err != nil || got != p.scan(t) {
		p.t.Fatalf("time %d is at %+v, want %+v; error %v", t, got, p.scan(t), err)
	}
	return p.reads - before
}

func TestSeeksByRecordTimeEqualFullScan(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		p := newTimedPartition(t)
		p.log.cache.times.limit = rapid.SampledFrom([]int64{0, 3 * timeEntryBytes, 1 << 20}).Draw(rt, "cache")
		r, anyTime := p.info.Ranges[0], rapid.Custom(func(rt *rapid.T) ident.Timestamp {
			return ident.Timestamp(400 * rapid.IntRange(-10, 60).Draw(rt, "time"))
		})
		sealed := func(rt *rapid.T) int {
			if len(r.Segments) == 0 {
				rt.Skip("no segment is sealed")
			}
			return len(r.Segments)
		}
		add := func(kind batch.Kind, size int) func(*rapid.T) {
			return func(rt *rapid.T) { p.add(kind, size, rapid.SliceOfN(anyTime, 1, 4).Draw(rt, "times")...) }
		}
		rt.Repeat(map[string]func(*rapid.T){
			"small": add(batch.Data, 0), "large": add(batch.Data, timeReadBytes/2), "internal": add(batch.Control, 0),
			"roll":      func(*rapid.T) { p.roll(1) },
			"summarize": func(rt *rapid.T) { p.summarize(rapid.IntRange(0, sealed(rt)-1).Draw(rt, "segment")) },
			"expire":    func(rt *rapid.T) { sealed(rt); p.trim(1) },
			"trim": func(rt *rapid.T) {
				start, _ := p.Bounds()
				p.hide(rapid.Int64Range(start, int64(r.Open.UserBefore)).Draw(rt, "offset"))
			},
			"seek": func(rt *rapid.T) {
				target := anyTime.Draw(rt, "target")
				if got, err := p.SeekRecordTime(t.Context(), target); err != nil || got != p.scan(target) {
					rt.Fatalf("got %+v, want %+v; error %v", got, p.scan(target), err)
				}
			},
			"highest": func(rt *rapid.T) {
				if got, err := p.SeekHighestTime(t.Context()); err != nil || got != p.scanHighest() {
					rt.Fatalf("got %+v, want %+v; error %v", got, p.scanHighest(), err)
				}
			},
		})
	})
}

// largePartition has a sealed segment of 40 batches, each of which takes one read. The times are a second apart.
func largePartition(t *testing.T) *timedPartition {
	p := newTimedPartition(t)
	for i := range ident.Timestamp(40) {
		p.add(batch.Data, timeReadBytes, i*1e6, i*1e6+5e5)
	}
	p.roll(1)
	return p
}

func TestSummaryAndCacheLimitReadsOfSeek(t *testing.T) {
	p := largePartition(t)
	if first, again, earlier := p.readsOf(39e6), p.readsOf(39e6), p.readsOf(20e6); first != 41 || again != 1 || earlier != 1 {
		t.Errorf("without a summary, the seeks took %d, %d and %d reads, want 41, 1 and 1", first, again, earlier)
	}
	p.summarize(0)
	want := []catalog.TimeBlock{{End: 32, Highest: 15.5e6}, {End: 64, Highest: 31.5e6}, {End: 80, Highest: 39.5e6}}
	if got := p.Range().Segments[0].Times; !slices.Equal(got, want) {
		t.Fatalf("the summary is %v, want %v", got, want)
	}
	for target, want := range map[ident.Timestamp]int{15.5e6: 17, 15.5e6 + 1: 2, 39.5e6: 9, 39.5e6 + 1: 0} {
		p.log.cache.times = newTimeCache(1 << 20)
		if first, again := p.readsOf(target), p.readsOf(target); first != want || again != min(want, 1) {
			t.Errorf("time %d took %d reads and then %d, want %d and at most 1", target, first, again, want)
		}
	}
	before := p.reads
	if got, err := p.SeekHighestTime(t.Context()); err != nil || got.Offset != 79 || p.reads-before > 10 {
		t.Errorf("the highest time is at %+v, after %d reads; error %v", got, p.reads-before, err)
	}
}

func TestSeekReadsOnlyNewRecordsOfOpenSegment(t *testing.T) {
	p := newTimedPartition(t)
	for i := range ident.Timestamp(500) {
		if p.add(batch.Data, 10<<10, i); p.readsOf(1e6) != 1 {
			t.Fatalf("the seek after batch %d took more than one read", i)
		}
	}
	if n := p.log.cache.PositionBytes(); n == 0 || n > timeEntryBytes+8*timeBlockBytes {
		t.Errorf("the bounds of 5 MiB take %d bytes", n)
	}
}

func TestTimeCacheStaysWithinItsLimit(t *testing.T) {
	p := newTimedPartition(t)
	p.log.cache.times.limit = 10 * timeEntryBytes
	for i := range ident.Timestamp(100) {
		p.add(batch.Data, 0, i)
		p.roll(1)
	}
	if p.readsOf(99); p.log.cache.times.size() > 10*timeEntryBytes {
		t.Errorf("the cache has %d bytes", p.log.cache.times.size())
	}
}

func TestInterruptedSeekFailsAndContinuesLater(t *testing.T) {
	p, timeout := largePartition(t), errors.New("timeout")
	p.readsOf(30e6)
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(timeout)
	if got, err := p.SeekRecordTime(ctx, 39e6); !errors.Is(err, timeout) {
		t.Errorf("a seek without time left returned %+v and %v", got, err)
	}
	down := status.New(status.Unavailable, "down")
	p.replicaErr = map[ident.StoreID]error{storeA: down, storeB: down}
	if got, err := p.SeekHighestTime(t.Context()); status.CodeOf(err) != status.Unavailable {
		t.Errorf("a seek without replicas returned %+v and %v", got, err)
	}
	if p.replicaErr = nil; p.readsOf(39e6) != 10 {
		t.Error("the next seek did not continue after the first 31 batches")
	}
}

func TestSeekSkipsLostRecordsAndSummaryDoesNotBoundThem(t *testing.T) {
	p := newTimedPartition(t)
	p.info.Settings.Ack = catalog.AckPrimary // the fake has no other way to accept a loss
	p.add(batch.Data, 0, 1)
	p.add(batch.Data, 0, 9000)
	p.roll(1)
	p.add(batch.Data, 0, 5000)
	p.segments[1].batches = p.segments[1].batches[:1]
	p.summarize(0)
	if got := p.Range().Segments[0].Times; len(got) != 1 || got[0].Highest != catalog.UnknownTime {
		t.Errorf("the summary is %v", got)
	}
	p.times[1] = 0
	p.readsOf(2)
	if got, err := p.SeekHighestTime(t.Context()); err != nil || got.Offset != 2 {
		t.Errorf("the highest time is at %+v; error %v", got, err)
	}
}
