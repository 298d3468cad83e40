package group

import (
	"errors"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/cursors"
)

// world simulates a group and its members on a topic whose ranges are split and merged.
type world struct {
	graph   cursors.Graph
	group   *State
	now     time.Duration
	members []*reader
	joined  uint64
}

// reader is the client-side state of a member.
type reader struct {
	id, turn uint64
	at       cursors.Cursor
}

var topic = ident.TopicID{1}

const session = 10 * time.Second

func newWorld() *world {
	w := &world{graph: cursors.Graph{Next: 1}}
	w.add(keyspace.Full())
	w.group = New(w.graph.Start(topic))
	return w
}

func (w *world) add(keyRange keyspace.KeyRange) *cursors.Range {
	w.graph.Ranges = append(w.graph.Ranges, cursors.Range{ID: w.graph.Next, KeyRange: keyRange, First: ident.Epoch(w.graph.Next)})
	w.graph.Next++
	return &w.graph.Ranges[len(w.graph.Ranges)-1]
}

func (w *world) leaves() (list []int) {
	for i, r := range w.graph.Ranges {
		if !r.Sealed {
			list = append(list, i)
		}
	}
	slices.SortFunc(list, func(a, b int) int {
		if w.graph.Ranges[a].KeyRange.First < w.graph.Ranges[b].KeyRange.First {
			return -1
		}
		return 1
	})
	return list
}

// end seals a range after a few records.
func (w *world) end(i int, children ...ident.RangeID) {
	r := &w.graph.Ranges[i]
	r.Sealed, r.End, r.Children = true, 10, children
}

func (w *world) split(t *rapid.T) {
	i := rapid.SampledFrom(w.leaves()).Draw(t, "leaf")
	keyRange := w.graph.Ranges[i].KeyRange
	at, ok := keyRange.Middle()
	if !ok || len(w.leaves()) > 20 {
		t.Skip("enough ranges")
	}
	w.end(i, w.graph.Next, w.graph.Next+1)
	w.add(keyspace.KeyRange{First: keyRange.First, Last: at - 1})
	w.add(keyspace.KeyRange{First: at, Last: keyRange.Last})
}

func (w *world) merge(t *rapid.T) {
	leaves := w.leaves()
	if len(leaves) < 2 {
		t.Skip("one leaf")
	}
	i := rapid.IntRange(0, len(leaves)-2).Draw(t, "leaf")
	l, r := leaves[i], leaves[i+1]
	keyRange := keyspace.KeyRange{First: w.graph.Ranges[l].KeyRange.First, Last: w.graph.Ranges[r].KeyRange.Last}
	w.end(l, w.graph.Next)
	w.end(r, w.graph.Next)
	w.add(keyRange)
}

func (w *world) normal(t *rapid.T, c cursors.Cursor) cursors.Cursor {
	f, err := w.graph.Normalize(c)
	if err != nil {
		t.Fatal(err)
	}
	return f.Cursor
}

func (w *world) join(t *rapid.T) {
	w.joined++
	m, err := w.group.Join(w.now, w.joined, "", session)
	if err != nil {
		t.Fatal(err)
	}
	w.members = append(w.members, &reader{id: m.ID, at: cursors.Cursor{Topic: topic, Entries: []cursors.Entry{{KeyRange: keyspace.Full()}}}})
}

// read advances a member by records() in each range that it can read.
func (w *world) read(t *rapid.T, r *reader, records func() int) {
	r.at = w.normal(t, r.at)
	for _, p := range w.graph.Parts(&r.at) {
		to := min(r.at.Entries[p.Entry].Place.Offset+ident.Offset(records()), 10)
		if p.Until > 0 {
			to = min(to, p.Until)
		}
		for _, i := range append([]int{p.Entry}, p.More...) {
			r.at.Entries[i].Place.Offset = to
		}
	}
}

// sync commits a member's position and adopts its assignment. It returns false if the member has been fenced.
func (w *world) sync(t *rapid.T, r *reader) bool {
	r.at = w.normal(t, r.at)
	m, _, err := w.group.Heartbeat(w.now, r.id, r.turn)
	if err == nil && len(r.at.KeyRanges()) > 0 {
		err = w.group.Commit(m, r.at)
	}
	if err != nil {
		if !errors.Is(err, ErrFenced) || w.group.Find(r.id) != nil {
			t.Fatalf("member %d: %v", r.id, err)
		}
		w.members = slices.DeleteFunc(w.members, func(o *reader) bool { return o == r })
		return false
	}
	w.group.Advance(w.normal(t, w.group.Cursor()))
	if r.turn != m.Generation {
		r.at, r.turn = w.group.Assignment(m), m.Generation
	}
	return true
}

// check verifies that no two current members read the same key range.
func (w *world) check(t *rapid.T) {
	for i, r := range w.members {
		m := w.group.Find(r.id)
		if m == nil {
			continue
		}
		for _, b := range r.at.KeyRanges() {
			if !slices.Equal(b.Within(m.owned), []keyspace.KeyRange{b}) {
				t.Fatalf("member %d reads %v but owns %v", r.id, b, m.owned)
			}
		}
		for _, o := range w.members[:i] {
			if w.group.Find(o.id) == nil {
				continue
			}
			for _, b := range r.at.KeyRanges() {
				if both := b.Within(o.at.KeyRanges()); len(both) > 0 {
					t.Fatalf("members %d and %d both read %v", o.id, r.id, both)
				}
			}
		}
	}
}

// Members never read the same keys, whatever happens to them or to the ranges. Once the changes stop, the whole
// topic is assigned evenly.
func TestMembersOwnDisjointKeysAndCoverTopic(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newWorld()
		each := func(f func(*rapid.T, *reader)) func(*rapid.T) {
			return func(t *rapid.T) {
				if len(w.members) > 0 {
					f(t, rapid.SampledFrom(w.members).Draw(t, "member"))
				}
			}
		}
		t.Repeat(map[string]func(*rapid.T){
			"split": w.split,
			"merge": w.merge,
			"join": func(t *rapid.T) {
				if len(w.members) < 8 {
					w.join(t)
				}
			},
			"read": each(func(t *rapid.T, r *reader) {
				w.read(t, r, func() int { return rapid.SampledFrom([]int{0, 5, 10}).Draw(t, "records") })
			}),
			"sync": each(func(t *rapid.T, r *reader) { w.sync(t, r) }),
			"leave": each(func(_ *rapid.T, r *reader) {
				w.group.Leave(r.id)
				w.members = slices.DeleteFunc(w.members, func(o *reader) bool { return o == r })
			}),
			"time": func(t *rapid.T) {
				w.now += time.Duration(rapid.IntRange(1, 6).Draw(t, "seconds")) * time.Second
				w.group.Expire(w.now)
			},
			"take over": func(t *rapid.T) {
				again, err := Load(w.group.Append(nil), w.now)
				if err != nil {
					t.Fatal(err)
				}
				w.group = again
			},
			"": w.check,
		})
		if len(w.members) == 0 {
			w.join(t)
		}
		for range 200 {
			for _, r := range slices.Clone(w.members) {
				w.read(t, r, func() int { return 10 })
				w.sync(t, r)
				w.check(t)
			}
			if len(w.members) == 0 {
				w.join(t)
			}
		}
		w.sharedByKey(t)
	})
}

// sharedByKey checks that all keys are assigned, and that no member has a quarter more than another.
func (w *world) sharedByKey(t *rapid.T) {
	var all []keyspace.KeyRange
	most, least := 0.0, 1.0
	for _, r := range w.members {
		has, n := r.at.KeyRanges(), 0.0
		for _, b := range has {
			n += float64(b.Last-b.First) / (1 << 64)
		}
		all = append(all, has...)
		most, least = max(most, n), min(least, n)
	}
	if all = mergeKeyRanges(all); len(all) != 1 || all[0] != keyspace.Full() || most > 1.26*least {
		t.Fatalf("assigned key ranges = %v, %.3f to %.3f of the keyspace per member", all, least, most)
	}
}
