//go:build simruntime

package clustersim

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/cli/backup"
	"github.com/quirelog/quire/record"
)

// changelog is the topic "t" with one partition, and the table that a reader must build from it.
type changelog struct {
	w     *world
	table map[string]int
	sent  int
}

// newChangelog creates the topic at m, without compaction.
func (w *world) newChangelog(m *machine, settings ...string) *changelog {
	w.createAt(m, "t", client.TopicLog, append(settings, "partitions=1")...)
	return &changelog{w: w, table: map[string]int{}}
}

// put appends one batch with a value for each key. Seven values fill a segment.
func (l *changelog) put(keys ...string) {
	var list []record.Record
	for _, key := range keys {
		l.sent++
		l.table[key] = l.sent
		list = append(list, record.Record{Key: []byte(key), Value: fmt.Appendf(nil, "%-10000d", l.sent)})
	}
	_, err := l.w.admin.Produce(l.w.ctx, "t", list...)
	l.w.must(err)
}

// fill writes several segments, each with values that stay and values that are overwritten.
func (l *changelog) fill() {
	for range 8 {
		l.put("hot", fmt.Sprint("cold", l.sent), "hot")
	}
}

func (l *changelog) enableCompaction() {
	l.w.eventually("alter", func(ctx context.Context) error {
		_, err := l.w.admin.Admin().AlterTopic(ctx, "t", map[string]string{"compact": "true", "compact-within": "1s", "tombstone-age": "1s"})
		return err
	})
}

func (l *changelog) check(records []record.Record) {
	table := map[string]int{}
	for _, r := range records {
		if table[string(r.Key)] = number(r.Value); r.Deleted {
			delete(table, string(r.Key))
		}
	}
	if !maps.Equal(table, l.table) {
		l.w.failf("table", "the log yields %v, want %v", table, l.table)
	}
}

// expectAtMost waits until c reads at most n records. Every read must yield the table.
func (l *changelog) expectAtMost(c *client.Client, n int) {
	a := &actor{w: l.w, name: "reader"}
	l.w.eventually("compaction", func(ctx context.Context) error {
		records, err := source{Client: c, topic: "t"}.read(ctx, client.FromStart())
		if !a.note(err) {
			return err
		}
		if l.check(records); len(records) > n {
			return fmt.Errorf("%d records are left, want %d", len(records), n)
		}
		return nil
	})
}

// expectCompacted waits until all nodes serve only the table, and have no other files.
func (l *changelog) expectCompacted() {
	for _, m := range l.w.machines {
		l.expectAtMost(l.w.via(m), len(l.table))
	}
	l.w.eventually("disk-leak", l.w.leakedFiles)
	l.w.eventually("unhealthy", l.w.healthy)
}

// expectEnd checks that each record has taken one offset. Compaction would hide a duplicate from a reader.
func (l *changelog) expectEnd() {
	if end, err := l.w.kafkaClient("ends").offsetAt(l.w.ctx, "t", 0, latestOffset); err != nil || int(end) != l.sent {
		l.w.failf("duplicate", "the partition ends at %d after %d records, error %v", end, l.sent, err)
	}
}

// watch returns as soon as the condition holds, and before a message can cross the network.
func (w *world) watch(what string, condition func() bool) {
	for began := time.Now(); !condition(); time.Sleep(w.latency / 4) {
		if time.Since(began) > time.Minute {
			w.must(fmt.Errorf("timed out waiting for %s", what))
		}
	}
}

// awaitAttempt returns the segment of the next replacement, as soon as m knows of it.
func (w *world) awaitAttempt(m *machine) ident.SegmentID {
	w.watch("a replacement", func() bool { return m.topic("t").Ranges[0].Replacing != nil })
	return m.topic("t").Ranges[0].Replacing.ID
}

func (m *machine) hasSegment(id ident.SegmentID) bool { return m.segmentFiles()[id].Path != "" }

// The writer loses power at each step, and stays away until the others have finished. Then all nodes lose power at each step.
func TestReplacementSurvivesCrashAtEachStep(t *testing.T) {
	withAllServers(t, func(w *world, n1, n2 *machine) {
		var id ident.SegmentID
		steps := map[string]func() bool{
			"the start":         func() bool { return true },
			"the writer's file": func() bool { return n2.hasSegment(id) },
			"a copy":            func() bool { return n1.hasSegment(id) || w.machines[2].hasSegment(id) },
			"the commit":        func() bool { return n1.topic("t").Ranges[0].Segment(id) != nil },
		}
		for _, fault := range []string{"power", "blackout"} {
			for _, step := range namesOf(steps) {
				l := w.newChangelog(n2)
				l.fill()
				w.background.Go(l.enableCompaction)
				id = w.awaitAttempt(n2)
				w.watch(step, steps[step])
				w.logf("FAULT %s after %s", fault, step)
				heal := faults[fault](w, n2)
				if fault == "power" {
					l.expectAtMost(w.via(n1), len(l.table))
				}
				heal()
				l.expectCompacted()
				l.expectEnd()
				w.eventually("delete", w.deleteTopics)
			}
		}
	})
}

// Writes fail during a replacement: on the writer's disk, on those of the copies, and on all.
func TestReplacementOnFullDiskLeavesSegmentsReadable(t *testing.T) {
	scenario(t, func(w *world, n1, n2, n3 *machine) {
		for _, full := range [][]*machine{{n2}, {n1, n3}, {n1, n2, n3}} {
			l := w.newChangelog(n2)
			l.fill()
			w.background.Go(l.enableCompaction)
			w.awaitAttempt(n2)
			var heals []func()
			for _, m := range full {
				heals = append(heals, exhaustSpace(w, m))
			}
			for _, m := range w.machines {
				time.Sleep(5 * time.Second)
				l.expectAtMost(w.via(m), l.sent)
			}
			for _, heal := range heals {
				heal()
			}
			l.expectCompacted()
			w.eventually("delete", w.deleteTopics)
		}
	})
}

// n3 has no replica, and hears nothing from the control plane while the segment that its reader is in is replaced and deleted.
func TestStaleReaderContinuesInReplacement(t *testing.T) {
	scenario(t, func(w *world, n1, n2, n3 *machine) {
		l, reader := w.newChangelog(n2, "replicas=1"), source{Client: w.via(n3), topic: "t"}
		l.fill()
		page, err := reader.Fetch(w.ctx, "t", client.FromStart(), client.FetchMaxRecords(2))
		w.must(err)
		old := n2.topic("t").Ranges[0].Segments[1].ID
		w.background.Go(l.enableCompaction)
		w.awaitAttempt(n2)
		heal := w.net.cut(route{n1.name, n3.name})
		w.watch("the deletion", func() bool { return !n2.hasSegment(old) })
		if n3.topic("t").Ranges[0].Segment(old) == nil {
			w.failf("script", "the catalog of n3 is not stale")
		}
		time.AfterFunc(500*time.Millisecond, heal)
		for records := page.Records; !page.AtEnd; {
			page, err = reader.Fetch(w.ctx, "t", client.FromCursor(page.Cursor))
			if w.must(err); page.Gap != nil {
				w.failf("gap", "%v", page.Gap)
			}
			if records = append(records, page.Records...); page.AtEnd {
				l.check(records)
			}
		}
	})
}

// An isolated node keeps a deleted value long after the others have removed it. A reader that has that value from it must still find
// the tombstone at the others.
func TestTombstoneOutlivesValueOnStaleNode(t *testing.T) {
	scenario(t, func(w *world, n1, _, n3 *machine) {
		l := w.newChangelog(n1)
		l.put("deleted")
		l.fill()
		time.Sleep(2 * time.Second)
		page, err := w.via(n3).Fetch(w.ctx, "t", client.FromStart(), client.FetchMaxRecords(1))
		w.must(err)
		heal := faults["isolate"](w, n3)
		_, err = w.admin.Produce(w.ctx, "t", record.Record{Key: []byte("deleted"), Deleted: true})
		w.must(err)
		delete(l.table, "deleted")
		l.put("last")
		l.enableCompaction()
		l.expectAtMost(w.admin, len(l.table)+1)
		time.Sleep(time.Minute)
		if first := n3.topic("t").Ranges[0].Segments[0]; first.Replacement != nil || !n3.hasSegment(first.ID) {
			w.must(errors.New("n3 no longer has the deleted value"))
		}
		rest, err := source{Client: w.admin, topic: "t"}.read(w.ctx, client.FromCursor(page.Cursor))
		w.must(err)
		l.check(append(page.Records, rest...))
		heal()
		l.expectCompacted()
	})
}

// interruptedSource calls interrupt after each of a backup's first cuts.
type interruptedSource struct {
	backup.Source
	cuts      int
	interrupt func()
}

// interruptedCuts is the number of cuts after which a backup accepts that retention has outrun it.
const interruptedCuts = 4

func (s *interruptedSource) BackupCut(ctx context.Context, previous *client.BackupCut) (client.BackupCut, error) {
	taken, err := s.Source.BackupCut(ctx, previous)
	if s.cuts++; s.cuts <= interruptedCuts {
		s.interrupt()
	}
	return taken, err
}

// Each replacement lacks a value of the cut, which a record beyond the cut supersedes. The backup must neither copy it into that cut,
// nor take the missing segment for retention.
func TestBackupTakesNewCutWhenSegmentIsReplaced(t *testing.T) {
	scenario(t, func(w *world, n1, _, _ *machine) {
		l := w.newChangelog(n1)
		l.fill()
		l.enableCompaction()
		from := &interruptedSource{Source: w.admin.Admin(), interrupt: func() {
			l.put("hot")
			l.expectCompacted()
		}}
		dir := backup.NewDir(vfs.NewMem(), "backups")
		done, err := dir.Create(w.ctx, from, archive.Config{})
		if w.must(err); done.Partial() {
			w.failf("backup", "after %d cuts, the backup has the stale topics %v", from.cuts, done.Stale)
		}
		w.withRestored(dir.Repository, done.Name, func(_ context.Context, c *client.Client) { l.expectAtMost(c, l.sent) })
	})
}

// The followers have stored an append when its leader is paused. When that resumes, the append's segment is no longer in the catalog.
func TestPausedLeaderDoesNotRepeatAppendInReplacedSegment(t *testing.T) {
	withAllServers(t, func(w *world, n1, n2 *machine) {
		for range 4 { // it may learn of the seal just before the replacement
			w.replaceWhilePaused(n1, n2)
			w.eventually("delete", w.deleteTopics)
		}
	})
}

func (w *world) replaceWhilePaused(n1, n2 *machine) {
	l := w.newChangelog(n2)
	l.put("k")
	old, c := n2.topic("t").Ranges[0].Open.ID, w.admin
	hear := faults["deaf"](w, n2)
	w.writers.Go(func() {
		if err := produce(c, "t", 1)(w.ctx); noEffect(err) {
			w.failf("false-rejection", "the stored append failed with %v", err)
		}
	})
	l.sent++
	time.Sleep(20 * time.Millisecond)
	resume := pauseProcess(w, n2)
	w.net.reset(func(c *conn) bool { return c.owner.host == n2.name && c.dialer != "client" }) // drops the acknowledgements
	w.admin = w.via(n1)
	l.put("k")
	l.enableCompaction()
	w.watch("the replacement", func() bool { return n1.topic("t").Ranges[0].Segment(old) == nil })
	time.Sleep(50 * time.Millisecond)
	w.logf("HEAL pause")
	hear()
	resume()
	w.await("flush", &w.writers)
	l.expectCompacted()
	l.expectEnd()
}

// A replacement has no producer fields, so the next leader can recognize the retry only from a later snapshot.
func TestRetryOfCompactedBatchIsDeduplicatedAfterFailover(t *testing.T) {
	withAllServers(t, func(w *world, _, n2 *machine) {
		l, p := w.newChangelog(n2), partitionWriter{w: w}
		l.put("first")
		p.write()
		l.sent += batchRecords
		l.put("k")
		l.enableCompaction()
		l.expectCompacted()
		defer killProcess(w, n2)()
		p.sequence = 0
		if p.write(); !slices.Equal(p.offsets, []int64{1, 1}) {
			w.failf("kafka-offsets", "the batch and its retry got the offsets %v, want 1", p.offsets)
		}
		l.expectEnd()
	})
}

// Each record gets a segment of its own. Merging must bound their number, and keep the records, their offsets and a cursor.
func TestSmallSegmentsAreMerged(t *testing.T) {
	scenario(t, func(w *world, n1, _, n3 *machine) {
		const records, maxSegments = 80, 33
		w.createAt(n1, "t", client.TopicLog, "partitions=1", "segment-age=1s", "segment-bytes=64MiB")
		var want []string
		var cursor string
		segments := map[ident.SegmentID]bool{}
		for i := range records {
			want, segments[n1.topic("t").Ranges[0].Open.ID] = append(want, fmt.Sprint(i)), true
			_, err := w.admin.Produce(w.ctx, "t", record.Record{Key: []byte("k"), Value: []byte(want[i])})
			if w.must(err); i == 4 {
				page, err := w.admin.Fetch(w.ctx, "t", client.FromEnd())
				w.must(err)
				cursor = page.Cursor
			}
			time.Sleep(2 * time.Second)
		}
		w.eventually("merge", func(context.Context) error {
			if n := len(n3.topic("t").Ranges[0].Segments); n > maxSegments || len(segments) < 2*maxSegments {
				return fmt.Errorf("%d of %d segments are left", n, len(segments))
			}
			return w.leakedFiles(w.ctx)
		})
		rest, err := source{Client: w.via(n3), topic: "t"}.read(w.ctx, client.FromCursor(cursor))
		if got := w.readPartition(n3); err != nil || len(rest) != records-5 || !slices.Equal(got, want) {
			w.failf("merge", "the partition has %v, and %d records after the fifth; error %v", got, len(rest), err)
		}
	})
}
