package client

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// reading starts a Reader of a topic that ends at the given offset.
func reading(t *testing.T, n *network, end int, opts ...ReadOption) (*Reader, *peer) {
	t.Helper()
	c := n.client()
	var r *Reader
	made := background(func() (err error) {
		r, err = c.Read(t.Context(), "orders", FromStart(), opts...)
		return err
	})
	b := n.accept()
	id, req := b.fetch()
	want(t, req.Start.GetEnd(), true)
	b.atEnd(id, end)
	id, req = b.fetch()
	want(t, req.Start.GetBeginning(), true)
	b.deliver(id, 0, "0", "1")
	if err := <-made; err != nil {
		t.Fatal(err)
	}
	return r, b
}

func TestReadingStopsAtInitialEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, b := reading(t, newNetwork(t), 5)
		next := pull(t, r)
		want(t, offset(t, r.Cursor()), 0)
		want(t, next(), "0")
		want(t, offset(t, r.Cursor()), 1)
		id, req := b.fetch()
		want(t, offset(t, req.Start.GetCursor()), 2)
		b.deliver(id, 2, "2", "3")
		want(t, next(), "1")
		want(t, next(), "2")
		want(t, next(), "3")
		id, req = b.fetch()
		want(t, offset(t, req.Start.GetCursor()), 4)
		b.deliver(id, 4, "4", "written later", "and this")
		want(t, next(), "4")
		want(t, next(), "(end)")
		want(t, offset(t, r.Cursor()), 5)
		want(t, next(), "(end)")
	})
}

func TestReadingPrefetches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, b := reading(t, newNetwork(t), 5)
		next := pull(t, r)
		want(t, next(), "0") // the current delivery still has another record
		id, _ := b.fetch()
		b.deliver(id, 2, "2", "3", "4")
		synctest.Wait()
		for _, v := range []string{"1", "2", "3", "4", "(end)"} {
			want(t, next(), v)
		}
	})
}

func TestReadingContinuesAfterEmptyFilteredFetch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, b := reading(t, newNetwork(t), 500, FilterKey([]byte("k")))
		next := pull(t, r)
		want(t, next(), "0")
		id, req := b.fetch()
		want(t, string(req.Filter.GetKey()), "k")
		b.send(wire.TypeDelivery, id, &quirev1.Delivery{Cursor: tokenAt(400)})
		want(t, next(), "1")
		got := make(chan string)
		go func() { got <- next() }()
		id, req = b.fetch()
		want(t, offset(t, req.Start.GetCursor()), 400)
		b.atEnd(id, 500)
		want(t, <-got, "(end)")
		want(t, offset(t, r.Cursor()), 500)
	})
}

func TestReadingFailsWithoutProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, b := reading(t, newNetwork(t), 500)
		next := pull(t, r)
		want(t, next(), "0")
		id, _ := b.fetch()
		b.send(wire.TypeDelivery, id, &quirev1.Delivery{Cursor: tokenAt(2)})
		want(t, next(), "1")
		want(t, next(), "broker returned no records of topic orders although the end was not reached (protocol_violation)")
	})
}

func TestReadingYieldsGaps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, b := reading(t, newNetwork(t), 12)
		next := pull(t, r)
		want(t, next(), "0")
		id, _ := b.fetch()
		d := deliveryFrom(10, "10", "11")
		d.Start, d.Gap = tokenAt(2), &quirev1.Gap{Reason: quirev1.GapReason_GAP_REASON_LOST, Records: 8, Known: true}
		b.send(wire.TypeDelivery, id, d, stored(t, 10, batch.None, "10", "11"))
		want(t, next(), "1")
		want(t, next(), "8 records are missing here (lost)")
		want(t, next(), "10")
		want(t, next(), "11")
		want(t, next(), "(end)")
	})
}

// Retention can overtake the end of a read. The next read reports the records after that end as missing too.
func TestGapBeyondEndOfReadIsUpperBound(t *testing.T) {
	for end, text := range map[int]string{
		6:  "up to 8 records are missing here (retention)",
		10: "8 records are missing here (retention)",
	} {
		synctest.Test(t, func(t *testing.T) {
			r, b := reading(t, newNetwork(t), end)
			next := pull(t, r)
			want(t, next(), "0")
			id, _ := b.fetch()
			d := deliveryFrom(10, "10")
			d.Gap = &quirev1.Gap{Reason: quirev1.GapReason_GAP_REASON_RETENTION, Records: 8, Known: true}
			b.send(wire.TypeDelivery, id, d, stored(t, 10, batch.None, "10"))
			for _, v := range []string{"1", text, "(end)"} {
				want(t, next(), v)
			}
			want(t, offset(t, r.Cursor()), end)
		})
	}
}

func TestReadingSurvivesDisconnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		r, b := reading(t, n, 3)
		next := pull(t, r)
		want(t, next(), "0")
		b.fetch()
		b.hangUp()
		b = n.accept()
		id, req := b.fetch()
		want(t, offset(t, req.Start.GetCursor()), 2)
		b.deliver(id, 2, "2")
		for _, v := range []string{"1", "2", "(end)"} {
			want(t, next(), v)
		}
	})
}

func TestReadingFromEndIsEmpty(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		c := n.client()
		var r *Reader
		made := background(func() (err error) {
			r, err = c.Read(t.Context(), "orders", FromEnd())
			return err
		})
		b := n.accept()
		id, _ := b.fetch()
		b.atEnd(id, 5)
		if err := <-made; err != nil {
			t.Fatal(err)
		}
		want(t, pull(t, r)(), "(end)")
		want(t, offset(t, r.Cursor()), 5)
	})
}

func TestReadingReportsEarlyFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, b := reading(t, newNetwork(t), 5)
		next := pull(t, r)
		want(t, next(), "0")
		id, _ := b.fetch()
		b.refuse(id, status.TopicNotFound, "there is no topic orders")
		want(t, next(), "1")
		want(t, next(), "there is no topic orders (topic_not_found)")
		want(t, next(), "(end)")
		want(t, offset(t, r.Cursor()), 2)
	})
}

// The prefetch of an abandoned Reader ends when the client closes.
func TestAbandonedReadingDoesNotBlockClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		r, b := reading(t, n, 5)
		for rec, err := range r.All() {
			want(t, string(rec.Value), "0")
			want(t, err == nil, true)
			break
		}
		b.fetch()
		begin := time.Now()
		if err := r.c.Close(); err != nil {
			t.Fatal(err)
		}
		want(t, time.Since(begin), time.Duration(0))
	})
}
