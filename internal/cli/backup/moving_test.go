//go:build ci

package backup_test

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/cli/backup"
	"github.com/quirelog/quire/internal/testing/faultfs"
)

// moving is a cluster that changes during a backup. It calls write before the first cut, and happen once that is being copied.
type moving struct {
	*cluster
	write, happen func()
	// late delays happen until the open segment has been copied.
	late bool
	// repeats is the number of later cuts for which both are called again.
	repeats int
	// open holds the ends of the open segments. It is nil until write has been called.
	open map[uint64]uint64
}

func (m *moving) BackupCut(ctx context.Context, previous *client.BackupCut) (client.BackupCut, error) {
	if m.open == nil {
		m.write()
		m.open = map[uint64]uint64{}
	}
	page, err := m.Admin().BackupCut(ctx, previous)
	maps.Copy(m.open, page.Ends)
	return page, err
}

func (m *moving) BackupRecords(ctx context.Context, p client.BackupPart) (client.BackupRecords, error) {
	if m.open == nil {
		return m.cluster.Admin().BackupRecords(ctx, p)
	}
	if p.End == 0 { // only an open segment has no known end
		m.open[p.File] = 0
	}
	if _, open := m.open[p.File]; m.happen != nil && (!m.late || !open) {
		m.happen()
		if m.repeats--; m.repeats < 0 {
			m.happen = nil
		} else {
			m.open = nil
		}
	}
	return m.cluster.Admin().BackupRecords(ctx, p)
}

// until waits for the topic's description to satisfy f.
func (c *cluster) until(what string, f func(*client.TopicDescription) bool, topic string) {
	c.t.Helper()
	deadline := time.After(time.Minute)
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for {
		d, err := c.Admin().DescribeTopic(c.t.Context(), topic)
		if err != nil {
			c.t.Fatal(err)
		}
		if f(&d) {
			return
		}
		select {
		case <-deadline:
			c.t.Fatalf("%s: timed out after a minute; %+v", what, d)
		case <-tick.C:
		}
	}
}

// Retention removes the oldest segments while the log is being copied.
func TestBackupOmitsSegmentsRemovedByRetention(t *testing.T) {
	c := newCluster(t)
	c.produce(5)
	from := &moving{cluster: c, write: func() { c.produce(25) }, happen: func() {
		if _, err := c.Admin().AlterTopic(t.Context(), "orders", map[string]string{"retention-bytes": "200000"}); err != nil {
			t.Fatal(err)
		}
		c.until("retention", func(d *client.TopicDescription) bool { return d.Ranges[0].Start > 0 }, "orders")
	}}
	dir := backup.NewDir(faultfs.New(faultfs.Config{}), "/b")
	if _, err := dir.Create(t.Context(), from, archive.Config{}); err != nil {
		t.Fatal(err)
	}
	here, err := c.Fetch(t.Context(), "orders", client.FromStart())
	if err != nil {
		t.Fatal(err)
	}
	there, err := c.restored(dir).Fetch(t.Context(), "orders", client.FromStart())
	if err != nil {
		t.Fatal(err)
	}
	if n, m := len(here.Records), len(there.Records); n == 0 || n == 30 || m != n {
		t.Errorf("topic has %d of 30 records and the backup has %d, want the same partial count", n, m)
	}
}

// Compaction moves a cache's values from the oldest segments to new ones while the log is being copied. It does so in all four
// passes after which a backup would accept that retention has removed those segments.
func TestBackupIncludesValuesMovedByCompaction(t *testing.T) {
	t.Run("before the open segment is copied", func(t *testing.T) { backUpBesideCompaction(t, false) })
	t.Run("after it", func(t *testing.T) { backUpBesideCompaction(t, true) })
}

func backUpBesideCompaction(t *testing.T, late bool) {
	c := newCluster(t)
	settings := map[string]string{"segment-bytes": "65536"}
	if _, err := c.Admin().CreateTopic(t.Context(), "cache", client.TopicConfig{Type: "cache", Settings: settings}); err != nil {
		t.Fatal(err)
	}
	want := map[string]string{}
	put := func(key string) {
		t.Helper()
		value := fmt.Sprint(len(want), key)
		if _, err := c.Cache("cache").Put(t.Context(), []byte(key), append([]byte(value), bytes.Repeat([]byte{0}, 9000)...)); err != nil {
			t.Fatal(err)
		}
		want[key] = value
	}
	write := func() {
		for i := range 100 {
			put("hot")
			if i < 5 {
				put(fmt.Sprint("cold", i))
			}
		}
	}
	from := &moving{cluster: c, write: write, late: late, repeats: 3, happen: func() {
		first := uint64(0)
		c.until("a compaction", func(d *client.TopicDescription) bool {
			if first == 0 {
				first = d.Ranges[0].Segments[0].ID
				if err := c.Admin().CompactTopic(t.Context(), "cache"); err != nil {
					t.Fatal(err)
				}
			}
			return d.Ranges[0].Segments[0].ID > first
		}, "cache")
	}}
	dir := backup.NewDir(faultfs.New(faultfs.Config{}), "/b")
	if _, err := dir.Create(t.Context(), from, archive.Config{}); err != nil {
		t.Fatal(err)
	}
	if from.happen != nil {
		t.Fatal("the change during the backup was never triggered")
	}
	cache := c.restored(dir).Cache("cache")
	for key, value := range want {
		if got, _, err := cache.Get(t.Context(), []byte(key)); err != nil || string(bytes.TrimRight(got.Value, "\x00")) != value {
			t.Errorf("%s = %.20q, %v, want %s", key, got.Value, err, value)
		}
	}
}
