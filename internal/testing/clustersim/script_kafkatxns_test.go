//go:build simruntime

package clustersim

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/cli/backup"
)

// backUp takes a backup, and returns a function that runs f against its restored copy.
func (w *world) backUp() (withCopy func(f func(*client.Client))) {
	dir := backup.NewDir(vfs.NewMem(), "backups")
	done, err := dir.Create(w.ctx, w.admin.Admin(), archive.Config{})
	w.must(err)
	return func(f func(*client.Client)) {
		w.withRestored(dir.Repository, done.Name, func(_ context.Context, c *client.Client) { f(c) })
	}
}

func TestProducerThatOutlivesARestoreCommitsNothing(t *testing.T) {
	txnScenario(t, func(w *world) {
		p := w.initTxn("n1", "p", time.Hour)
		p.write(1, 2)
		p.retry(p.commit)
		p.write(3)
		withCopy := w.backUp()
		p.write(4)
		withCopy(func(c *client.Client) {
			p.connect(restoredHost)
			if p.outcome(func() error { _, err := p.produce(5); return err }) == nil || p.outcome(p.commit) == nil {
				w.failf("fencing", "the restored cluster has continued a transaction of which it lacks a record")
			}
			w.awaitStableEnd(kgo.SeedBrokers(restoredHost + kafkaPort))
			p = w.initTxn(restoredHost, "p", time.Hour)
			p.write(7)
			p.retry(p.commit)
			if got := w.visible(c); !slices.Equal(got, []int{1, 2, 7}) {
				w.failf("visible", "the restored cluster has %v", got)
			}
		})
	})
}

func TestBackupsDuringCommitsTearNoTransaction(t *testing.T) {
	txnScenario(t, func(w *world) {
		var producers sync.WaitGroup
		var copies []func(func(*client.Client))
		const backups = 8
		next := 0
		for _, m := range w.machines {
			p := w.initTxn(m.name, m.name, time.Hour)
			producers.Go(func() {
				for len(copies) < backups {
					next += 2
					p.write(next, next+1)
					p.retry(p.commit)
				}
			})
		}
		w.watch("some commits", func() bool { return next > 20 })
		for range backups {
			copies = append(copies, w.backUp())
		}
		w.await("stop", &producers)
		for _, withCopy := range copies {
			withCopy(func(c *client.Client) {
				w.awaitStableEnd(kgo.SeedBrokers(restoredHost + kafkaPort))
				got := w.visible(c)
				if len(got) == 0 || slices.ContainsFunc(got, func(n int) bool { return !slices.Contains(got, n^1) }) {
					w.failf("torn-transaction", "a restored cluster has %v, want pairs", got)
				}
			})
		}
	})
}

// n3 keeps a segment with an aborted record while the others replace it and forget the abort. It then reaches the partition's leader, but
// not the control plane's.
func TestStaleNodeHidesAForgottenAbort(t *testing.T) {
	p := plan{nodes: 3, latency: time.Millisecond, syncTime: time.Millisecond, segmentAge: time.Hour, allServers: true}
	simulate(t, p, func(w *world) {
		w.enter("script")
		n1, n2, n3 := w.machines[0], w.machines[1], w.machines[2]
		l, txn := w.newChangelog(n2), w.initTxn("n2", "p", time.Hour)
		txn.write(0)
		txn.retry(txn.abort)
		l.fill()
		reader := w.via(n3)
		l.expectAtMost(reader, l.sent)
		heal := w.net.cut(route{n1.name, n3.name})
		l.enableCompaction()
		for range 100 {
			ctx, cancel := context.WithTimeout(w.ctx, time.Second)
			// The first fetch asks the leader for its view. Either may fail.
			_, _ = reader.Fetch(ctx, "t", client.FromEnd())
			if page, _ := reader.Fetch(ctx, "t", client.FromStart(), client.FetchMaxRecords(1)); len(page.Records) > 0 && string(page.Records[0].Key) == "0" {
				w.failf("aborted-read", "n3 has served the aborted record")
			}
			cancel()
			time.Sleep(time.Second)
		}
		if n3.topic("t").Ranges[0].Segments[0].Replacement != nil || len(n2.running().Topics.LedTxns()) > 0 {
			w.failf("script", "the catalog of n3 is not stale, or the leader still has the span")
		}
		heal()
		l.expectCompacted()
	})
}
