//go:build ci

package backup_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/cli/backup"
	"github.com/quirelog/quire/internal/server/daemon"
	"github.com/quirelog/quire/internal/storage/objstore"
	"github.com/quirelog/quire/internal/testing/faultbucket"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

// newTiered returns a broker whose 20 records are mostly in the bucket, and which has written a recovery manifest since.
func newTiered(t *testing.T) (*cluster, *faultbucket.Bucket) {
	t.Helper()
	bucket := faultbucket.New()
	c := newInMemory(t, bucket, "local-bytes", "1")
	c.produce(20)
	virtual.Sleep(2 * time.Minute)
	if n := len(tieredKeys(bucket)); n < 3 {
		t.Fatalf("the bucket has %d tiered segments, want several", n)
	}
	return c, bucket
}

func tieredKeys(bucket *faultbucket.Bucket) []string {
	return slices.DeleteFunc(bucket.Keys(""), func(key string) bool { return !strings.Contains(key, "/segments/") })
}

// recoverFrom starts a new cluster from the manifests of the most recently active one.
func recoverFrom(t *testing.T, bucket objstore.Bucket, download bool) (*cluster, archive.Restored) {
	t.Helper()
	clusters, err := archive.ListRecoverable(t.Context(), bucket)
	must(t, err)
	disk := newDisk()
	done, err := archive.RecoveryOf(bucket, clusters[0].Owner).Restore(t.Context(), archive.Target{FS: disk, Path: "/data", Download: download})
	must(t, err)
	if download {
		bucket = nil
	}
	return openInMemory(t, disk, bucket), done
}

func (c *cluster) checkBucket(deleteOrphans bool) client.BucketReport {
	c.t.Helper()
	report, err := c.Admin().CheckBucket(c.t.Context(), client.BucketCheck{DeleteOrphans: deleteOrphans})
	must(c.t, err)
	return report
}

func TestRecoveryServesTieredHistoryWithoutDownloadingIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, bucket := newTiered(t)
		c.produce(1) // the last segment of a range is downloaded, so it must not be a tiered one
		ctx := t.Context()
		_, err := c.Admin().CreateTopic(ctx, "prices", client.TopicConfig{Type: "cache"})
		must(t, err)
		_, err = c.Cache("prices").Put(ctx, []byte("apple"), []byte("3"))
		must(t, err)
		member, err := c.Group("orders", "g").Join(ctx)
		must(t, err)
		c.take(member, 4)
		jobs, err := c.Queue("orders", "q").Claim(ctx, 1)
		must(t, err)
		must(t, c.Queue("orders", "q").Ack(ctx, jobs[0].Receipt))
		page, err := c.Fetch(ctx, "orders", client.FromStart(), client.FetchMaxRecords(2))
		must(t, err)
		virtual.Sleep(time.Minute + time.Second)
		c.close()

		bucket.Inject(func(op objstore.Op, key string) faultbucket.Fault {
			if op == objstore.OpRead && strings.Contains(key, "/segments/") {
				t.Errorf("the recovery read %s", key)
			}
			return faultbucket.Fault{}
		})
		there, done := recoverFrom(t, bucket, false)
		there.n = c.n
		there.produce(1)
		if bucket.Inject(nil); done.TieredBytes == 0 {
			t.Error("no segment stayed in the bucket")
		}
		there.checkOrders("orders", client.FromStart(), 0, 22)
		there.checkOrders("orders", client.FromCursor(page.Cursor), 2, 22)
		if item, _, err := there.Cache("prices").Get(ctx, []byte("apple")); err != nil || string(item.Value) != "3" {
			t.Errorf("the cache has %q, %v", item.Value, err)
		}
		if group, err := there.Group("orders", "g").Describe(ctx); err != nil || group.Lag.Records != 18 {
			t.Errorf("the group lags by %d records, want 18: %v", group.Lag.Records, err)
		}
		if jobs, err := there.Queue("orders", "q").Claim(ctx, 1); err != nil || len(jobs) != 1 || !strings.HasPrefix(string(jobs[0].Value), "1 ") {
			t.Errorf("the queue does not continue with record 1: %d records, %v", len(jobs), err)
		}

		// The recovered cluster can be recovered in turn, with objects of two owners.
		there.produce(8)
		virtual.Sleep(2 * time.Minute)
		there.close()
		again, _ := recoverFrom(t, bucket, false)
		again.checkOrders("orders", client.FromStart(), 0, 30)
	})
}

func TestOriginalAndRecoveredClusterKeepEachOthersObjects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		original, bucket := newTiered(t)
		clusters, err := archive.ListRecoverable(t.Context(), bucket)
		must(t, err)
		disk := newDisk()
		_, err = archive.RecoveryOf(bucket, clusters[0].Owner).Restore(t.Context(), archive.Target{FS: disk, Path: "/data"})
		must(t, err)
		must(t, original.Admin().DeleteTopic(t.Context(), "orders"))
		virtual.Sleep(testGrace + 3*time.Minute)
		heir := openInMemory(t, disk, bucket)
		virtual.Sleep(2 * time.Second)
		heir.checkOrders("orders", client.FromStart(), 0, 20)
		if _, err := heir.Admin().AdoptBucket(t.Context(), client.BucketAdoption{}); status.CodeOf(err) != status.ConditionFailed {
			t.Fatalf("adopting the objects of a running cluster: %v", err)
		}
		report := heir.checkBucket(true)
		if len(report.Others) != 1 || report.Others[0].Inherited == 0 || report.Missing+report.Orphans != 0 {
			t.Fatalf("before the adoption: %+v", report)
		}

		original.close()
		virtual.Sleep(archive.ActiveWithin)
		adopted, err := heir.Admin().AdoptBucket(t.Context(), client.BucketAdoption{})
		if err != nil || !slices.Equal(adopted, []string{report.Others[0].Owner}) {
			t.Fatalf("adopted %v, %v", adopted, err)
		}
		if report := heir.checkBucket(true); report.Deleted == 0 || len(bucket.Keys("recovery/"+adopted[0])) > 0 {
			t.Errorf("the original's recovery manifests were not deleted: %+v", report)
		}
		heir.checkOrders("orders", client.FromStart(), 0, 20)
		// The original may only be paused, so the marker stays as long as the objects are needed.
		virtual.Sleep(2 * time.Minute)
		if markers := bucket.Keys(adopted[0] + "/heirs/"); len(markers) != 1 {
			t.Errorf("markers after the adoption: %q, want one", markers)
		}
		must(t, heir.Admin().DeleteTopic(t.Context(), "orders"))
		virtual.Sleep(testGrace + 5*time.Minute)
		if markers := bucket.Keys(adopted[0] + "/heirs/"); len(markers) > 0 {
			t.Errorf("markers remain after their objects were deleted: %q", markers)
		}
		if keys := tieredKeys(bucket); len(keys) > 0 {
			t.Errorf("objects remain after the grace period: %q", keys)
		}
	})
}

func TestBackupAndDownloadDoNotDependOnTieredObjects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, bucket := newTiered(t)
		dir := backup.InBucket(faultbucket.New())
		create(t, dir, c, archive.Config{})
		c.close()
		there, _ := recoverFrom(t, bucket, true)
		if markers := slices.IndexFunc(bucket.Keys(""), func(key string) bool { return strings.Contains(key, "/heirs/") }); markers >= 0 {
			t.Error("a recovery that downloads everything left a marker")
		}
		bucket.Fail(objstore.ErrUnavailable)
		there.checkOrders("orders", client.FromStart(), 0, 20)
		checkRestore(t, dir, "", 20)
		plain := openInMemory(t, newDisk(), nil)
		done, err := dir.RestoreTopics(t.Context(), backup.TopicTarget{Client: plain.Client})
		if want := (archive.Setting{Topic: "orders", Name: "local-bytes", Value: "1"}); err != nil || !slices.Equal(done.Topics[0].Later, []archive.Setting{want}) {
			t.Errorf("into a cluster without a bucket: %+v, %v", done, err)
		}
		plain.checkOrders("orders", client.FromStart(), 0, 20)
	})
}

func TestRecoveryManifestsResumeAfterOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, bucket := newTiered(t)
		bucket.Fail(objstore.ErrUnavailable)
		c.produce(5)
		began := time.Now()
		if _, err := c.Admin().CheckBucket(t.Context(), client.BucketCheck{}); status.CodeOf(err) != status.Unavailable || time.Since(began) > 0 {
			t.Errorf("a check during the outage returned %v after %v, want unavailable at once", err, time.Since(began))
		}
		virtual.Sleep(3 * time.Minute)
		during, _ := recoverFrom(t, copyBucket(bucket), false)
		during.checkOrders("orders", client.FromStart(), 0, 20)
		bucket.Inject(nil)
		virtual.Sleep(time.Minute + time.Second)
		after, _ := recoverFrom(t, copyBucket(bucket), false)
		after.checkOrders("orders", client.FromStart(), 0, 25)
	})
}

func TestCheckFindsMissingAndOrphanedObjects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, bucket := newTiered(t)
		keys, clean := tieredKeys(bucket), c.checkBucket(false)
		if clean.Objects != uint64(len(keys)) || len(clean.Findings) > 0 || clean.Manifest.IsZero() {
			t.Fatalf("an intact bucket with %d objects: %+v", len(keys), clean)
		}
		orphan, foreign := clean.Owner+"/segments/00/7-late", strings.Repeat("ab", 16)+"/segments/00/7-other"
		for _, key := range []string{orphan, foreign, "manifests/of-a-backup", keys[1]} {
			bucket.Set(key, []byte("x"))
		}
		bucket.Remove(keys[0])
		report := c.checkBucket(false)
		var got []string
		for _, f := range report.Findings {
			got = append(got, f.Kind+" "+f.Key+" "+f.Topic)
		}
		want := []string{"missing " + keys[0] + " orders", "wrong_size " + keys[1] + " orders", "orphan " + orphan + " "}
		if !slices.Equal(got, want) || len(report.Others) != 1 || bucket.Bytes(orphan) == nil {
			t.Errorf("got %q and other owners %v, want %q and one", got, report.Others, want)
		}

		marker := clean.Owner + "/heirs/" + strings.Repeat("ab", 16)
		bucket.Set(marker, nil)
		if _, err := c.Admin().CheckBucket(t.Context(), client.BucketCheck{DeleteOrphans: true}); status.CodeOf(err) != status.ConditionFailed {
			t.Errorf("deleting orphans that a recovered cluster may need: %v", err)
		}
		bucket.Remove(marker)
		before := len(bucket.Keys(""))
		if c.checkBucket(true); bucket.Bytes(orphan) != nil || len(bucket.Keys("")) != before-1 {
			t.Errorf("want only the orphan deleted, got %q", bucket.Keys(""))
		}
	})
}

// Segments are uploaded and retired between the start of a check and its listing.
func TestCheckIgnoresConcurrentChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, bucket := newTiered(t)
		bucket.Inject(func(op objstore.Op, key string) faultbucket.Fault {
			if op == objstore.OpList && key == "" {
				return faultbucket.Fault{Delay: testGrace + 3*time.Minute}
			}
			return faultbucket.Fault{}
		})
		before, done := tieredKeys(bucket), make(chan struct{})
		go func() {
			defer close(done)
			if report, err := c.Admin().CheckBucket(t.Context(), client.BucketCheck{DeleteOrphans: true}); err != nil || len(report.Findings) > 0 {
				t.Errorf("got %+v, %v", report, err)
			}
		}()
		synctest.Wait()
		_, err := c.Admin().TrimTopic(t.Context(), "orders", client.FromEnd())
		must(t, err)
		c.produce(10)
		<-done
		if bucket.Bytes(before[0]) != nil && bucket.Bytes(before[1]) != nil {
			t.Error("nothing was deleted during the check")
		}
		c.checkOrders("orders", client.FromStart(), 20, 30)
	})
}

func TestAdoptResolvesContestedOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, bucket := newTiered(t)
		old := c.checkBucket(false).Owner
		synctest.Wait() // a move of the fence that is due at this instant would overwrite the copy's value
		bucket.Set(old+"/fence", []byte("written by a copy of the disks"))
		virtual.Sleep(2 * time.Minute)
		manifests := len(bucket.Keys("recovery/"))
		c.produce(1)
		virtual.Sleep(2 * time.Minute)
		if !c.checkBucket(false).Contested || len(bucket.Keys("recovery/")) != manifests {
			t.Fatal("the cluster is not contested, or still writes recovery manifests")
		}
		if _, err := c.Admin().AdoptBucket(t.Context(), client.BucketAdoption{}); status.CodeOf(err) != status.ConditionFailed {
			t.Fatalf("without force: %v", err)
		}
		_, err := c.Admin().AdoptBucket(t.Context(), client.BucketAdoption{Force: true})
		must(t, err)
		virtual.Sleep(2 * time.Minute)
		if report := c.checkBucket(false); report.Contested || report.Owner == old || report.Manifest.IsZero() || len(report.Others) > 0 {
			t.Errorf("after the adoption: %+v", report)
		}
	})
}

func TestAdoptFindsOriginalWithoutTieredData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bucket := faultbucket.New()
		neighbour := newInMemory(t, bucket)
		virtual.Sleep(2 * time.Second)
		unrelated := neighbour.checkBucket(false).Owner
		neighbour.close()
		original := newInMemory(t, bucket)
		original.produce(3)
		virtual.Sleep(2 * time.Minute)
		old := original.checkBucket(false).Owner
		heir, _ := recoverFrom(t, bucket, false)
		virtual.Sleep(5 * time.Second)
		if _, err := heir.Admin().AdoptBucket(t.Context(), client.BucketAdoption{}); status.CodeOf(err) != status.ConditionFailed {
			t.Fatalf("adopting the objects of a running cluster: %v", err)
		}
		original.close()
		virtual.Sleep(archive.ActiveWithin)
		for _, want := range [][]string{{old}, nil} {
			if got, err := heir.Admin().AdoptBucket(t.Context(), client.BucketAdoption{}); err != nil || !slices.Equal(got, want) {
				t.Fatalf("adopted %v, %v; want %v", got, err, want)
			}
		}
		report := heir.checkBucket(true)
		if left := slices.Concat(bucket.Keys("recovery/"+old), bucket.Keys(old+"/pieces/")); len(left) > 0 {
			t.Errorf("the original's copy of the data remains: %q", left)
		}
		if len(report.Others) != 1 || report.Others[0].Owner != unrelated {
			t.Errorf("the other owners are %+v, want only %s", report.Others, unrelated)
		}
	})
}

func TestRecoveryGoesOnWithoutDamagedLastSegment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, bucket := newTiered(t)
		c.close()
		for _, key := range tieredKeys(bucket) {
			bucket.Remove(key)
		}
		there, done := recoverFrom(t, bucket, false)
		if report := there.checkBucket(false); len(done.Damaged) != 1 || report.Missing == 0 {
			t.Errorf("the recovery reported %v, and the check %d missing objects", done.Damaged, report.Missing)
		}
		if page, err := there.Fetch(t.Context(), "orders", client.FromStart()); status.CodeOf(err) != status.DataCorrupt {
			t.Errorf("reading missing objects returned %d records and %v, want data_corrupt", len(page.Records), err)
		}
	})
}

func TestRecoveryWithKeyKeepsCredentials(t *testing.T) {
	t.Parallel()
	bucket := faultbucket.New()
	c := newSecuredCluster(t, func(cfg *daemon.Config) {
		cfg.Node.Bucket, cfg.Node.MaintenanceInterval, cfg.RecoveryInterval = bucket, 50*time.Millisecond, 100*time.Millisecond
	})
	_, err := c.admin.Admin().SetBackupKey(t.Context(), testSecret)
	must(t, err)
	key, err := acl.DeriveBackupKey(testSecret)
	must(t, err)
	// Setting the key is the last change, so it must cause a manifest of its own.
	deadline := time.Now().Add(time.Minute)
	for ticks := time.Tick(50 * time.Millisecond); time.Now().Before(deadline); <-ticks {
		frozen, disk := copyBucket(bucket), newDisk()
		clusters, err := archive.ListRecoverable(t.Context(), frozen)
		if must(t, err); len(clusters) == 0 {
			continue
		}
		done, err := archive.RecoveryOf(frozen, clusters[0].Owner).Restore(t.Context(), archive.Target{FS: disk, Path: "/data", Key: &key})
		if err == nil && done.AccessRestored == archive.FullAccess {
			compareAccess(t, c.admin, dial(t, c.at(serve(t, disk, true, 0), c.adminURL)))
			return
		}
	}
	t.Fatal("no recovery manifest has the credentials")
}
