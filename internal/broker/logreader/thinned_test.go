package logreader

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/format/kafkabatch"
	"github.com/quirelog/quire/internal/format/kafkarecords"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/internal/testing/testscale"
	"github.com/quirelog/quire/status"
)

// thinnedLog is a partition whose segments are replaced at random, with a model of its records.
type thinnedLog struct {
	*fakeCluster
	random  *rand.Rand
	records []modelRecord
}

type modelRecord struct {
	value    string
	at       cursors.Place // as of the append
	appended ident.Timestamp
	removed  bool
}

func (l *thinnedLog) must(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

func newThinnedLog(t *testing.T, seed uint64) *thinnedLog {
	l := &thinnedLog{fakeCluster: newFakeCluster(t), random: rand.New(rand.NewPCG(seed, 0))}
	l.info.Settings.Partitions = 1
	for range 4 {
		for range 1 + l.random.IntN(6) {
			if l.appendBatch(); l.random.IntN(3) == 0 {
				l.write(batch.Control, "internal", "internal")
			}
		}
		l.commit()
		l.roll(1)
	}
	return l
}

// appendBatch appends a batch in a random form. Some leave offsets out, as those of an import do.
func (l *thinnedLog) appendBatch() {
	g, builder := l.segments[l.info.Ranges[0].Open.ID], batch.NewBuilder(batch.Options{Producer: batch.KafkaProducer()})
	l.now++
	for range 1 + l.random.IntN(8) {
		if builder.Count() > 0 && l.random.IntN(20) == 0 {
			builder.Skip(1 << l.random.IntN(24))
			continue
		}
		value := fmt.Sprintf("k%d=%040d", l.random.IntN(6), len(l.records))
		at := cursors.Place{Range: 1, Epoch: 1, Offset: g.written.End + ident.Offset(builder.Covered()), Hidden: uint64(g.written.End) - g.written.Users}
		l.records = append(l.records, modelRecord{value: value, at: at, appended: l.now})
		l.must(builder.Add(&batch.Record{Key: []byte(keyOf(value)), Value: []byte(value), Sequence: uint64(builder.Count() + 1)}))
	}
	n := builder.Covered()
	raw, err := builder.Finish(), error(nil)
	if codec := l.random.IntN(7); codec <= int(kafkarecords.Zstd) {
		raw, err = kafkabatch.Compress(raw, kafkarecords.Codec(codec))
	}
	l.must(err)
	batch.Stamp{Epoch: 1, Base: g.written.End, UserBefore: g.written.Users, AppendTime: l.now}.Apply(raw)
	g.batches, g.written.End, g.written.Users = append(g.batches, raw), g.written.End+ident.Offset(n), g.written.Users+uint64(n)
}

func (l *thinnedLog) catchUp() { l.must(l.BarrierOf(l.t.Context(), l.info.Name)) }

// replace thins one or two segments into a new one, and deletes them before the reader's broker learns of it.
func (l *thinnedLog) replace() {
	l.catchUp()
	r := l.info.Ranges[0]
	from, percent := l.random.IntN(len(r.Segments)), []int{0, 10, 30, 80, 100}[l.random.IntN(5)]
	to := min(from+1+l.random.IntN(5)/4, len(r.Segments))
	var thinned [][]byte
	for _, old := range r.Segments[from:to] {
		l.segments[old.ID].deleted = true
		for _, raw := range l.segments[old.ID].batches {
			h, _ := batch.ParseHeader(raw)
			out, _, err := new(batch.Thinner).Thin(raw, func(e *batch.Entry) bool {
				i := slices.IndexFunc(l.records, func(m modelRecord) bool { return m.at.Offset == h.Base+ident.Offset(e.Index) })
				if i >= 0 {
					l.records[i].removed = l.random.IntN(100) < percent
				}
				return i >= 0 && !l.records[i].removed
			})
			l.must(err)
			thinned = append(thinned, out)
		}
	}
	g, last := r.Segments[from], r.Segments[to-1]
	g.ID, g.End, g.Users, g.LastTime = ident.SegmentID(len(l.segments)+1), last.End, last.UserBefore+last.Users-g.UserBefore, last.LastTime
	l.segments[g.ID] = &fakeSegment{batches: mergeHoles(thinned)}
	g.Replacement, r.Replacements = &catalog.Replacement{}, r.Replacements+1
	l.unapplied = func() { r.Segments = slices.Replace(slices.Clone(r.Segments), from, to, g) }
}

// mergeHoles turns each run of holes into a control hole and a data hole.
func mergeHoles(batches [][]byte) (out [][]byte) {
	for len(batches) > 0 {
		first, _ := batch.ParseHeader(batches[0])
		stamp, counts := batch.Stamp{Epoch: 1, Base: first.Base, UserBefore: first.UserBefore}, map[batch.Kind]uint32{}
		for ; len(batches) > 0; batches = batches[1:] {
			h, _ := batch.ParseHeader(batches[0])
			if !h.Empty() {
				break
			}
			counts[h.Kind], stamp.AppendTime = counts[h.Kind]+h.Count, h.AppendTime
		}
		for _, kind := range []batch.Kind{batch.Control, batch.Data} {
			if n := counts[kind]; n > 0 {
				out = append(out, batch.Hole(kind, n))
				stamp.Apply(out[len(out)-1])
				stamp.Base += ident.Offset(n)
			}
		}
		if len(batches) > 0 {
			out, batches = append(out, batches[0]), batches[1:]
		}
	}
	return out
}

func (l *thinnedLog) survivors(from int) (values []string) {
	for _, m := range l.records[from:] {
		if !m.removed {
			values = append(values, m.value)
		}
	}
	return values
}

func (l *thinnedLog) cursor(i int) cursors.Cursor {
	return cursors.Cursor{Topic: l.info.ID, Entries: []cursors.Entry{{KeyRange: keyspace.Full(), Place: l.records[i].at}}}
}

func (l *thinnedLog) start(i int) Start { return after(l.cursor(i).Encode()) }
func (l *thinnedLog) limit() int        { return []int{1, 2, 5, 1000}[l.random.IntN(4)] }

// fetchFrom reads to the end in steps of random sizes, as a released client could.
func (l *thinnedLog) fetchFrom(req FetchRequest) (all []string) {
	for {
		req.MaxRecords, req.MaxBytes = l.limit(), 100*l.limit()
		d := l.fetch(req)
		unreadable := slices.ContainsFunc(d.Slices, func(s Slice) bool { return batch.IsThinned(s.Batch) || batch.InKafkaForm(s.Batch) })
		if d.Gap != nil || unreadable || d.Records() > req.MaxRecords || d.Records() == 0 && !d.AtEnd {
			l.t.Fatalf("got %+v for %+v", d, req)
		}
		if all, req.Start = append(all, l.values(d)...), after(d.Cursor); d.AtEnd {
			return all
		}
	}
}

func inLogOrder(values []string) []string {
	slices.SortFunc(values, func(a, b string) int { return cmp.Compare(a[3:], b[3:]) })
	return values
}

// thinnedReaders holds the ways to read the values from the record with a given index on.
var thinnedReaders = map[string]func(l *thinnedLog, from int) []string{
	"fetch": func(l *thinnedLog, from int) []string { return l.fetchFrom(FetchRequest{Start: l.start(from)}) },
	"bounded": func(l *thinnedLog, from int) []string {
		middle := l.start(from + l.random.IntN(len(l.records)-from))
		return append(l.fetchFrom(FetchRequest{Start: l.start(from), End: &middle}), l.fetchFrom(FetchRequest{Start: middle, End: &Start{Kind: StartEnd}})...)
	},
	"time": func(l *thinnedLog, from int) []string {
		next := Start{Kind: StartTime, Time: l.records[from].appended + 1}
		return append(l.fetchFrom(FetchRequest{Start: l.start(from), End: &next}), l.fetchFrom(FetchRequest{Start: next})...)
	},
	"keys": func(l *thinnedLog, from int) (all []string) {
		l.info.Settings.KeyIndex = l.random.IntN(4) > 0
		for k := range 6 {
			all = append(all, l.fetchFrom(FetchRequest{Start: l.start(from), Filter: Filter{Key: fmt.Appendf(nil, "k%d", k)}})...)
		}
		return inLogOrder(all)
	},
	"members": func(l *thinnedLog, from int) (all []string) {
		l.catchUp() // until then, the shared cache may have removed records
		for _, half := range []keyspace.KeyRange{{Last: 1<<63 - 1}, {First: 1 << 63, Last: 1<<64 - 1}} {
			all = append(all, l.fetchFrom(FetchRequest{Start: after(l.cursor(from).Share([]keyspace.KeyRange{half}).Encode())})...)
		}
		return inLogOrder(all)
	},
	"subscription": (*thinnedLog).readPushed,
	"backward":     (*thinnedLog).readBackward,
	"IDs":          (*thinnedLog).readByID,
	"reread":       (*thinnedLog).reread,
	"Kafka":        (*thinnedLog).readAsKafka,
}

func (l *thinnedLog) readPushed(from int) (all []string) {
	ctx, cancel := context.WithCancel(l.t.Context())
	cancel() // Next then fails when it would wait
	sub, err := l.log.Subscribe(ctx, SubscribeRequest{Start: l.start(from)})
	for l.must(err); ; {
		sub.Grant(uint64(l.limit()), 1<<20)
		d, err := sub.Next(ctx)
		if status.CodeOf(err) == status.Canceled {
			return all
		}
		if all = append(all, l.values(d)...); err != nil || d.Gap != nil {
			l.t.Fatalf("got the gap %v: %v", d.Gap, err)
		}
	}
}

func (l *thinnedLog) readBackward(from int) (all []string) {
	for before := (Start{Kind: StartEnd}); ; {
		page, err := l.log.Browser().ReadBackward(l.t.Context(), BackwardRequest{
			From: l.start(from), Before: before, MaxRecords: l.limit(), Search: ValueSearch{Text: []byte("=")},
		})
		l.must(err)
		for _, item := range page.Items {
			all = slices.Insert(all, 0, string(item.Value))
		}
		if before = after(page.Cursor); page.AtStart {
			return all
		}
	}
}

func (l *thinnedLog) readByID(from int) (all []string) {
	for _, m := range l.records[from:] {
		found, err := l.log.Browser().Record(l.t.Context(), queue.RecordID(l.info.ID, keyindex.Place{Range: 1, Offset: m.at.Offset}, m.appended))
		if status.CodeOf(err) == status.RecordNotFound {
			continue
		}
		if all = append(all, string(found.Value)); err != nil || string(found.Value) != m.value || found.Kafka.Offset != int64(m.at.Users()) {
			l.t.Fatalf("got %+v, want %+v: %v", found, m, err)
		}
	}
	return all
}

func (l *thinnedLog) reread(from int) (all []string) {
	var places []keyindex.Place
	for _, m := range l.records[from:] {
		places = append(places, keyindex.Place{Range: 1, Offset: m.at.Offset})
	}
	l.must(l.log.Segments().RecordsAt(l.t.Context(), places, func(i int, _ *batch.Header, v *batch.View) {
		if all = append(all, string(v.Value)); string(v.Value) != l.records[from+i].value {
			l.t.Fatalf("got %s at %v", v.Value, places[i])
		}
	}))
	return all
}

// readAsKafka lets franz-go parse the responses, and checks that each moves it as far as the broker has read.
func (l *thinnedLog) readAsKafka(from int) (all []string) {
	p, err := l.log.Partition(0)
	l.must(err)
	var mark Bookmark
	opts := kgo.ProcessFetchPartitionOpts{Offset: int64(l.records[from].at.Users())}
	for _, end := p.Bounds(); opts.Offset < end; {
		opts.IsolationLevel = []kgo.IsolationLevel{kgo.ReadCommitted(), kgo.ReadUncommitted()}[l.random.IntN(2)]
		read := PartitionRead{Next: opts.Offset, NoZstd: l.random.IntN(3) == 0}
		l.must(p.Read(&read, &mark, 100*l.limit(), true))
		var sent []byte
		for _, s := range read.Slices {
			head, stored, err := s.Append(sent, 1<<20)
			l.must(err)
			sent = append(head, stored...)
		}
		sent = read.Slices[len(read.Slices)-1].AppendMarker(sent)
		got, next := kgo.ProcessFetchPartition(opts, &kmsg.FetchResponseTopicPartition{RecordBatches: sent}, kgo.DefaultDecompressor(), nil)
		if opts.Offset = next; got.Err != nil || next != read.Next {
			l.t.Fatalf("the consumer is at %d, want %d: %v", next, read.Next, got.Err)
		}
		for _, r := range got.Records {
			if !slices.ContainsFunc(l.records, func(m modelRecord) bool { return m.value == string(r.Value) && int64(m.at.Users()) == r.Offset }) {
				l.t.Fatalf("got %s at offset %d", r.Value, r.Offset)
			}
			all = append(all, string(r.Value))
		}
	}
	return all
}

func isSubsequence(part, whole []string) bool {
	for _, v := range whole {
		if len(part) > 0 && part[0] == v {
			part = part[1:]
		}
	}
	return len(part) == 0
}

// checkCounts checks that the lag and the histogram count at least the survivors, and at most the offsets.
func (l *thinnedLog) checkCounts(from int) {
	lag, err := l.log.Lag(l.t.Context(), l.cursor(from))
	l.must(err)
	h, err := l.log.Browser().Histogram(l.t.Context(), HistogramRequest{To: Start{Kind: StartEnd}, Steps: 1}, l.now)
	l.must(err)
	most := l.log.locator.end().Entries[0].Place.Users()
	if lag.Estimated || int(lag.Records) < len(l.survivors(from)) || int(h.Counts[0]) < len(l.survivors(0)) || max(lag.Records, h.Counts[0]) > most {
		l.t.Fatalf("got %+v and %v for %d survivors of %d", lag, h.Counts, len(l.survivors(from)), most)
	}
	if i := slices.IndexFunc(l.records, func(m modelRecord) bool { return !m.removed }); i >= from && lag.Oldest != l.records[i].appended {
		l.t.Fatalf("got %+v, but the oldest record is %+v", lag, l.records[i])
	}
}

// Each read must return the records that outlive it, and none that was removed before it began.
func TestReadersOfThinnedLogMatchModel(t *testing.T) {
	for name, read := range thinnedReaders {
		for seed := range uint64(testscale.Pick(12, 400)) {
			t.Run(fmt.Sprint(name, seed), func(t *testing.T) {
				l := newThinnedLog(t, seed)
				for range 5 {
					from, countdown := l.random.IntN(len(l.records))*l.random.IntN(2), l.random.IntN(20)
					if l.replace(); l.random.IntN(3) == 0 {
						l.checkCounts(from)
					}
					l.beforeRead = func() {
						if countdown--; countdown == 0 {
							l.replace()
						}
					}
					before := l.survivors(from)
					if got := read(l, from); !isSubsequence(got, before) || !isSubsequence(l.survivors(from), got) {
						t.Fatalf("got %q, want at most %q and at least %q", got, before, l.survivors(from))
					}
					l.beforeRead = nil
				}
			})
		}
	}
}

func TestSparseSurvivorsTakeFewReads(t *testing.T) {
	c := newFakeCluster(t)
	for n := range 100 {
		c.produce(generation(n)...)
		raw := &c.segments[1].batches[n]
		*raw, _, _ = new(batch.Thinner).Thin(*raw, func(e *batch.Entry) bool { return n == 99 && e.Index == 3 })
	}
	if c.want(c.fetch(FetchRequest{MaxRecords: 1}), "k3=99"); c.reads != 2 {
		t.Errorf("got %d reads, want 2", c.reads)
	}
}

func TestReplacementKeepsLostTailAsGap(t *testing.T) {
	for lost := range uint64(3) {
		c := newFakeCluster(t)
		c.produce("a")
		c.produce("b", "c", "d")
		c.roll(1)
		c.produce("e")
		hole, r := batch.Hole(batch.Data, 3), c.info.Ranges[0]
		batch.Stamp{Epoch: 1, Base: 1, UserBefore: 1, AppendTime: 2}.Apply(hole)
		g := r.Segments[0]
		g.ID, g.Replacement = 3, &catalog.Replacement{Lost: lost + 1}
		c.segments[1].deleted, c.segments[3] = true, &fakeSegment{batches: [][]byte{c.segments[1].batches[0], hole}}
		c.unapplied = func() { r.Segments, r.Replacements = []catalog.SealedSegment{g}, 1 }

		want, d := Gap{Reason: GapLost, Records: lost + 1, Known: true}, c.fetch(FetchRequest{})
		c.want(d, "a")
		d = c.fetch(FetchRequest{Start: after(d.Cursor)})
		c.want(d, "e")
		wantGap(t, d, want)
		page, err := c.log.Browser().ReadBackward(t.Context(), BackwardRequest{Before: Start{Kind: StartEnd}})
		if err != nil || len(page.Items) != 3 {
			t.Fatalf("got %+v, want a gap between two records: %v", page.Items, err)
		}
		wantGap(t, Delivery{Gap: page.Items[1].Gap}, want)
	}
}
