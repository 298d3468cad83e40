package node_test

import (
	"context"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/storage/objstore"
	"github.com/quirelog/quire/internal/testing/faultfs"
)

// loseTail stops the broker, damages the middle of its first segment, and lets a repair discard the rest.
func (b *tieredBroker) loseTail(fs *faultfs.FS) {
	b.t.Helper()
	g := topicT(b.t, b.Broker).Info().Ranges[0].Segments[0]
	file := fmt.Sprintf("d/segments/%016x-2.seg", uint64(g.ID))
	if err := b.Close(); err != nil {
		b.t.Fatal(err)
	}
	for bit := range 2 {
		if err := fs.FlipBit(file, int64(g.Bytes/2), uint(bit)); err != nil {
			b.t.Fatal(err)
		}
	}
	if report, err := storage.Doctor(fs, "d", true); err != nil || len(report.Findings) != 1 || report.Findings[0].Lost == 0 {
		b.t.Fatalf("repair: %+v, %v; want one segment with lost records", report, err)
	}
}

// newRepairableBroker returns a broker whose topic "t" has one sealed segment of many batches, and its disk.
func newRepairableBroker(t *testing.T, localBytes string) (*tieredBroker, *faultfs.FS) {
	b, fs := newTieredBroker(t, nil), faultfs.New(faultfs.Config{})
	b.restart(func(c *node.Config) { c.FS = fs })
	create(t, b.Broker, "t", map[string]string{"local-bytes": localBytes})
	b.want = numbers(0, 50)
	produceAll(t, b.Broker, "t", b.want)
	b.write(1)
	return b, fs
}

func TestRecordsThatRepairDiscardedAreReadFromObject(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, fs := newRepairableBroker(t, "1GiB")
		b.expectStates("u")
		b.loseTail(fs)
		b.restart(func(c *node.Config) { c.FS = fs })
		b.expectRecords()
	})
}

// uploadCounter counts the uploads of segments that were started.
type uploadCounter struct {
	objstore.Bucket
	started atomic.Int64
}

func (c *uploadCounter) Put(ctx context.Context, key string, body io.Reader) error {
	if strings.Contains(key, "/segments/") {
		c.started.Add(1)
	}
	return c.Bucket.Put(ctx, key, body)
}

func TestSegmentWithLostTailIsNotUploadedOverAndOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, fs := newRepairableBroker(t, "0")
		b.expectStates("l")
		b.loseTail(fs)
		uploads := &uploadCounter{Bucket: b.bucket}
		b.restart(func(c *node.Config) { c.FS, c.Bucket = fs, uploads })
		alterT(t, b.Broker, "local-bytes", "1GiB")
		b.write(1)
		b.expectStates("lu")
		if n := uploads.started.Load(); n != 1 {
			t.Errorf("%d uploads were started, want only that of the intact segment", n)
		}
	})
}

func TestBucketStatusFollowsChangesOfTopics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTieredBroker(t, nil)
		expect := func(topics uint32, released, backlog bool) {
			t.Helper()
			time.Sleep(tierSettle)
			s, err := b.ClusterStatus(t.Context())
			if u := s.Bucket; err != nil || u.Topics != topics || (u.ReleasedBytes > 0) != released ||
				(u.BacklogBytes > 0) != backlog || (u.BacklogSinceUs > 0) != backlog {
				t.Fatalf("got %v, %v; want %d topics, released bytes %t and backlog %t", u, err, topics, released, backlog)
			}
		}
		b.bucket.Fail(objstore.ErrUnavailable, objstore.OpPut)
		b.write(2)
		expect(1, false, true)
		b.restart(func(c *node.Config) { c.Clock = func() time.Time { return time.Now().Add(2 * time.Hour) } })
		expect(1, false, true)
		b.expectProblems("bucket_failing", "upload_backlog")
		b.bucket.Inject(nil)
		expect(1, true, false)
		if err := b.Topics.DeleteTopic(t.Context(), "t"); err != nil {
			t.Fatal(err)
		}
		expect(0, false, false)
	})
}
