//go:build ci

package node_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/testing/virtual"
)

// keyFollower follows a cache from its end, and keeps the set of its keys.
type keyFollower struct {
	t             *testing.T
	b             *node.Broker
	topic, cursor string
	keys          map[string]bool
}

func followKeys(t *testing.T, b *node.Broker, topic string) *keyFollower {
	_, cursor := readAll(t, b, topic, logreader.Start{Kind: logreader.StartEnd}, 0)
	return &keyFollower{t, b, topic, cursor, map[string]bool{}}
}

func (f *keyFollower) catchUp() {
	f.t.Helper()
	for atEnd := false; !atEnd; {
		d, err := f.b.Logs.Fetch(f.t.Context(), logreader.FetchRequest{Topic: f.topic, Start: logreader.Start{Kind: logreader.StartCursor, Cursor: f.cursor}})
		if err != nil || d.Gap != nil {
			f.t.Fatalf("gap %v, error %v", d.Gap, err)
		}
		each(f.t, d, func(v *batch.View) {
			if f.keys[string(v.Key)] = true; keyindex.IsEviction(v) {
				delete(f.keys, string(v.Key))
			}
		})
		f.cursor, atEnd = d.Cursor, d.AtEnd
		d.Release()
	}
}

func TestRetentionReportsRemovedKeysAsEvictions(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		b := c.nodes[0].Broker
		if _, err := b.Tenants.CreateTopic(t.Context(), "t", catalog.Cache, map[string]string{"retention-age": "3s"}); err != nil {
			t.Fatal(err)
		}
		follower := followKeys(t, b, "t")
		for i := range 20 {
			put(t, b, "t", scatteredKey(i), "v")
		}
		if follower.catchUp(); len(follower.keys) != 20 {
			t.Fatalf("the reader has %d keys", len(follower.keys))
		}
		// Both children depend on the parent's segment.
		if err := b.Topics.Admin().SplitTopic(t.Context(), "t", nil); err != nil {
			t.Fatal(err)
		}
		eventually(t, "retention", func() bool { return value(t, c.nodes[1].Broker, "t", scatteredKey(19)) == "-" })
		virtual.Sleep(time.Second)
		if follower.catchUp(); len(follower.keys) > 0 {
			t.Errorf("the reader keeps %d keys that retention has removed", len(follower.keys))
		}
	})
}

// The tombstones here are larger than the values. If they counted against the limit, they would push out all keys.
func TestRetentionByBytesKeepsNewestKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := open(t, vfs.NewMem())
		settings := map[string]string{"retention-bytes": "256KiB", "segment-bytes": "64KiB"}
		if _, err := b.Tenants.CreateTopic(t.Context(), "t", catalog.Cache, settings); err != nil {
			t.Fatal(err)
		}
		follower := followKeys(t, b, "t")
		const keys, perBatch = 4000, 100
		key := func(i int) string { return fmt.Sprint(i, strings.Repeat("k", 100)) }
		for i := 0; i < keys; i += perBatch {
			puts := batch.NewBuilder(batch.Options{})
			for j := range perBatch {
				if err := puts.Add(&batch.Record{Key: []byte(key(i + j)), Time: 1}); err != nil {
					t.Fatal(err)
				}
			}
			done := make(chan error, 1)
			b.Topics.Produce(topics.ProduceRequest{Topic: "t", Batch: puts.Finish()}, func(_ leader.Result, err error) { done <- err })
			if err := <-done; err != nil {
				t.Fatal(err)
			}
			follower.catchUp()
		}
		for range 100 {
			virtual.Sleep(10 * time.Millisecond)
			follower.catchUp()
		}
		for i := range keys {
			if stored := value(t, b, "t", key(i)) != "-"; stored != follower.keys[key(i)] {
				t.Fatalf("key %d: stored is %v, but the reader disagrees", i, stored)
			}
		}
		if n := len(follower.keys); n < 2000 || n > 3500 {
			t.Errorf("%d keys of about 110 bytes remain under a limit of 256 KiB", n)
		}
	})
}
