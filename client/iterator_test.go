package client

import (
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// A subscriber whose cursor has been overtaken by retention gets a gap. If it stops before seeing the gap, it
// gets it on the next subscription.
func TestSubscriptionReportsInitialGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		c := n.client()
		var s *Subscription
		made := background(func() (err error) {
			s, err = c.Subscribe(t.Context(), "orders", FromCursor(tokenAt(2)))
			return err
		})
		b := n.accept()
		id, _ := b.fetch()
		d := deliveryFrom(10, "10")
		d.Gap = &quirev1.Gap{Reason: quirev1.GapReason_GAP_REASON_RETENTION, Records: 8, Known: true}
		b.send(wire.TypeDelivery, id, d, stored(t, 10, batch.None, "10"))
		id, req := b.subscribe()
		want(t, offset(t, req.Start.GetCursor()), 10)
		if err := <-made; err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		next := pull(t, s)
		want(t, offset(t, s.Cursor()), 2)
		want(t, next(), "8 records are missing here (retention)")
		want(t, offset(t, s.Cursor()), 10)
		b.deliver(id, 10, "10")
		want(t, next(), "10")
		want(t, offset(t, s.Cursor()), 11)
	})
}

// A bounded read includes compaction copies past its end if their originals were before the end.
func TestReadingIncludesCompactionCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, b := reading(t, newNetwork(t), 5)
		next := pull(t, r)
		want(t, next(), "0")
		id, _ := b.fetch()
		copies := batch.NewBuilder(batch.Options{Kind: batch.Restated})
		for value, from := range map[string]ident.Offset{"there": 4, "later": 6} {
			v := batch.View{Key: []byte("k"), Value: []byte(value), Original: batch.Original{Epoch: 1, Offset: from}}
			if err := copies.AddView(&v); err != nil {
				t.Fatal(err)
			}
		}
		list := copies.Finish()
		batch.Stamp{Epoch: 1, Base: 7, AppendTime: 9}.Apply(list)
		at, err := cursors.Decode(tokenAt(7))
		if err != nil {
			t.Fatal(err)
		}
		at.Gaps = []cursors.Gap{{KeyRange: keyspace.Full(), Epoch: 1, Offset: 2, To: 1, ToEpoch: 1, ToOffset: 7}}
		b.send(wire.TypeDelivery, id, &quirev1.Delivery{
			Start: at.Encode(), Cursor: tokenAt(9), Slices: []*quirev1.Slice{{Size: uint32(len(list)), Take: 2}},
		}, list)
		want(t, next(), "1")
		want(t, next(), "there")
		want(t, next(), "(end)")
		want(t, offset(t, r.Cursor()), 5)
	})
}
