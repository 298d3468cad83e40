package history_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/state/history"
)

// modelLog is the reference model of a log.
type modelLog struct {
	batches [][]byte
	bases   []ident.Offset // base offset of each batch, followed by the end
	keys    []string       // key at each offset; empty for internal records
	hidden  []uint64       // number of internal records before each offset
}

func newLog() *modelLog { return &modelLog{bases: []ident.Offset{0}, hidden: []uint64{0}} }

func (w *modelLog) end() ident.Offset { return w.bases[len(w.batches)] }

// append writes a batch.
func (w *modelLog) append(t *testing.T, kind batch.Kind, size int, keys ...string) {
	t.Helper()
	b := batch.NewBuilder(batch.Options{Kind: kind})
	stamp := batch.Stamp{Epoch: 1, Base: w.end(), UserBefore: uint64(w.end()) - w.hidden[w.end()]}
	for _, k := range keys {
		if err := b.Add(&batch.Record{Key: []byte(k), Value: make([]byte, size)}); err != nil {
			t.Fatal(err)
		}
		hidden := w.hidden[len(w.keys)]
		if kind == batch.Control {
			k = ""
			hidden++
		}
		w.keys, w.hidden = append(w.keys, k), append(w.hidden, hidden)
	}
	raw := b.Finish()
	stamp.Apply(raw)
	w.batches, w.bases = append(w.batches, raw), append(w.bases, w.end()+ident.Offset(len(keys)))
}

// cut removes the last n batches.
func (w *modelLog) cut(n int) {
	left := len(w.batches) - n
	w.batches, w.bases = w.batches[:left], w.bases[:left+1]
	w.keys, w.hidden = w.keys[:w.end()], w.hidden[:w.end()+1]
}

// show adds to m all batches that it does not have yet.
func (w *modelLog) show(t *testing.T, m *history.Map) {
	t.Helper()
	var r batch.Reader
	for i, raw := range w.batches {
		if w.bases[i] < m.End() {
			continue
		}
		if err := r.Reset(raw); err != nil {
			t.Fatal(err)
		}
		if err := m.Add(&r); err != nil {
			t.Fatal(err)
		}
	}
	if m.End() != w.end() {
		t.Fatalf("the map ends at %d, the log at %d", m.End(), w.end())
	}
}

// Iterating with Next visits every record of a key and counts internal records correctly, even after
// truncations.
func TestMapHasNoFalseNegatives(t *testing.T) {
	for seed := range uint64(10) {
		random := rand.New(rand.NewPCG(seed, 0))
		w, m := newLog(), history.NewMap(0)
		for range 300 {
			keys := make([]string, 1+random.IntN(20))
			for i := range keys {
				keys[i] = fmt.Sprint("k", random.IntN(1+random.IntN(2000)))
			}
			switch random.IntN(10) {
			case 0:
				w.append(t, batch.Control, 10, keys...)
			case 1:
				w.cut(random.IntN(min(len(w.batches), 10) + 1))
				m.Truncate(w.end())
			default:
				w.append(t, batch.Data, random.IntN(5000), keys...)
			}
			w.show(t, m)
		}
		w.append(t, batch.Data, 1, "k0", "k1")
		w.show(t, m)
		for k := range 10 {
			w.walk(t, m, fmt.Sprint("k", k), w.end())
			w.walk(t, m, fmt.Sprint("k", k), w.bases[random.IntN(len(w.bases))])
		}
	}
}

// walk searches the log for a key up to end, as a reader would, and checks that no record is skipped.
func (w *modelLog) walk(t *testing.T, m *history.Map, key string, end ident.Offset) {
	t.Helper()
	for at := (history.Point{}); at.Offset < end; {
		to, more := m.Next(at, end, keyspace.PositionOf([]byte(key)))
		for ; at.Offset < to.Offset; at.Offset++ {
			if w.keys[at.Offset] == key {
				t.Fatalf("record %d of key %s was skipped", at.Offset, key)
			}
		}
		if want := w.hidden[to.Offset]; to.Offset > end || to.Hidden != want {
			t.Fatalf("at %d of %d with %d hidden, want %d", to.Offset, end, to.Hidden, want)
		}
		if !more && to.Offset < end { // a reader would read this record
			to = history.Point{Offset: to.Offset + 1, Hidden: w.hidden[to.Offset+1]}
		}
		at = to
	}
}

// The filters have a low false positive rate and use little memory.
func TestMapHasFewFalsePositives(t *testing.T) {
	w, m := newLog(), history.NewMap(0)
	const batches = 2000
	for i := range batches {
		keys := make([]string, 100)
		for k := range keys {
			keys[k] = fmt.Sprint(i, "/", k)
		}
		w.append(t, batch.Data, 700, keys...)
	}
	w.show(t, m)
	vain := 0
	for k := range 10 {
		at := history.Point{}
		for at.Offset < w.end() {
			to, more := m.Next(at, w.end(), keyspace.PositionOf(fmt.Append(nil, "none", k)))
			if !more && to.Offset < w.end() {
				vain++
				to.Offset += 100
			}
			at = to
		}
	}
	if share := float64(vain) / (10 * batches); share > 0.002 {
		t.Errorf("false positives cover %.2f%% of the log", 100*share)
	}
	if perRecord := float64(m.Size()) / float64(w.end()); perRecord > 3 {
		t.Errorf("%.1f bytes a record", perRecord)
	}
}
