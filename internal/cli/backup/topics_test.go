//go:build ci

package backup_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/cli/backup"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// topics returns the names of the cluster's topics.
func (c *cluster) topics() (names []string) {
	c.t.Helper()
	for t, err := range c.Admin().Topics(c.t.Context()) {
		if err != nil {
			c.t.Fatal(err)
		}
		names = append(names, t.Name)
	}
	return names
}

// The records of a topic that was split and merged are restored in append order, with all their fields.
func TestTopicIsRestoredInAppendOrder(t *testing.T) {
	c := newCluster(t)
	var want []record.Record
	for i := range 60 {
		r := record.Record{
			Key: fmt.Append(nil, "k", i%7), Value: fmt.Append(nil, i),
			Headers: []record.Header{{Key: record.MessageIDHeader, Value: fmt.Append(nil, "m", i)}, {Key: "h", Value: []byte{0, 255}}},
		}
		at, err := c.Produce(t.Context(), "orders", r)
		if err != nil {
			t.Fatal(err)
		}
		r.Time = at
		want = append(want, r)
		switch i {
		case 10, 20, 30:
			err = c.Admin().SplitTopic(t.Context(), "orders", nil)
		case 40:
			err = c.Admin().MergeTopic(t.Context(), "orders")
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	dir := backup.NewDir(faultfs.New(faultfs.Config{}), "/b")
	if _, err := dir.Create(t.Context(), c.Admin(), archive.Config{}); err != nil {
		t.Fatal(err)
	}
	done, err := dir.RestoreTopics(t.Context(), backup.TopicTarget{Client: c.Client, Topic: "orders", As: "again"})
	if err != nil || len(done.Topics) != 1 || done.Topics[0].Records != 60 {
		t.Fatalf("%+v, %v", done, err)
	}
	reading, err := c.Read(t.Context(), "again", client.FromStart())
	if err != nil {
		t.Fatal(err)
	}
	n := 0
	for r, err := range reading.All() {
		if err != nil {
			t.Fatal(err)
		}
		if w := want[n]; string(r.Key) != string(w.Key) || string(r.Value) != string(w.Value) || len(r.Headers) != 2 || r.Time.After(w.Time) {
			t.Errorf("record %d is %+v", n, r)
		}
		n++
	}
	if n != 60 {
		t.Errorf("%d records", n)
	}
}

// A topic that cannot be completed is deleted. One left by a killed process is deleted by the next restore.
func TestIncompleteTopicIsDeleted(t *testing.T) {
	c := newCluster(t)
	c.produce(8)
	disk := faultfs.New(faultfs.Config{})
	dir := backup.NewDir(disk, "/b")
	if _, err := dir.Create(t.Context(), c.Admin(), archive.Config{}); err != nil {
		t.Fatal(err)
	}
	ctx, cut := context.WithCancelCause(t.Context())
	enough := errors.New("enough")
	into := backup.TopicTarget{Client: c.Client, Topic: "orders", As: "again", Progress: func(_, _ uint64) { cut(enough) }}
	if _, err := dir.RestoreTopics(ctx, into); err == nil {
		t.Fatal("RestoreTopics succeeded despite the lost connection")
	}
	if got := c.topics(); !slices.Equal(got, []string{"orders"}) {
		t.Errorf("topics = %v, want only orders", got)
	}

	left, err := c.Admin().CreateTopic(t.Context(), "again", client.TopicConfig{})
	if err != nil {
		t.Fatal(err)
	}
	into.Progress = nil
	if _, err := dir.RestoreTopics(t.Context(), into); status.CodeOf(err) != status.TopicExists {
		t.Errorf("restore over an existing topic = %v, want topic_exists", err)
	}
	note, err := disk.Create("/b/restoring/"+left.ID, vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	_ = note.Close()
	done, err := dir.RestoreTopics(t.Context(), into)
	if err != nil || strings.Join(done.Deleted, " ") != "again" || done.Topics[0].Records != 8 {
		t.Errorf("restore after a killed restore = %+v, %v", done, err)
	}
}
