//go:build simruntime

package clustersim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/cli/backup"
)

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
	const maxPending = 50
	w, a := l.w, l.w.actor(fmt.Sprint(l.topic, "-producer", id))
	p, pending := a.NewProducer(l.topic), 0
	w.repeat(func(ctx context.Context) {
		for range min(pick(1, 1, 1, 4), maxPending-pending) {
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

// followLog reads a log with a subscription, and with fetches that take their cursor from one broker to another.
func (w *world) followLog(l *logModel) {
	start := l.firstPosition()
	subscriber := w.actor(l.topic + "-subscriber")
	pushed := l.view(subscriber.name)
	pushed.subscribe(subscriber, start)
	w.finally("subscriber-incomplete", pushed.complete)

	fetcher := w.slowActor(l.topic + "-fetcher") // its two clients may meet a faulty broker one after the other
	pulled, second := l.view(fetcher.name), w.client(fetcher.name)
	w.poll(func(ctx context.Context) {
		before := l.acked
		page, err := pick(fetcher.Client, second).Fetch(ctx, l.topic, start, client.FetchMaxRecords(pick(3, 1000, 1000)))
		if fetcher.note(err) {
			pulled.addPage(page, before)
			start = client.FromCursor(page.Cursor)
		}
		if !w.steady {
			sleep(ctx, between(time.Millisecond, 5*time.Second))
		}
	})
	w.finally("fetcher-incomplete", pulled.complete)
	if !l.shortened {
		w.finalChecks = append(w.finalChecks, func() { l.replay(l.topic, false) })
	}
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
	w.followLog(l)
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

// backupWorkload takes incremental backups during the faults. The last one that succeeded must restore all records that
// were acknowledged before it began.
func backupWorkload(w *world) {
	l, source, repository := w.newLog("saved"), w.client("backup").Admin(), backup.NewDir(vfs.NewMem(), "backups")
	restored := w.modelOf("restored")
	create := func(ctx context.Context) error {
		before := l.acked
		done, err := repository.Create(ctx, source, archive.Config{Keep: 2})
		if w.logf("backup: stale %v, error %v", done.Stale, err); err == nil && done.Partial() {
			restored.acked = nil
			return fmt.Errorf("the backup is partial: %+v", done.Stale)
		} else if err == nil {
			restored.acked = before
		}
		return err
	}
	w.writers.Go(func() {
		for sleep(w.writing, rand.N(30*time.Second)) {
			_ = create(w.writing) // it may fail during a fault
		}
	})
	w.finalChecks = append(w.finalChecks, func() {
		if restored.acked == nil {
			w.eventually("backup", create)
		}
		w.eventually("restore", func(ctx context.Context) error {
			_, err := repository.RestoreTopics(ctx, backup.TopicTarget{Client: w.admin, Topic: l.topic, As: restored.topic})
			return err
		})
		restored.replay(restored.topic, false)
	})
}
