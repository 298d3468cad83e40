//go:build ci

package e2e

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/cli/backup"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// This test backs up a cluster during writes, reads and splits. In the restored cluster, a reader, a group and
// a queue must resume from their positions at the start of the backup without missing a record. Caches must
// keep their versions and counters their sums.
func TestBackupUnderLoadRestores(t *testing.T) {
	old := threeNodes(t)
	cl := old.dial()
	small := client.TopicConfig{Settings: map[string]string{"segment-bytes": "65536"}}
	if _, err := cl.Admin().CreateTopic(t.Context(), "t", small); err != nil {
		t.Fatal(err)
	}
	versions, sums := old.fillKeys()
	l := write(t, cl, "t", "k")
	l.awaitProgress()
	takers := []*sharedReader{newGroupReader(t, cl), newQueueReader(t, cl)}
	for _, g := range takers {
		g.run()
		g.awaitProgress()
	}
	read, cursor := readToEnd(t, cl, client.FromStart())

	var before []map[string]bool
	for _, g := range takers {
		before = append(before, g.completed())
	}
	dir, data := backup.NewDir(vfs.Default, t.TempDir()), filepath.Join(t.TempDir(), "data")
	for range 2 { // the second backup is incremental
		if err := cl.Admin().SplitTopic(t.Context(), "t", nil); err != nil {
			t.Fatal(err)
		}
		if _, err := dir.Create(t.Context(), cl.Admin(), archive.Config{Keep: 1}); err != nil {
			t.Fatal(err)
		}
		l.awaitProgress()
	}
	l.end()
	for _, g := range takers {
		g.end()
	}
	old.killAll()

	if _, err := dir.Restore(t.Context(), archive.Target{FS: vfs.Default, Path: data}); err != nil {
		t.Fatal(err)
	}
	c := &cluster{t: t, dir: t.TempDir()}
	c.prepare("m1").data = data
	c.start(c.nodes...)
	c.add(2)
	c.status("three nodes", allAlive(3))
	cl = c.dial()

	all, _ := readToEnd(t, cl, client.FromStart())
	rest, _ := readToEnd(t, cl, client.FromCursor(cursor))
	for r := range all {
		if !read[r] && !rest[r] {
			t.Errorf("reader missed %s", r)
		}
	}
	for r := range rest {
		if read[r] {
			t.Errorf("reader got %s twice", r)
		}
	}
	for r := range read {
		if !all[r] {
			t.Errorf("%s was read before the backup but is missing from it", r)
		}
	}
	for i, g := range []*sharedReader{newGroupReader(t, cl), newQueueReader(t, cl)} {
		g.run()
		eventually(t, g.name+" reads everything", func() bool { return g.ready(t.Context()) })
		g.end()
		now, then := g.completed(), takers[i]
		for r := range all {
			if !now[r] && !g.maybe[r] && !then.done[r] && !then.maybe[r] {
				t.Errorf("%s missed %s", g.name, r)
			}
		}
		for r := range now {
			if before[i][r] {
				t.Errorf("%s got %s again, although it was processed before the backup", g.name, r)
			}
		}
	}
	// The nodes that joined after the restore must get replicas of everything.
	c.status("nothing is missing", func(s *client.ClusterStatus) bool { return s.UnhealthyTopics == 0 })
	c.nodes[0].Kill()
	left, _ := readToEnd(t, c.dial(c.nodes[1:]...), client.FromStart())
	if !maps.Equal(left, all) {
		t.Errorf("without the first node: got %d records, want %d", len(left), len(all))
	}
	cl = c.dial(c.nodes[1:]...)
	for key, version := range versions {
		if _, err := cl.Cache("cache").Put(t.Context(), []byte(key), []byte("next"), client.IfVersion(version)); err != nil {
			t.Errorf("key %s lost its version: %v", key, err)
		}
	}
	for key, want := range sums {
		if sum, err := cl.Counter("counter").Get(t.Context(), []byte(key)); err != nil || sum != want {
			t.Errorf("counter %s = %d, %v; want %d", key, sum, err, want)
		}
	}
}

// fillKeys writes to a cache and a counter, and returns the resulting versions and sums.
func (c *cluster) fillKeys() (versions map[string]string, sums map[string]int64) {
	c.t.Helper()
	cl := c.dial()
	for _, typ := range []string{"cache", "counter"} {
		if _, err := cl.Admin().CreateTopic(c.t.Context(), typ, client.TopicConfig{Type: typ}); err != nil {
			c.t.Fatal(err)
		}
	}
	versions, sums = map[string]string{}, map[string]int64{}
	for i := range 100 {
		key := fmt.Sprint("k", i%40)
		version, err := cl.Cache("cache").Put(c.t.Context(), []byte(key), fmt.Append(nil, i))
		if err != nil {
			c.t.Fatal(err)
		}
		sum, err := cl.Counter("counter").Add(c.t.Context(), []byte(key), int64(i))
		if err != nil {
			c.t.Fatal(err)
		}
		versions[key], sums[key] = version, sum
	}
	return versions, sums
}

// readToEnd reads all available records starting at from, and returns them with the final cursor.
func readToEnd(t *testing.T, cl *client.Client, from client.From) (map[string]bool, string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	reading, err := cl.Read(ctx, "t", from)
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]bool{}
	for rec, err := range reading.All() {
		if err != nil {
			t.Fatal(err)
		}
		got[nameOf(&rec)] = true
	}
	return got, reading.Cursor()
}

func nameOf(r *record.Record) string { return fmt.Sprintf("%s/%s", r.Key, r.Value) }

// sharedReader consumes a topic as a group member or queue worker, and tracks the records that it completed.
type sharedReader struct {
	t    *testing.T
	name string
	// take fetches some records and commits or acknowledges them. ready reports whether no records are left.
	take  func(context.Context) ([]record.Record, error)
	ready func(context.Context) bool

	stop context.CancelFunc
	over sync.WaitGroup
	mu   sync.Mutex
	done map[string]bool
	// maybe holds records from acknowledgements that failed because a lease expired or the coordinator changed.
	// Some of them may have been completed.
	maybe map[string]bool
}

func newGroupReader(t *testing.T, cl *client.Client) *sharedReader {
	t.Helper()
	m, err := cl.Group("t", "g").Join(t.Context(), client.PollMaxWait(50*time.Millisecond))
	if err != nil {
		t.Fatal(err)
	}
	return &sharedReader{
		t: t, name: "group", done: map[string]bool{}, maybe: map[string]bool{},
		take: func(ctx context.Context) ([]record.Record, error) {
			recs, err := m.PollMax(ctx, 100)
			if err != nil {
				return nil, err
			}
			return recs, m.Commit(ctx)
		},
		ready: func(ctx context.Context) bool {
			info, err := cl.Group("t", "g").Describe(ctx)
			return err == nil && info.Lag.Records == 0
		},
	}
}

func newQueueReader(t *testing.T, cl *client.Client) *sharedReader {
	t.Helper()
	queue := cl.Queue("t", "q")
	return &sharedReader{
		t: t, name: "queue", done: map[string]bool{}, maybe: map[string]bool{},
		take: func(ctx context.Context) (recs []record.Record, err error) {
			jobs, err := queue.Claim(ctx, 100, client.ClaimLease(2*time.Second), client.ClaimMaxWait(50*time.Millisecond))
			var receipts []string
			for i := range jobs {
				recs, receipts = append(recs, jobs[i].Record), append(receipts, jobs[i].Receipt)
			}
			if err != nil || len(jobs) == 0 {
				return nil, err
			}
			return recs, queue.Ack(ctx, receipts...)
		},
		ready: func(ctx context.Context) bool {
			info, err := queue.Describe(ctx)
			return err == nil && info.Depth == 0
		},
	}
}

// run consumes records in the background until end is called.
func (g *sharedReader) run() {
	ctx, stop := context.WithCancel(g.t.Context())
	g.stop = stop
	g.over.Go(func() {
		for ctx.Err() == nil {
			recs, err := g.take(g.t.Context())
			to := g.done
			if status.CodeOf(err) == status.StaleReceipt {
				to, err = g.maybe, nil
			}
			if err != nil {
				g.t.Errorf("the %s: %v", g.name, err)
				return
			}
			g.mu.Lock()
			for i := range recs {
				to[nameOf(&recs[i])] = true
			}
			g.mu.Unlock()
		}
	})
}

func (g *sharedReader) end() {
	g.stop()
	g.over.Wait()
}

// completed returns a copy of the set of completed records.
func (g *sharedReader) completed() map[string]bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return maps.Clone(g.done)
}

// awaitProgress waits until 300 more records are completed.
func (g *sharedReader) awaitProgress() {
	g.t.Helper()
	want := len(g.completed()) + 300
	eventually(g.t, "the "+g.name+" goes on", func() bool { return len(g.completed()) >= want })
}

// This test kills the broker that serves a backup while the backup is running. The backup must continue through
// another broker and contain every acknowledged record.
func TestBackupFailsOver(t *testing.T) {
	c := threeNodes(t)
	c.create("t", c.nodes[0])
	want := map[string]bool{}
	for i := range 40 {
		r := record.Record{Key: fmt.Append(nil, i), Value: bytes.Repeat([]byte{byte(i)}, 100_000)}
		if _, err := c.dial(c.nodes[1]).Produce(t.Context(), "t", r); err != nil {
			t.Fatal(err)
		}
		want[nameOf(&r)] = true
		if i%10 == 9 {
			c.reassign("t") // rolls the segments
		}
	}
	dir, data := backup.NewDir(vfs.Default, t.TempDir()), filepath.Join(t.TempDir(), "data")
	killed := false
	kill := func(_, _ uint64) {
		if !killed {
			c.nodes[0].Kill()
			killed = true
		}
	}
	if _, err := dir.Create(t.Context(), c.dial(c.nodes[0]).Admin(), archive.Config{Progress: kill}); err != nil || !killed {
		t.Fatalf("killed %v, %v", killed, err)
	}
	if _, err := dir.Restore(t.Context(), archive.Target{FS: vfs.Default, Path: data}); err != nil {
		t.Fatal(err)
	}
	there := &cluster{t: t, dir: t.TempDir()}
	there.prepare("m1").data = data
	there.start(there.nodes...)
	if got, _ := readToEnd(t, there.dial(), client.FromStart()); !maps.Equal(got, want) {
		t.Errorf("restored %d records, want %d", len(got), len(want))
	}
}

// reassign reassigns the topic, which starts new segments.
func (c *cluster) reassign(topic string) {
	c.t.Helper()
	if err := c.dial(c.nodes[1]).Admin().ReassignTopic(c.t.Context(), topic); err != nil {
		c.t.Fatal(err)
	}
}
