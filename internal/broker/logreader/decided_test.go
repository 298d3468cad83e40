package logreader

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/kafkatxn"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/internal/testing/testscale"
	"github.com/quirelog/quire/status"
)

// txnLog is a partition with transactions. The producer 0 writes outside of them.
type txnLog struct {
	*fakeCluster
	open    map[byte]int64
	aborted []kafkatxn.Span
	// records has the value at each offset, or "" once it is aborted, and writers its producer.
	records []string
	writers []byte
}

func newTxnLog(t *testing.T) *txnLog {
	l := &txnLog{fakeCluster: newFakeCluster(t), open: map[byte]int64{}}
	l.info.Settings.Partitions, l.info.KafkaTxns = 1, true
	l.publish()
	return l
}

func (l *txnLog) send(producer byte, values ...string) {
	if _, ok := l.open[producer]; !ok && producer != 0 {
		l.open[producer] = int64(len(l.records))
	}
	b := batch.NewBuilder(batch.Options{Producer: new(batch.KafkaMark{ID: batch.ProducerID{producer}, Transactional: producer != 0}.Producer())})
	for i, v := range values {
		if err := b.Add(&batch.Record{Key: []byte(keyOf(v)), Value: []byte(v), Sequence: uint64(i + 1)}); err != nil {
			l.t.Fatal(err)
		}
		l.records, l.writers = append(l.records, v), append(l.writers, producer)
	}
	l.change(func() {
		g, raw := l.segments[l.info.Ranges[0].Open.ID], b.Finish()
		l.now++
		batch.Stamp{Epoch: 1, Base: g.written.End, UserBefore: g.written.Users, AppendTime: l.now}.Apply(raw)
		g.batches, g.written.End, g.written.Users = append(g.batches, raw), g.written.End+ident.Offset(len(values)), uint64(len(l.records))
	})
	l.publish()
}

func (l *txnLog) end(producer byte, marker kafkatxn.Step) {
	if first, ok := l.open[producer]; ok && marker == kafkatxn.Abort {
		l.aborted = append(l.aborted, kafkatxn.Span{Producer: batch.ProducerID{producer}, First: first, End: int64(len(l.records))})
		for i := int(first); i < len(l.records); i++ {
			if l.writers[i] == producer {
				l.records[i] = ""
			}
		}
	}
	delete(l.open, producer)
	l.write(batch.Control, "marker")
	l.publish()
}

func (l *txnLog) publish() {
	l.commit()
	l.change(func() {
		l.view = &kafkatxn.View{End: int64(len(l.records)), Stable: int64(len(l.records)), Spans: kafkatxn.NewSpans(slices.Clone(l.aborted))}
		for _, first := range l.open {
			l.view.Stable = min(l.view.Stable, first)
		}
		if !l.lagging {
			l.knownView = l.view
		}
	})
}

func (l *txnLog) wantVisible(reader string, from int64, got []string) {
	l.t.Helper()
	want := slices.DeleteFunc(slices.Clone(l.records[from:l.view.Stable]), func(v string) bool { return v == "" })
	if !slices.Equal(got, want) {
		l.t.Fatalf("%s: got %q, want %q", reader, got, want)
	}
}

// fetchHalves reads as two members of a group do.
func (l *txnLog) fetchHalves() (values []string) {
	start, _ := l.log.Resolve(l.t.Context(), Start{})
	for _, half := range []keyspace.KeyRange{{Last: 1<<63 - 1}, {First: 1 << 63, Last: 1<<64 - 1}} {
		got, _ := l.fetchAll(FetchRequest{Start: after(start.Share([]keyspace.KeyRange{half}).Encode())})
		values = append(values, got...)
	}
	slices.Sort(values)
	return values
}

func (l *txnLog) browse(before Start) (values []string) {
	for page := (Page{}); !page.AtStart; before = after(page.Cursor) {
		var err error
		if page, err = l.log.Browser().ReadBackward(l.t.Context(), BackwardRequest{Before: before, MaxRecords: 7}); err != nil {
			l.t.Fatal(err)
		}
		for _, item := range page.Items {
			values = slices.Insert(values, 0, string(item.Value))
		}
	}
	return values
}

func TestReadersSeeExactlyCommittedRecords(t *testing.T) {
	for seed := range uint64(testscale.Pick(6, 200)) {
		l, random := newTxnLog(t), rand.New(rand.NewPCG(seed, 0))
		l.lagging = seed%2 == 0
		var end Start
		var stable int64
		for step := range 60 {
			switch producer, n := byte(random.IntN(4)), random.IntN(10); {
			case n < 4:
				l.send(producer, fmt.Sprintf("%02da", step), fmt.Sprintf("%02db", step))
			case n < 9:
				l.end(producer, kafkatxn.Commit+kafkatxn.Step(n%2))
			default:
				l.roll(1)
			}
			beyond := after(l.log.locator.end().Encode())
			switch random.IntN(5) { // one at a time, because each updates the known view
			case 0:
				got, _ := l.fetchAll(FetchRequest{Start: end, MaxRecords: 3})
				l.wantVisible("from an earlier end", stable, got)
			case 1:
				c, err := l.log.Resolve(t.Context(), []Start{{Kind: StartEnd}, {Kind: StartTime, Time: l.now + 1}}[step%2])
				if end, stable = after(c.Encode()), l.view.Stable; err != nil {
					t.Fatal(err)
				}
			case 2:
				l.wantVisible("members", 0, l.fetchHalves())
			case 3:
				l.wantVisible("backwards", 0, l.browse(Start{Kind: StartEnd}))
			case 4:
				if !l.lagging {
					got, _ := l.fetchAll(FetchRequest{End: &beyond})
					l.wantVisible("up to the high watermark", 0, got)
					l.wantVisible("back from the high watermark", 0, l.browse(beyond))
				}
			}
		}
	}
}

func TestHeldReaderSleepsUntilMarker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newTxnLog(t)
		l.send(1, "a")
		p := startRead(func() (Delivery, error) { return l.log.Fetch(t.Context(), FetchRequest{Wait: time.Minute}) })
		p.wantDone(t, false)
		l.send(0, "b")
		if p.wantDone(t, false); l.reads != 1 {
			t.Errorf("the open transaction was read %d times", l.reads)
		}
		l.want(l.fetch(FetchRequest{Filter: Filter{Uncommitted: true}}), "a", "b")
		l.end(1, kafkatxn.Commit)
		p.wantDone(t, true)
		l.want(p.Delivery, "a", "b")
	})
}

func TestOpenTransactionOverflowsNoSubscriber(t *testing.T) {
	for _, policy := range []Overflow{OverflowDropOldest, OverflowDropNewest, OverflowDisconnect} {
		synctest.Test(t, func(t *testing.T) {
			l := newTxnLog(t)
			l.send(1, "a", "b", "c", "d")
			s, next := l.subscribe(SubscribeRequest{Overflow: policy, QueueRecords: 2})
			p := next()
			p.wantDone(t, false)
			s.Grant(10, 1<<20)
			p.wantDone(t, false)
			l.end(1, kafkatxn.Commit)
			p.wantDone(t, true)
			l.want(p.Delivery, "a", "b", "c", "d")
		})
	}
}

func TestOnlyCommittedRecordIsFoundByID(t *testing.T) {
	l := newTxnLog(t)
	l.send(1, "a")
	l.send(2, "b")
	find := func(at ident.Offset) error {
		_, err := l.log.Browser().Record(t.Context(), queue.RecordID(l.info.ID, keyindex.Place{Range: 1, Offset: at}, ident.Timestamp(at+1)))
		return err
	}
	wantCode(t, find(0), status.RecordNotFound)
	l.lagging = true
	l.end(1, kafkatxn.Commit)
	l.end(2, kafkatxn.Abort)
	if err := find(0); err != nil {
		t.Error(err)
	}
	wantCode(t, find(1), status.RecordNotFound)
}

func TestReadWithoutViewIsUnavailable(t *testing.T) {
	l := newTxnLog(t)
	l.send(1, "a")
	l.info.KafkaTxns, l.knownView, l.leaderErr = false, nil, status.New(status.Unavailable, "no leader")
	_, err := l.log.Fetch(t.Context(), FetchRequest{})
	wantCode(t, err, status.Unavailable)
	l.info.KafkaTxns, l.view, l.leaderErr = true, nil, nil // each view is lost at once, as in a split
	for _, from := range []StartKind{StartBeginning, StartEnd} {
		_, err = l.log.Fetch(t.Context(), FetchRequest{Start: Start{Kind: from}})
		wantCode(t, err, status.Unavailable)
	}
}

func TestForgottenAbortStaysHiddenInOldSegment(t *testing.T) {
	l := newTxnLog(t)
	l.send(1, "a")
	l.roll(1)
	l.end(1, kafkatxn.Abort)
	l.beforeRead = func() {
		r := l.info.Ranges[0]
		g := r.Segments[0]
		h, _ := batch.ParseHeader(l.segments[g.ID].batches[0])
		g.ID, g.Replacement, l.segments[3] = 3, &catalog.Replacement{}, &fakeSegment{batches: [][]byte{h.Emptied()}}
		r.Segments, r.Replacements, l.aborted, l.beforeRead = []catalog.SealedSegment{g}, 1, nil, nil
		l.publish()
	}
	l.want(l.fetch(FetchRequest{}))
}

func TestKafkaFetchCrossesLargeAbortInSteps(t *testing.T) {
	l := newTxnLog(t)
	for range 20 {
		l.send(1, "k="+strings.Repeat("x", MaxFetchBytes/16))
	}
	l.end(1, kafkatxn.Abort)
	var r PartitionRead
	if err := (Partition{l: l.log}).Read(&r, new(Bookmark), 1<<20, true); err != nil || r.Next != 16 || !r.Full || r.Held > 1<<20 {
		t.Errorf("the read reached offset %d and holds %d bytes: %v", r.Next, r.Held, err)
	}
}
