//go:build ci

package backup_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/cli/backup"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

func TestVersionFromAfterBackupBeginsWithGap(t *testing.T) {
	split := func(c *cluster) {
		if err := c.Admin().SplitTopic(c.t.Context(), "orders", nil); err != nil {
			c.t.Fatal(err)
		}
	}
	restart := func(c *cluster) { c.close(); c.open() }
	nothing := func(*cluster) {}
	for name, events := range map[string]struct{ before, after func(*cluster) }{
		"same epoch":          {nothing, nothing},
		"restart since":       {nothing, restart},
		"split since":         {nothing, split},
		"split just before":   {split, nothing},
		"split on both sides": {split, split},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			var versions []string
			write := func(values ...string) {
				for _, value := range values {
					if _, err := c.Produce(t.Context(), "orders", record.Record{Key: []byte("k"), Value: []byte(value)}); err != nil {
						t.Fatal(err)
					}
					got, err := c.Fetch(t.Context(), "orders", client.FromStart(), client.FilterKey([]byte("k")))
					for err == nil && (len(got.Records) == 0 || string(got.Records[len(got.Records)-1].Value) != value) {
						got, err = c.Fetch(t.Context(), "orders", client.FromCursor(got.Cursor), client.FilterKey([]byte("k")))
					}
					if err != nil {
						t.Fatal(err)
					}
					versions = append(versions, got.Version)
				}
			}
			kept := []string{"kept0", "kept1", "kept2", "kept3"}
			write(kept...)
			events.before(c)
			dir := backup.NewDir(faultfs.New(faultfs.Config{}), "/b")
			if _, err := dir.Create(t.Context(), c.Admin(), archive.Config{}); err != nil {
				t.Fatal(err)
			}
			events.after(c)
			write("lost0", "lost1")

			disk := newDisk()
			if _, err := dir.Restore(t.Context(), archive.Target{FS: disk, Path: "/data"}); err != nil {
				t.Fatal(err)
			}
			b, err := node.Open(node.Config{Dir: "/data", FS: disk})
			if err != nil {
				t.Fatal(err)
			}
			defer b.Close()
			var added []string
			for i := range 8 {
				added = append(added, fmt.Sprint("new", i))
				appendToKey(t, b, added[i])
			}

			for i, text := range versions {
				v, err := keyindex.ParseVersion(text)
				if err != nil {
					t.Fatal(err)
				}
				v.Offset++
				got, gap, err := readFromVersion(t, b, v)
				want := slices.Concat(kept[min(i+1, len(kept)):], added)
				if err != nil || gap != (i >= len(kept)) || !slices.Equal(got, want) {
					t.Errorf("after record %d: %v, gap %v, %v; want %v", i, got, gap, err, want)
				}
			}
			if _, _, err := readFromVersion(t, b, keyindex.Version{Epoch: 1 << 60}); status.CodeOf(err) != status.CursorInvalid {
				t.Errorf("a version ahead of the topic: %v, want cursor_invalid", err)
			}
		})
	}
}

// appendToKey appends a record with the key k to the topic orders.
func appendToKey(t *testing.T, b *node.Broker, value string) {
	t.Helper()
	records := batch.NewBuilder(batch.Options{})
	if err := records.Add(&batch.Record{Key: []byte("k"), Value: []byte(value)}); err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	b.Topics.Produce(topics.ProduceRequest{Topic: "orders", Batch: records.Finish()}, func(_ leader.Result, err error) { done <- err })
	if err := <-done; err != nil {
		t.Fatal(err)
	}
}

// readFromVersion reads the values of the key k from a version to the end, and reports whether there was a gap.
func readFromVersion(t *testing.T, b *node.Broker, v keyindex.Version) (values []string, gap bool, err error) {
	req := logreader.FetchRequest{Topic: "orders", Start: logreader.StartAtVersion([]byte("k"), v), Filter: logreader.Filter{Key: []byte("k")}}
	for {
		d, err := b.Logs.Fetch(t.Context(), req)
		if err != nil {
			return nil, false, err
		}
		gap = gap || d.Gap != nil
		err = d.Each(new(batch.Reader), func(r *batch.View, _ int) error {
			values = append(values, string(r.Value))
			return nil
		})
		if d.Release(); err != nil || d.AtEnd {
			return values, gap, err
		}
		req.Start = logreader.Start{Kind: logreader.StartCursor, Cursor: d.Cursor}
	}
}
