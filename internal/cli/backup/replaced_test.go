//go:build ci

package backup_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/broker/cut"
	"github.com/quirelog/quire/internal/cli/backup"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/storage/objstore"
	"github.com/quirelog/quire/internal/testing/faultbucket"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/record"
)

func newCompacted(t *testing.T, bucket objstore.Bucket) *cluster {
	return newInMemory(t, bucket, "partitions", "1", "compact", "true", "compact-within", "1s")
}

// putPadded writes large records, each of which has the first letter of its text as its key.
func (c *cluster) putPadded(texts ...string) {
	for _, text := range texts {
		value := append([]byte(text+" "), make([]byte, 20_000)...)
		_, _ = rand.Read(value[len(text)+1:])
		if _, err := c.Produce(c.t.Context(), "orders", record.Record{Key: value[:1], Value: value}); err != nil {
			c.t.Error(err)
		}
	}
}

// paddedTexts returns the texts of putPadded that a topic has, sorted.
func paddedTexts(t *testing.T, c *client.Client) string {
	t.Helper()
	var texts []string
	for from := client.FromStart(); ; {
		page, err := c.Fetch(t.Context(), "orders", from)
		must(t, err)
		if from = client.FromCursor(page.Cursor); len(page.Records) == 0 {
			slices.Sort(texts)
			return strings.Join(texts, " ")
		}
		for _, r := range page.Records {
			text, _, _ := strings.Cut(string(r.Value), " ")
			texts = append(texts, text)
		}
	}
}

func (c *cluster) awaitTexts(want string) {
	c.t.Helper()
	for began := time.Now(); paddedTexts(c.t, c.Client) != want; <-time.After(time.Second) {
		if time.Since(began) > 2*time.Minute {
			c.t.Fatalf("the topic has %s, want %s", paddedTexts(c.t, c.Client), want)
		}
	}
}

func bucketHas(b *faultbucket.Bucket, text string) bool {
	return slices.ContainsFunc(b.Keys(""), func(key string) bool { return bytes.Contains(b.Bytes(key), []byte(text)) })
}

// A backup accepts a trim from its fourth cut on. It must not accept a replacement however many cuts that takes.
func TestReplacedSegmentIsNotTakenForRetention(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCompacted(t, nil)
		c.putPadded("a0", "b0", "c0")
		virtual.Sleep(time.Minute)
		version := 0
		supersede := func() {
			version++
			c.putPadded(fmt.Sprint("c", version))
			c.awaitTexts(fmt.Sprint("a0 b0 c", version))
			<-time.After(10 * time.Second)
		}
		there, done := c.backUpWhile(slices.Repeat([]func(){supersede}, 6)...)
		if got, want := paddedTexts(t, there), "a0 b0 c6"; got != want || done.Partial() {
			t.Errorf("the backup has %q, want %q; stale: %v", got, want, done.Stale)
		}
	})
}

func TestBackupFollowsOpenSegmentThatIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCompacted(t, nil)
		c.putPadded("a0", "b0")
		there, _ := c.backUpWhile(func() {
			c.putPadded("b1")
			c.awaitTexts("a0 b1")
		})
		if got := paddedTexts(t, there); got != "a0 b1" {
			t.Errorf("the backup has %q", got)
		}
	})
}

func TestSlowBackupConvergesUnderCompaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newInMemory(t, nil, "partitions", "4", "compact", "true", "compact-within", "1s")
		cold := strings.Split("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrst", "")
		c.putPadded(cold...)
		var stop atomic.Bool
		var writer sync.WaitGroup
		writer.Go(func() {
			for ; !stop.Load(); <-time.After(3 * time.Second) {
				c.putPadded("x", "y", "z")
			}
		})
		dir := backup.NewDir(newDisk(), "/b")
		done, err := dir.Create(t.Context(), c.Admin(), archive.Config{Rate: 100_000})
		stop.Store(true)
		writer.Wait()
		if err != nil || done.Partial() || done.Copied > 2*done.Bytes {
			t.Fatalf("copied %d bytes for %d; stale: %v, error: %v", done.Copied, done.Bytes, done.Stale, err)
		}
		startRestored(t, dir).awaitTexts(strings.Join(cold, " ") + " x y z")
	})
}

func TestIncrementalBackupDropsReplacedSegments(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, bucket := newCompacted(t, nil), faultbucket.New()
		dir := backup.InBucket(bucket)
		c.putPadded("a-superseded", "b0", "c0", "d0", "e0", "f0", "g0", "h0", "i0")
		create(t, dir, c, archive.Config{})
		c.putPadded("a1")
		const want = "a1 b0 c0 d0 e0 f0 g0 h0 i0"
		c.awaitTexts(want)
		if done := create(t, dir, c, archive.Config{}); done.Copied >= done.Bytes || len(problems(t, dir)) > 0 || !bucketHas(bucket, "superseded") {
			t.Errorf("copied %d of %d bytes; problems: %v", done.Copied, done.Bytes, problems(t, dir))
		}
		if create(t, dir, c, archive.Config{Keep: 1}); bucketHas(bucket, "superseded") {
			t.Error("pruning has kept the replaced segment")
		}
		if got := paddedTexts(t, startRestored(t, dir).Client); got != want {
			t.Errorf("the backup has %q", got)
		}
	})
}

func TestReplacementCausesManifestAndPurgeRemovesOlderOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bucket := faultbucket.New()
		c := newInMemory(t, bucket, "partitions", "1", "compact", "true", "compact-within", "3m", "compact-after", "3m", "segment-age", "1s")
		c.putPadded("a-superseded", "a1")
		virtual.Sleep(3 * time.Minute)
		c.awaitTexts("a1")
		virtual.Sleep(time.Minute + time.Second)
		checkRecovery := func() {
			if there, _ := recoverFrom(t, copyBucket(bucket), true); paddedTexts(t, there.Client) != "a1" {
				t.Errorf("the newest manifest has %q", paddedTexts(t, there.Client))
			}
		}
		checkRecovery()
		cutoff := ident.TimestampOf(time.Now())
		purged := func() bool {
			done, _ := c.node.Manifests.Purge(t.Context(), cutoff)
			return done
		}
		bucket.Inject(func(op objstore.Op, key string) (f faultbucket.Fault) {
			if op == objstore.OpDelete && strings.Contains(key, "/pieces/") {
				f.Kind = objstore.ErrUnavailable
			}
			return f
		})
		purged()
		if virtual.Sleep(2 * time.Second); purged() || !bucketHas(bucket, "superseded") {
			t.Fatal("the purge is done although no piece can be deleted")
		}
		bucket.Inject(nil)
		if virtual.Sleep(20 * time.Second); !purged() || bucketHas(bucket, "superseded") {
			t.Fatalf("done: %t, with the objects %q", purged(), bucket.Keys(""))
		}
		checkRecovery()
	})
}

func TestUnfinishedErasureContinuesAfterRestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, bucket := newInMemory(t, nil, "segment-age", "1s"), faultbucket.New()
		c.putPadded("a", "x-secret")
		virtual.Sleep(5 * time.Second)
		dir := backup.InBucket(bucket)
		_, err := dir.Repository.Create(t.Context(), erasingSource{c.node.Manifests}, archive.Config{})
		if must(t, err); !bucketHas(bucket, "secret") {
			t.Fatal("the backup lacks the record")
		}
		startRestored(t, dir).awaitTexts("a")
		running := openInMemory(t, newDisk(), nil)
		_, err = dir.RestoreTopics(t.Context(), backup.TopicTarget{Client: running.Client})
		if must(t, err); paddedTexts(t, running.Client) != "a" {
			t.Errorf("the restored topic has %q", paddedTexts(t, running.Client))
		}
	})
}

// erasingSource takes cuts in which an erasure of the key x has just been requested.
type erasingSource struct{ archive.Source }

func (s erasingSource) Cut(ctx context.Context) (*cut.Cut, error) {
	taken, err := s.Source.Cut(ctx)
	if err != nil {
		return nil, err
	}
	name, _ := catalog.ParseName("orders")
	t, _ := taken.State.Lookup(name)
	_, err = taken.State.Apply(catalog.EraseKeys{
		Topic: t.ID, Token: ident.NewIncarnation(), Requested: ident.TimestampOf(time.Now()), Keys: []catalog.KeyDigest{catalog.DigestKey(t.ID, []byte("x"))},
	})
	return taken, err
}

func TestRestoreKeepsAddedAndCompactedPartitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dir := newCompacted(t, nil), backup.NewDir(newDisk(), "/b")
		c.putPadded("a0", "b0", "a1")
		create(t, dir, c, archive.Config{})
		_, err := c.Admin().AlterTopic(t.Context(), "orders", map[string]string{"partitions": "3"})
		must(t, err)
		c.putPadded("c0", "d0", "e0", "c1")
		c.awaitTexts("a1 b0 c1 d0 e0")
		if create(t, dir, c, archive.Config{}); len(problems(t, dir)) > 0 {
			t.Error(problems(t, dir))
		}
		there := startRestored(t, dir)
		if !slices.Equal(partitionContents(t, there, "orders"), partitionContents(t, c, "orders")) {
			t.Error("the restored partitions differ")
		}
		there.putPadded("d1")
		there.awaitTexts("a1 b0 c1 d1 e0")
	})
}
