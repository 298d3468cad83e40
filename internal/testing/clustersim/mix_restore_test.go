//go:build simruntime

package clustersim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/broker/standby"
	"github.com/quirelog/quire/internal/cli/backup"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/testing/faultfs"
)

// mixBackup is a complete backup of a mix.
type mixBackup struct {
	name  string
	began time.Time
	// acked has the records that were acknowledged before the backup began, and unfinished those of them that no worker
	// had finished by its end.
	acked, unfinished []int
}

// backUpAndRestore takes incremental backups during the faults. In the end it restores the last, and reads the copy.
func (m *mix) backUpAndRestore() {
	w := m.w
	dir, admin := backup.NewDir(vfs.NewMem(), "backups"), w.client("mix-backup").Admin()
	var last mixBackup
	create := func(ctx context.Context) error {
		acked, began := m.acked, time.Now()
		done, err := dir.Create(ctx, admin, archive.Config{Keep: 2})
		if w.logf("backup %s: stale %v, error %v", done.Name, done.Stale, err); err != nil {
			return err
		}
		if last = (mixBackup{}); done.Partial() || !done.Cut {
			return fmt.Errorf("backup %s is not a complete cut: %+v", done.Name, done.Stale)
		}
		last = mixBackup{done.Name, began, acked, slices.DeleteFunc(slices.Clone(acked), func(n int) bool { return m.queue == nil || m.queue.finished[n] })}
		return nil
	}
	w.writers.Go(func() {
		// A backup from the storm is the more likely to have a queue with a backlog.
		for toTheEnd := chance(2); sleep(w.writing, rand.N(30*time.Second)) && (toTheEnd || !w.steady); {
			_ = create(w.writing) // it may fail during a fault
		}
	})
	var site *standbySite
	if !m.has("restore-topic") && chance(2) {
		site = w.follow(standby.Source{Backups: dir.Repository})
	}
	w.finalChecks = append(w.finalChecks, func() {
		if last.name == "" {
			w.completeBackup(create)
		}
		switch {
		case m.has("restore-topic"):
			m.restoreTopic(dir, last)
		case site != nil && site.stored != "":
			if disk, name := site.promote(site.source); name == last.name {
				m.checkRestoredCluster(disk, dir, last)
			} else if name < last.name {
				w.failf("standby-behind", "the standby promoted %s, although its source has %s", name, last.name)
			}
		default:
			m.checkRestoredCluster(w.restore(dir.Repository, last.name), dir, last)
		}
	})
}

func (m *mix) restoreTopic(dir *backup.Dir, b mixBackup) {
	s := source{Client: m.w.admin, topic: "mix-restored", acked: b.acked, taken: b.began}
	m.w.eventually("restore", func(ctx context.Context) error {
		_, err := dir.RestoreTopics(ctx, backup.TopicTarget{Client: s.Client, Backup: b.name, Topic: m.topic, As: s.topic, ScratchFS: vfs.NewMem()})
		return err
	})
	m.scanCopy(s)
	if m.queue != nil && m.w.lowestLevel().Has(feature.RestoredReaders) {
		m.drainCopy(s.Queue(s.topic, "q"), b.unfinished)
	}
}

// partitionEnds returns the offset at which each partition ends in a backup.
func (m *mix) partitionEnds(dir *backup.Dir, b mixBackup) (ends []int64) {
	_, state, err := dir.Load(m.w.ctx, b.name)
	m.w.must(err)
	for t := range state.After(catalog.Name{}) {
		if t.Name.Topic == m.topic && t.Partitioned() {
			for _, r := range t.Partitions() {
				ends = append(ends, int64(r.KafkaOffset(r.UsersBeforeEnd())))
			}
		}
	}
	m.w.logf("the partitions of backup %s end at %v", b.name, ends)
	return ends
}

func (m *mix) checkRestoredCluster(disk *faultfs.FS, dir *backup.Dir, b mixBackup) {
	m.w.withBroker(disk, func(_ context.Context, c *client.Client) {
		s := source{c, m.topic, b.acked, []string{restoredHost + kafkaPort}, b.began, m.partitionEnds(dir, b)}
		m.scanCopy(s)
		if m.has("kafka-copiers") {
			m.w.eventually("restored-copies", func(ctx context.Context) error { return m.scanRestoredCopies(ctx, s) })
		}
		if m.queue != nil {
			m.drainCopy(c.Queue(m.topic, "q"), b.unfinished)
		}
	})
}

// scanCopy reads a restored topic in every way that suits its kind. Its records must have kept their partitions and offsets.
func (m *mix) scanCopy(s source) {
	if m.transactional {
		m.w.eventually("restored-transactions", func(ctx context.Context) error { return m.scanTxns(ctx, s) })
	}
	m.w.eventually("restored-replay", func(ctx context.Context) error { return m.scanAll(ctx, s) })
	for _, name := range namesOf(mixScans) {
		if m.allows(name) {
			m.w.eventually("restored-"+name, func(ctx context.Context) error { return mixScans[name](m, ctx, s) })
		}
	}
}

// drainCopy finishes the jobs of a restored queue, which must include the unfinished ones.
func (m *mix) drainCopy(worker *client.Queue, unfinished []int) {
	q := m.newQueue("the restored queue")
	q.started.resumed = true
	m.w.eventually("restored-queue", func(ctx context.Context) error {
		if err := worker.Resume(ctx); err != nil {
			return err
		}
		for {
			jobs, err := worker.Claim(ctx, 50, client.ClaimLease(jobLease), client.ClaimMaxWait(2*time.Second))
			if err != nil {
				return err
			}
			if len(jobs) == 0 {
				return q.started.has(unfinished)
			}
			var receipts []string
			for _, job := range jobs {
				if receipts = append(receipts, job.Receipt); !job.Redriven {
					q.checkOrder(job)
				}
			}
			for _, job := range jobs {
				q.finished[numberOf(job.Record)] = true
			}
			if err := worker.Ack(ctx, receipts...); err != nil {
				return err
			}
		}
	})
}
