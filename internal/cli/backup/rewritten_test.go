//go:build ci

package backup_test

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/redisstreams"
	"github.com/quirelog/quire/internal/cli/backup"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// newRewritingCluster returns a cluster whose Redis streams are rewritten after the open segment has been copied. The
// older segments then disappear. Retention that is switched on for a moment stands in for the trim.
func newRewritingCluster(t *testing.T) *moving {
	const topic = catalog.RedisStreamTopic
	c := newCluster(t)
	settings := map[string]string{"segment-bytes": "65536", "key-index": "true"}
	if _, err := c.Admin().CreateTopic(t.Context(), topic, client.TopicConfig{Settings: settings}); err != nil {
		t.Fatal(err)
	}
	produce := func(key string, n int) {
		for range n {
			if _, err := c.Produce(t.Context(), topic, record.Record{Key: []byte(key), Value: make([]byte, 20_000)}); err != nil {
				t.Fatal(err)
			}
		}
	}
	retain := func(bytes string) {
		if _, err := c.Admin().AlterTopic(t.Context(), topic, map[string]string{"retention-bytes": bytes}); err != nil {
			t.Fatal(err)
		}
	}
	return &moving{cluster: c, late: true, write: func() { produce("original", 20) }, happen: func() {
		produce("copy", 1)
		retain("100000")
		c.until("a trim", func(d *client.TopicDescription) bool { return d.Ranges[0].Start > 0 }, topic)
		retain("0")
	}}
}

func TestBackupIncludesRewrittenRedisStreams(t *testing.T) {
	from := newRewritingCluster(t)
	dir := backup.NewDir(faultfs.New(faultfs.Config{}), "/b")
	if _, err := dir.Create(t.Context(), from, archive.Config{}); err != nil {
		t.Fatal(err)
	}
	got, err := from.restored(dir).Fetch(t.Context(), catalog.RedisStreamTopic, client.FromStart())
	if n := len(got.Records); err != nil || n == 0 || string(got.Records[n-1].Key) != "copy" {
		t.Errorf("the backup has %d records and does not end with the copy: %v", n, err)
	}
}

// olderCommand sends the requests of a release that takes every missing segment of a log for one that has expired.
type olderCommand struct {
	*moving
	err error // the first error of BackupRecords
}

func (o *olderCommand) BackupRecords(ctx context.Context, p client.BackupPart) (client.BackupRecords, error) {
	p.FollowsRewrites = false
	res, err := o.moving.BackupRecords(ctx, p)
	o.err = cmp.Or(o.err, err)
	return res, err
}

func TestOlderBackupFailsIfRedisStreamsMove(t *testing.T) {
	from, dir := &olderCommand{moving: newRewritingCluster(t)}, backup.NewDir(newDisk(), "/b")
	_, err := dir.Create(t.Context(), from, archive.Config{}) // unlike that release, it takes another cut, in which nothing moves
	must(t, err)
	if status.CodeOf(from.err) != status.NotSupported {
		t.Errorf("got %v, want not_supported", from.err)
	}
}

// fillRedisStreams creates streams with groups and deleted entries, and enough dead entries to be worth reclaiming.
func fillRedisStreams(s *server) {
	for i := range 30 { // too large for one step of a rewrite
		s.redis(fmt.Sprintf("XADD events %d-1 f %s", i+1, strings.Repeat("y", 10<<10)))
	}
	native := record.Record{Key: []byte("events"), Value: []byte("native")}
	_, err := dial(s.t, s.nativeAddr).Produce(s.t.Context(), catalog.RedisStreamTopic, native)
	must(s.t, err)
	for _, command := range []string{
		"XGROUP CREATE events g 0", "XREADGROUP GROUP g ada COUNT 5 STREAMS events >", "XDEL events 2-1", "XACK events g 1-1",
		"XGROUP CREATE empty g $ MKSTREAM", "XADD deleted 9-9 f v", "DEL deleted",
	} {
		s.redis(command)
	}
	for range 40 {
		s.redis("XADD capped MAXLEN 1 * f " + strings.Repeat("x", 40<<10))
	}
}

func describeRedisStreams(s *server) string {
	all := s.redis("EXISTS deleted")
	for _, key := range []string{"empty", "events", "capped"} {
		all += "\n" + s.redis("XINFO STREAM "+key+" FULL COUNT 0")
	}
	return strings.NewReplacer(strings.Repeat("x", 40<<10), "x", strings.Repeat("y", 10<<10), "y").Replace(all)
}

// reclaimRedisStreams reclaims the space of the streams on the disk of a stopped broker, in virtual time.
func reclaimRedisStreams(t *testing.T, disk *faultfs.FS) {
	synctest.Test(t, func(t *testing.T) {
		b, err := node.Open(node.Config{Dir: "/data", FS: disk, Store: storage.Config{JournalFileBytes: 1 << 20}})
		must(t, err)
		t.Cleanup(func() { must(t, b.Close()) })
		go redisstreams.New(t.Context(), redisstreams.Config{Broker: b.Streams}).Run()
		virtual.Sleep(30 * time.Second)
		log, err := b.Topics.Lookup(catalog.RedisStreamTopic)
		must(t, err)
		if log.Info().Ranges[0].Start == 0 {
			t.Fatal("the topic was not trimmed")
		}
	})
}

func TestRestoreKeepsReclaimedRedisStreams(t *testing.T) {
	source, want := newDisk(), ""
	t.Run("fill", func(t *testing.T) {
		s := serve(t, source, false, 0)
		fillRedisStreams(s)
		want = describeRedisStreams(s)
	})
	reclaimRedisStreams(t, source)
	from, dir := serve(t, source, false, 0), backup.NewDir(newDisk(), "/b")
	_, err := dir.Create(t.Context(), dial(t, from.nativeAddr).Admin(), archive.Config{})
	must(t, err)

	disk := newDisk()
	_, err = dir.Restore(t.Context(), archive.Target{FS: disk, Path: "/data"})
	must(t, err)
	restored, imported := serve(t, disk, false, 0), serve(t, newDisk(), false, 0)
	_, err = dir.RestoreTopics(t.Context(), backup.TopicTarget{Client: dial(t, imported.nativeAddr)})
	must(t, err)
	for name, s := range map[string]*server{"source": from, "new directory": restored, "running broker": imported} {
		if got := describeRedisStreams(s); got != want {
			t.Errorf("%s: got %s\nwant %s", name, got, want)
		}
	}
}
