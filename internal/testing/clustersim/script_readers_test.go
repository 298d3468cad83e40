//go:build simruntime

package clustersim

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
)

func TestReadReturnsAllAcknowledgedRecordsDuringSplits(t *testing.T) {
	p := plan{nodes: 5, latency: 10 * time.Millisecond, syncTime: time.Millisecond, segmentAge: time.Hour, pace: 50 * time.Millisecond}
	simulate(t, p, func(w *world) {
		l := w.newLog("t")
		for range 3 {
			w.must(w.admin.Admin().SplitTopic(w.ctx, "t", nil))
		}
		for _, m := range w.machines {
			c, v, from := w.via(m), l.view("a complete Read through "+m.name), client.FromStart()
			w.repeat(func(ctx context.Context) {
				before := l.acked
				r, err := c.Read(ctx, "t", from)
				w.must(err)
				for rec, err := range r.All() {
					w.must(err)
					v.add(rec)
				}
				if err := v.has(before); err != nil {
					w.failf("false-end", "%v", err)
				}
				from = client.FromCursor(r.Cursor())
			})
		}
		for i := 0; i < 40 && len(w.failed) == 0; i++ {
			time.Sleep(300 * time.Millisecond)
			w.must(w.admin.Admin().SplitTopic(w.ctx, "t", nil))
			time.Sleep(300 * time.Millisecond)
			w.must(w.admin.Admin().MergeTopic(w.ctx, "t"))
		}
		w.stopWriting()
		w.await("flush", &w.writers)
	})
}

func TestShortReplicaDoesNotCauseInternalError(t *testing.T) {
	scenario(t, func(w *world, n1, n2, n3 *machine) {
		w.createAt(n1, "t", client.TopicLog)
		write := produce(w.admin, "t", 1)
		w.must(write(w.ctx))
		time.Sleep(time.Second)
		defer faults["hungdisk"](w, n3)()
		for range 10 {
			w.must(write(w.ctx))
		}
		reader := w.actor("reader")
		reader.Client = w.via(n3)
		_, err := reader.Fetch(w.ctx, "t", client.FromEnd())
		w.must(err)
		half, err := reader.Fetch(w.ctx, "t", client.FromStart(), client.FetchMaxRecords(5))
		w.must(err)
		defer faults["kill"](w, n1)()
		defer faults["kill"](w, n2)()
		_, err = reader.Fetch(w.ctx, "t", client.FromCursor(half.Cursor))
		reader.note(err)
	})
}

func TestSubscriberOfFollowerWakesAfterPause(t *testing.T) {
	scenario(t, func(w *world, n1, n2, _ *machine) {
		w.createAt(n1, "t", client.TopicLog)
		sub, err := w.via(n2).Subscribe(w.ctx, "t", client.FromStart())
		w.must(err)
		sent, got := 0, 0
		go func() {
			for _, err := range sub.All() {
				if err == nil {
					got++
				}
			}
		}()
		for i, burst := range []int{1, 1, 2, 2, 3, 2, 1, 1} {
			pause := 2500 * time.Millisecond
			if i == 7 {
				pause = 40 * time.Second // longer than a watcher of the leader runs
			}
			time.Sleep(pause)
			for range burst {
				w.must(produce(w.admin, "t", 1)(w.ctx))
				sent++
				time.Sleep(200 * time.Millisecond)
			}
			w.within(time.Second, "subscriber", func(context.Context) error {
				if got < sent && len(w.failed) == 0 {
					return fmt.Errorf("%d of %d records have arrived", got, sent)
				}
				return nil
			})
		}
	})
}

func TestLeaderWithRemoteSubscriberStopsWithoutSpinning(t *testing.T) {
	scenario(t, func(w *world, n1, n2, _ *machine) {
		w.createAt(n2, "t", client.TopicLog, "replicas=1")
		w.must(produce(w.admin, "t", 1)(w.ctx))
		go func() { _ = subscribeAndCall(w.ctx, w.via(n1), "t", func() {}) }()
		time.Sleep(1300 * time.Millisecond)
		w.must(n2.proc.broker.Close()) // skips the handover, so the long poll of n1 is still waiting
		faults["kill"](w, n2)()
	})
}
