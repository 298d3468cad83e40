//go:build ci

package node_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/storage/objstore"
	"github.com/quirelog/quire/internal/testing/faultbucket"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/internal/testing/virtual"
)

// loseTail stops the broker, damages the middle of its first segment, and lets a repair discard the rest.
func (b *tieredBroker) loseTail(fs *faultfs.FS) {
	b.t.Helper()
	b.loseFrom(fs, int64(topicT(b.t, b.Broker).Info().Ranges[0].Segments[0].Bytes/2))
}

// loseFrom is like loseTail, but damages the given byte of the segment's file.
func (b *tieredBroker) loseFrom(fs *faultfs.FS, at int64) {
	b.t.Helper()
	g := topicT(b.t, b.Broker).Info().Ranges[0].Segments[0]
	file := fmt.Sprintf("d/segments/%016x-2.seg", uint64(g.ID))
	if err := b.Close(); err != nil {
		b.t.Fatal(err)
	}
	for bit := range 2 {
		if err := fs.FlipBit(file, at, uint(bit)); err != nil {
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

func TestSegmentWithLostTailIsTiered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, fs := newRepairableBroker(t, "0")
		b.expectStates("l")
		b.loseTail(fs)
		onDisk := func(c *node.Config) { c.FS = fs }
		b.restart(onDisk)
		b.write(2)
		want, wantGap := readForward(t, b.Broker, logreader.FetchRequest{})
		if len(want) <= 10 || wantGap.Reason != logreader.GapLost {
			t.Fatalf("the repair left %d records and the gap %+v, want a part of the first segment", len(want), wantGap)
		}
		backward := itemValues(readBackward(t, b.Broker, logreader.BackwardRequest{Before: topicEnd}))
		expectSameRecords := func(b *node.Broker) {
			t.Helper()
			got, gap := readForward(t, b, logreader.FetchRequest{})
			if same(t, got, want); gap != wantGap {
				t.Errorf("got the gap %+v, want %+v", gap, wantGap)
			}
			same(t, itemValues(readBackward(t, b, logreader.BackwardRequest{Before: topicEnd})), backward)
		}
		alterT(t, b.Broker, "local-bytes", "1GiB")
		b.expectStates("uuu")
		expectSameRecords(b.Broker)
		alterT(t, b.Broker, "local-bytes", "1")
		b.expectStates("rru")
		b.restart(onDisk)
		expectSameRecords(b.Broker)
		b.expectProblems()

		// A backup copies the surviving part, and a recovery reads or downloads it.
		manifests, backups := b.Manifests, archive.InBucket(faultbucket.New())
		if done, err := backups.Create(t.Context(), manifests, archive.Config{}); err != nil || len(done.Lost) != 1 {
			t.Errorf("the backup reports the lost tails %+v and %v, want one", done.Lost, err)
		}
		defer runManifests(t, manifests, time.Minute)()
		virtual.Sleep(tierSettle)
		for _, download := range []bool{false, true} {
			expectSameRecords(recoverBroker(t, b.bucket, b.BucketRecord().Owner, download))
		}
	})
}

func TestSegmentWithoutSurvivingRecordsIsTiered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, fs := newRepairableBroker(t, "0")
		b.loseFrom(fs, 102) // in the first batch, after the header of 101 bytes
		onDisk := func(c *node.Config) { c.FS = fs }
		b.restart(onDisk)
		lost := len(b.want)
		b.write(1)
		alterT(t, b.Broker, "local-bytes", "1")
		b.expectStates("ru")
		if o := topicT(t, b.Broker).Info().Ranges[0].Segments[0].Object; o.IndexAt != 0 {
			t.Fatalf("the object has %d bytes of batches, want none", o.IndexAt)
		}
		b.restart(onDisk)
		got, gap := readForward(t, b.Broker, logreader.FetchRequest{})
		if same(t, got, b.want[lost:]); gap.Reason != logreader.GapLost {
			t.Errorf("got the gap %+v, want lost records", gap)
		}
	})
}

func TestBucketStatusFollowsChangesOfTopics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTieredBroker(t, nil)
		expect := func(topics uint32, released, backlog bool) {
			t.Helper()
			virtual.Sleep(tierSettle)
			s, err := b.Health.ClusterStatus(t.Context())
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
		if err := b.Topics.Admin().DeleteTopic(t.Context(), "t"); err != nil {
			t.Fatal(err)
		}
		expect(0, false, false)
	})
}
