package leader

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/outbox"
	"github.com/quirelog/quire/status"
)

// deliveryOf returns a delivery with one entry for each effect, at consecutive offsets.
func deliveryOf(first ident.Offset, effects ...outbox.Effect) *outbox.Delivery {
	d := &outbox.Delivery{Store: ident.TopicID{0xee}, KeyRange: keyspace.Full()}
	for i := range effects {
		id := outbox.ID{Version: keyindex.Version{Epoch: 1, Offset: first + ident.Offset(i)}}
		d.Items = append(d.Items, outbox.Item{ID: id, Effect: &effects[i]})
	}
	return d
}

func submitDelivery(t *testing.T, r *Leader, w *fakeEnv, d *outbox.Delivery) {
	t.Helper()
	if err := r.Append(Deliver(d, w.Elapsed(), func(Result, error) {})); err != nil {
		t.Fatal(err)
	}
}

// applyDelivery submits a delivery, commits it and returns its receipt.
func applyDelivery(t *testing.T, r *Leader, w *fakeEnv, d *outbox.Delivery) *outbox.Receipt {
	t.Helper()
	submitDelivery(t, r, w, d)
	done := w.settle(r, quorum.Committed)
	if len(done) != 1 || done[0].Err != nil {
		t.Fatalf("completions = %+v, want one success", done)
	}
	return done[0].Result.Receipt
}

// checkLog compares the user records in the log with descriptions of the form key=value.
func checkLog(t *testing.T, w *fakeEnv, want ...string) {
	t.Helper()
	var got []string
	for _, b := range w.batches {
		var in batch.Reader
		if err := in.Reset(b); err != nil {
			t.Fatal(err)
		}
		for in.Header().Kind == batch.Data && in.Next() {
			got = append(got, fmt.Sprintf("%s=%s", in.Record().Key, in.Record().Value))
		}
	}
	if !slices.Equal(got, want) {
		t.Fatalf("log = %.200q, want %.200q", got, want)
	}
}

// recoverProducers replaces the leader's producer state with one that is replayed from the log.
func recoverProducers(t *testing.T, r *Leader, w *fakeEnv) {
	t.Helper()
	x := r.Recovery(w.topic, segments{w}, nil)
	var err error
	if r.producers, err = x.Producers(); err != nil {
		t.Fatal(err)
	}
}

func effectOf(kind outbox.Kind, key, value string, ifAbsent bool) outbox.Effect {
	return outbox.Effect{Kind: kind, Key: []byte(key), Value: []byte(value), Condition: keyindex.Condition{IfAbsent: ifAbsent}}
}

func TestAppliedEffectsAreSkippedAfterSnapshotAndLongOutage(t *testing.T) {
	r, w := serve(t, catalog.Log)
	a, b := effectOf(outbox.Append, "k", "a", false), effectOf(outbox.Append, "k", "b", false)
	applyDelivery(t, r, w, deliveryOf(1, a))
	w.wallTime += ident.Timestamp((400 * 24 * time.Hour).Microseconds())
	if err := r.writeSnapshot(r.LogTime()); err != nil {
		t.Fatal(err)
	}
	w.settle(r, quorum.Committed)
	w.batches = w.batches[1:] // retention has removed the record
	recoverProducers(t, r, w)
	applyDelivery(t, r, w, deliveryOf(1, a, b))
	checkLog(t, w, "k=b")

	other := deliveryOf(1, a)
	other.Store[15]++
	applyDelivery(t, r, w, other)
	checkLog(t, w, "k=b", "k=a")
}

func TestRepeatedDeliveryWaitsForCommit(t *testing.T) {
	r, w := serve(t, catalog.Log)
	w.topic.Settings.Ack = catalog.AckPrimary // changed after the transaction was committed
	d := deliveryOf(1, effectOf(outbox.Append, "k", "a", false))
	submitDelivery(t, r, w, d)
	submitDelivery(t, r, w, d)
	if done := r.Completions(); len(done) > 0 {
		t.Fatalf("%d deliveries completed before the commit", len(done))
	}
	if done := w.settle(r, quorum.Committed); len(done) != 2 {
		t.Fatalf("%d deliveries completed after the commit, want 2", len(done))
	}
	checkLog(t, w, "k=a")
}

func TestTruncatedEffectsAreAppliedAgain(t *testing.T) {
	r, w := serve(t, catalog.Log)
	d := deliveryOf(1, effectOf(outbox.Append, "k", "a", false))
	submitDelivery(t, r, w, d)
	if done := w.settle(r, quorum.Rejected); len(done) != 1 || status.CodeOf(done[0].Err) != status.DiskFull {
		t.Fatalf("completions = %+v, want disk_full", done)
	}
	w.batches, w.tail = nil, quorum.Tail{}
	applyDelivery(t, r, w, d)
	checkLog(t, w, "k=a")
}

func TestConditionIsEvaluatedOnce(t *testing.T) {
	r, w := serve(t, catalog.Cache)
	first := deliveryOf(1,
		effectOf(outbox.Put, "k", "a", true), effectOf(outbox.Put, "j", "b", false),
		effectOf(outbox.Put, "j", "c", true), effectOf(outbox.Put, "i", "d", true), effectOf(outbox.Put, "k", "e", true))
	want := []outbox.ID{first.Items[0].ID, first.Items[3].ID}
	for attempt := range 3 {
		if got := applyDelivery(t, r, w, first).Held; !slices.Equal(got, want) {
			t.Fatalf("attempt %d: held = %v, want %v", attempt, got, want)
		}
		// Once the key is deleted, the last condition would hold if it were evaluated again.
		remove := KeyWrite{Key: []byte("k"), Change: KeyDelete}
		if err := r.Append(remove.Append(w.Elapsed(), func(Result, error) {})); err != nil {
			t.Fatal(err)
		}
		if w.settle(r, quorum.Committed); attempt == 1 {
			recoverProducers(t, r, w)
		}
	}
	checkLog(t, w, "k=a", "j=b", "i=d", "k=", "k=", "k=")
}

func TestConditionalAppendSeesEarlierEffectsOfItsDelivery(t *testing.T) {
	r, w := serve(t, catalog.Log)
	w.topic.Settings.KeyIndex = true
	r.keys = NewKeyIndex(w.topic, 1, keyspace.Full())
	r.resume()
	next := effectOf(outbox.Append, "k", "c", false)
	next.IfVersion = keyindex.Version{Epoch: 1, Offset: 0}.String()
	stale := next
	d := deliveryOf(1, effectOf(outbox.Append, "k", "a", false), effectOf(outbox.Append, "k", "b", true), next, stale)
	if got := applyDelivery(t, r, w, d).Held; !slices.Equal(got, []outbox.ID{d.Items[2].ID}) {
		t.Errorf("held = %v, want only the third effect", got)
	}
	checkLog(t, w, "k=a", "k=c")
}

func TestOverflowingAddIsSkippedAndReported(t *testing.T) {
	r, w := serve(t, catalog.Counter)
	add := func(delta int64) outbox.Effect {
		return outbox.Effect{Kind: outbox.Add, Key: []byte("k"), Delta: delta}
	}
	d := deliveryOf(1, add(7), outbox.Effect{Kind: outbox.Delete, Key: []byte("k")}, add(math.MaxInt64), add(1), add(-5))
	if got := applyDelivery(t, r, w, d).Overflowed; !slices.Equal(got, []outbox.ID{d.Items[3].ID}) {
		t.Errorf("overflowed = %v, want only the fourth effect", got)
	}
	applyDelivery(t, r, w, d)
	if got := r.keys.Counter.Get([]byte("k")).Sum; got != math.MaxInt64-5 {
		t.Errorf("sum = %d, want %d", got, math.MaxInt64-5)
	}
}

// keyMemoryEnv is an environment whose memory for keys can be exhausted.
type keyMemoryEnv struct {
	*fakeEnv
	full error
}

func (e *keyMemoryEnv) RoomForEffects() error { return e.full }

func TestDeliveryResumesAfterKeyMemoryWasFull(t *testing.T) {
	r, w := serve(t, catalog.Cache)
	env := &keyMemoryEnv{fakeEnv: w}
	r.cfg.Env = env
	applyDelivery(t, r, w, deliveryOf(1, effectOf(outbox.Put, "old", "a", false)))
	env.full = status.New(status.LimitReached, "no memory for keys")
	d := deliveryOf(2, effectOf(outbox.Put, "old", "b", false), effectOf(outbox.Put, "new", "c", true))
	submitDelivery(t, r, w, d)
	if done := w.settle(r, quorum.Committed); len(done) != 1 || status.CodeOf(done[0].Err) != status.LimitReached {
		t.Fatalf("completions = %+v, want limit_reached", done)
	}
	env.full = nil
	if got := applyDelivery(t, r, w, d).Held; len(got) != 1 {
		t.Errorf("held = %v: a lack of memory must not count as a failed condition", got)
	}
	checkLog(t, w, "old=a", "old=b", "new=c")
}

func TestLargeDeliveryIsSplitIntoBatchesAndIgnoresLoweredLimit(t *testing.T) {
	r, w := serve(t, catalog.Cache)
	w.topic.Settings.MaxValueBytes = 1
	value := strings.Repeat("x", 1000)
	applyDelivery(t, r, w, deliveryOf(1, slices.Repeat([]outbox.Effect{effectOf(outbox.Put, "k", value, false)}, 200)...))
	checkLog(t, w, slices.Repeat([]string{"k=" + value}, 200)...)
	for _, b := range w.batches {
		if len(b) > KeyedBatchBytes+100 {
			t.Errorf("a batch has %d bytes", len(b))
		}
	}
}

func TestClientsCannotUseSessionOfEffects(t *testing.T) {
	r, w := serve(t, catalog.Cache)
	d := deliveryOf(1, effectOf(outbox.Put, "k", "a", false))
	mark := d.Mark(keyspace.Full(), d.Items[0].ID, false)
	fields := mark.Fields()
	b := batch.NewBuilder(batch.Options{Producer: &fields})
	if err := b.Add(&batch.Record{Key: []byte("k"), Sequence: fields.First}); err != nil {
		t.Fatal(err)
	}
	done := func(Result, error) {}
	produced, err := Accept(w.topic, false, b.Finish(), w.Elapsed(), done)
	if err != nil {
		t.Fatal(err)
	}
	write := KeyWrite{Key: []byte("k"), Number: &fields}
	for i, a := range []Append{produced, write.Append(w.Elapsed(), done), Fence(fields.ID, fields.Session, fields.KeyRange, w.Elapsed(), done)} {
		if err := r.Append(a); err != nil {
			t.Fatal(err)
		}
		if got := w.settle(r, quorum.Committed); len(got) != 1 || !strings.Contains(fmt.Sprint(got[0].Err), "reserved") {
			t.Errorf("append %d: completions = %+v, want a rejection of the session", i, got)
		}
	}
	checkLog(t, w)
}
