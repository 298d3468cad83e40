//go:build ci

package node_test

import (
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/testing/virtual"
)

// thinFirstSegments replaces the first two segments of r with one that has only the records 6 and 8.
func (b *tieredBroker) thinFirstSegments(r *catalog.Range) {
	check := func(err error) {
		if b.t.Helper(); err != nil {
			b.t.Fatal(err)
		}
	}
	topic, store, end := topicT(b.t, b.Broker), b.SegmentStore(), r.Segments[1].End
	res, err := b.Topics.Propose(b.t.Context(), catalog.BeginReplace{
		Topic: topic.Info().ID, Range: r.ID, End: end, Replicas: []ident.StoreID{store.Identity()}, Token: ident.NewIncarnation(),
	})
	check(err)
	g, err := store.Create(storage.Meta{ID: res.Opened.ID, Range: r.ID, Epoch: res.Opened.Epoch})
	check(err)
	for tail := g.Tail(); tail.Base < end; tail = g.Tail() {
		list, err := topic.Log().Segments().ReadRange(r, tail.Base, storage.Limit{Records: 1})
		check(err)
		h, _ := batch.ParseHeader(list.List[0])
		out, _, err := new(batch.Thinner).Thin(list.List[0], func(e *batch.Entry) bool {
			return h.Kind == batch.Data && h.UserBefore == 5 && e.Index%2 == 1
		})
		check(err)
		batch.Stamp{Epoch: h.Epoch, Base: h.Base, UserBefore: h.UserBefore, Chain: tail.Chain, AppendTime: h.AppendTime}.Apply(out)
		done := make(chan error, 1)
		check(g.Append(out, func(err error) { done <- err }))
		check(<-done)
	}
	info, err := g.Seal()
	check(err)
	check(store.Scrub(b.t.Context(), 1<<30, check))
	_, err = b.Topics.Propose(b.t.Context(), catalog.CommitReplace{
		Topic: res.Topic.ID, TopicVersion: res.Topic.Version, Range: r.ID, Segment: info.ID,
		Seal: catalog.Seal{End: end, Digest: info.Tail.Chain, Users: info.Users(), Bytes: info.BatchBytes(), LastTime: info.Tail.LastTime},
	})
	check(err)
	b.want = append([]string{b.want[6], b.want[8]}, b.want[10:]...)
}

func TestReadWithCatalogEntryFromBeforeReplacementFindsSurvivors(t *testing.T) {
	for states, settings := range map[string]map[string]string{"lll": {}, "rru": nil} {
		synctest.Test(t, func(t *testing.T) {
			b := newTieredBroker(t, settings)
			b.restart(func(c *node.Config) { c.Rewrite.Disabled = true }) // it would abort the replacement that the test begins
			b.write(3)
			b.expectStates(states)
			before := topicT(t, b.Broker).Info().Ranges[0]
			b.thinFirstSegments(before)
			b.expectRecords()
			b.expectNoStrayObjects()
			b.expectStates(states[1:])
			b.restart()
			virtual.Sleep(tierSettle)

			segments, old := topicT(t, b.Broker).Log().Segments(), &before.Segments[1]
			if list, err := segments.ReadRange(before, old.End-1, storage.Limit{Records: 1}); err != nil || !batch.IsThinned(list.List[0]) {
				t.Errorf("%s: got %q and %v, want a thinned batch", states, list.List, err)
			}
			if n, err := segments.Segment(before, &old.OpenSegment).UserBefore(old.End - 1); n != 9 || err != nil {
				t.Errorf("%s: got %d records before the last offset, want 9: %v", states, n, err)
			}
			b.expectRecords()
			same(t, itemValues(readBackward(t, b.Broker, logreader.BackwardRequest{Before: topicEnd})), b.want)
			b.expectProblems()
		})
	}
}
