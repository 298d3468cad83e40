//go:build simruntime

package clustersim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/quirelog/quire/client"
)

// maxPendingRecords is the number of records without an outcome at which a producer sends no more.
const maxPendingRecords = 50

// newLog creates a log with two idempotent producers, each with its own keys, and one without sequence numbers.
func (w *world) newLog(topic string, settings ...string) *logModel {
	l := w.emptyLog(topic, settings...)
	for i := range 2 {
		l.startProducer(i)
	}
	plain := w.actor(topic + "-plain")
	w.repeat(func(ctx context.Context) {
		if w.steady || chance(2) {
			l.write(ctx, plain, l.next())
		}
	})
	return l
}

func (l *logModel) startProducer(id int) {
	w, a := l.w, l.w.actor(fmt.Sprint(l.topic, "-producer", id))
	p, pending := a.NewProducer(l.topic), 0
	w.repeat(func(ctx context.Context) {
		for range min(pick(1, 1, 1, 4), maxPendingRecords-pending) {
			r, finish := l.next(), raise(&pending)
			r.Key = fmt.Append(nil, "p", id, "k", rand.N(8))
			done := func(err error) { finish(); l.written(a, r, err) }
			if err := p.Send(ctx, r, done); err != nil {
				done(err)
			}
		}
	})
	w.writers.Go(func() { <-w.writing.Done(); _ = p.Flush(w.ctx) })
}

// followWith starts a reader, which must get all records in the end.
func (l *logModel) followWith(name string, start func(*view)) {
	v := l.view(name)
	start(v)
	l.w.finally("reader-incomplete", v.complete)
}

func (v *view) subscribeFromStart() { v.subscribe(v.w.actor(v.name), v.firstPosition()) }

// fetchPages fills the view with fetches that take their cursor from one broker to another.
func (v *view) fetchPages() {
	w, from := v.w, v.firstPosition()
	a, second := w.slowActor(v.name), w.client(v.name) // the two clients may meet a faulty broker one after the other
	w.poll(func(ctx context.Context) {
		before := v.acked
		page, err := pick(a.Client, second).Fetch(ctx, v.topic, from, client.FetchMaxRecords(pick(3, 1000, 1000)))
		if a.note(err) {
			v.addPage(page, before)
			from = client.FromCursor(page.Cursor)
		}
		if !w.steady {
			sleep(ctx, between(time.Millisecond, 5*time.Second))
		}
	})
}

// firstPosition returns the start of the log, if possible as a cursor, from which a reader is notified of removed records.
func (l *logModel) firstPosition() client.From {
	page, err := l.w.admin.Fetch(l.w.ctx, l.topic, client.FromStart())
	l.w.must(err)
	if len(page.Records) > 0 {
		return client.FromStart()
	}
	return client.FromCursor(page.Cursor)
}

// subscribe fills the view from a subscription, which must survive all outages once it is open.
func (v *view) subscribe(a *actor, from client.From) {
	v.w.consume(a.name, false, func(ctx context.Context) error {
		sub, err := a.Subscribe(ctx, v.topic, from)
		for a.failed(err) && sleep(ctx, time.Second) {
			sub, err = a.Subscribe(ctx, v.topic, from)
		}
		if err != nil {
			return err
		}
		defer sub.Close()
		for r, err := range sub.All() {
			if g, ok := errors.AsType[*client.GapError](err); ok {
				v.gap(g.Gap)
			} else if a.note(err) {
				v.add(r)
			} else {
				return err
			}
			from = client.FromCursor(sub.Cursor())
		}
		return nil
	})
}

// retentionWorkload reads a log that retention and trims shorten. No loss may be silent, and no reader may get stuck.
func retentionWorkload(w *world) {
	l := w.newLog("short", "segment-age=2s", "retention-age=6s")
	l.shortened = true
	l.followWith("short-subscriber", (*view).subscribeFromStart)
	l.followWith("short-fetcher", (*view).fetchPages)
	g, q := w.slowActor("short-member"), w.slowActor("short-worker")
	w.consume(g.name, true, func(ctx context.Context) error {
		return g.Group("short", "g").Process(ctx, func(context.Context, client.GroupRecord) error { g.note(nil); return nil }, client.OnGap(func(client.Gap) {}))
	})
	w.consume(q.name, true, func(ctx context.Context) error {
		return q.Queue("short", "q").Process(ctx, func(context.Context, client.Job) error { q.note(nil); return nil },
			client.ProcessWorkers(8), client.ClaimLease(jobLease))
	})
	w.finalChecks = append(w.finalChecks, func() {
		w.expectEmptyQueue("short")
		w.within(eventualTimeout, "retention", func(ctx context.Context) error {
			res, err := w.admin.Fetch(ctx, "short", client.FromStart())
			if len(res.Records) > 0 {
				return fmt.Errorf("%d expired records are left, the first appended at %v", len(res.Records), res.Records[0].AppendTime.Sub(w.began))
			}
			return err
		})
	})
}

// trimWorkload checks that a trim removes all earlier records for readers at any broker, and no later record.
func trimWorkload(w *world) {
	l, trimmer, reader := w.emptyLog("trimmed"), w.actor("trimmer"), w.actor("trimmed-reader")
	l.shortened = true
	var removed, attempted int // lengths of l.acked at the last confirmed trim, and at the last attempt
	w.repeat(func(ctx context.Context) {
		if l.write(ctx, trimmer, l.next()) && chance(4) {
			attempted = len(l.acked)
			if trim, err := trimmer.Admin().TrimTopic(ctx, l.topic, client.FromEnd()); trimmer.note(err) && len(trim.Unconfirmed) == 0 {
				removed = attempted
			}
		}
	})
	w.repeat(func(ctx context.Context) {
		v, before, gone := l.view(reader.name), l.acked, l.acked[:removed]
		page, err := reader.Fetch(ctx, l.topic, client.FromStart())
		if !reader.note(err) {
			return
		}
		v.addPage(page, before[min(attempted, len(before)):])
		if i := slices.IndexFunc(gone, func(n int) bool { return v.seen[n] }); i >= 0 {
			w.failf("trimmed-record", "record %d was read after a trim that all nodes had confirmed", gone[i])
		}
	})
}
