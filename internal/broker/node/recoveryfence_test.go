//go:build ci

package node_test

import (
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/storage/objstore"
	"github.com/quirelog/quire/internal/testing/faultbucket"
	"github.com/quirelog/quire/internal/testing/virtual"
)

const manifestInterval = time.Second

// recoverableBroker is a tieredBroker that writes recovery manifests.
type recoverableBroker struct {
	*tieredBroker
	stopManifests func()
}

func newRecoverableBroker(t *testing.T) *recoverableBroker {
	b := &recoverableBroker{tieredBroker: newTieredBroker(t, map[string]string{})}
	b.start()
	b.add(1)
	return b
}

// start restarts the broker. Its heartbeat has the default period of a minute, so that it does not hide the fence.
func (b *recoverableBroker) start() {
	b.restart(func(c *node.Config) { c.MaintenanceInterval = time.Second })
	b.stopManifests = runManifests(b.t, b.Manifests, manifestInterval)
	b.t.Cleanup(b.stopManifests)
}

func (b *recoverableBroker) stop() {
	b.stopManifests()
	_ = b.Close()
}

// add appends records, one in each interval, and waits for their manifest.
func (b *recoverableBroker) add(records int) {
	b.t.Helper()
	for range records {
		values := numbers(len(b.want), len(b.want)+1)
		produceAll(b.t, b.Broker, "t", values)
		b.want = append(b.want, values...)
		virtual.Sleep(manifestInterval)
	}
	virtual.Sleep(3 * manifestInterval / 2)
}

// copyDisk returns a broker on a snapshot of the disk, without starting it.
func (b *recoverableBroker) copyDisk() *recoverableBroker {
	return &recoverableBroker{tieredBroker: &tieredBroker{t: b.t, fs: b.fs.CrashClone(vfs.CrashCloneCfg{}), bucket: b.bucket, want: slices.Clone(b.want)}}
}

// expectRecoverable checks that the newest manifest of the broker's owner ID has exactly the broker's records.
func (b *recoverableBroker) expectRecoverable() {
	b.t.Helper()
	recovered := recoverBroker(b.t, b.bucket, b.BucketRecord().Owner, true)
	defer recovered.Close()
	got, _ := readForward(b.t, recovered, logreader.FetchRequest{})
	same(b.t, got, b.want)
}

func (b *recoverableBroker) recovery() *quirev1.RecoveryStatus {
	b.t.Helper()
	s, err := b.Health.ClusterStatus(b.t.Context())
	if err != nil {
		b.t.Fatal(err)
	}
	return s.Bucket.GetRecovery()
}

func TestOldCopyCannotReplaceRecoveryPoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newRecoverableBroker(t)
		old := b.copyDisk()
		b.add(1)
		b.stop()
		manifests := b.bucket.Keys("recovery/")
		for range 2 {
			old.start()
			old.add(2)
			old.expectProblems("recovery_superseded", "bucket_contested")
			old.stop()
		}
		if now := b.bucket.Keys("recovery/"); !slices.Equal(now, manifests) {
			t.Errorf("the manifests changed from %q to %q", manifests, now)
		}
		b.expectRecoverable()

		// The rollback was deliberate.
		old.start()
		if _, err := old.Bucket.AdoptBucket(t.Context(), &quirev1.AdoptBucketRequest{Force: true}); err != nil {
			t.Fatal(err)
		}
		old.add(2)
		old.expectProblems()
		old.expectRecoverable()
		b.expectRecoverable()
	})
}

func TestCopyTakenDuringManifestIsSuperseded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newRecoverableBroker(t)
		// The next round stalls at its first listing, before it has read any record.
		var stalled atomic.Bool
		b.bucket.Inject(func(op objstore.Op, _ string) faultbucket.Fault {
			if op == objstore.OpList && stalled.CompareAndSwap(false, true) {
				return faultbucket.Fault{Delay: 10 * manifestInterval}
			}
			return faultbucket.Fault{}
		})
		b.add(1)
		old := b.copyDisk()
		b.add(1)
		for manifests := len(b.bucket.Keys("recovery/")); len(b.bucket.Keys("recovery/")) == manifests; {
			virtual.Sleep(manifestInterval / 10)
		}
		b.stop()
		old.start()
		old.add(1)
		old.expectProblems("recovery_superseded", "bucket_contested")
	})
}

func TestOriginalKeepsWritingBesideOldCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newRecoverableBroker(t)
		old := b.copyDisk()
		virtual.Sleep(time.Minute)
		old.start()
		virtual.Sleep(130 * time.Second)
		b.expectProblems("bucket_contested")
		b.stop()
		b.start()
		first := b.bucket.Keys("recovery/")[0]
		b.add(20)
		b.expectRecoverable()
		if b.bucket.Bytes(first) == nil {
			t.Error("manifests were pruned while two clusters use the owner ID")
		}
	})
}

func TestCloneThatTakesFenceIsStoppedByOriginal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newRecoverableBroker(t)
		synctest.Wait()
		clone := b.copyDisk()
		clone.start()
		virtual.Sleep(2 * manifestInterval)
		clone.add(1)
		if !b.recovery().Superseded || !clone.recovery().Superseded {
			t.Errorf("the original reports %v and the clone %v, want both superseded", b.recovery(), clone.recovery())
		}
		b.expectRecoverable()
	})
}

func TestManifestsContinueAfterCrashWhileMovingFence(t *testing.T) {
	for _, applied := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			b := newRecoverableBroker(t)
			b.bucket.Inject(func(op objstore.Op, key string) faultbucket.Fault {
				if op == objstore.OpPut && strings.HasSuffix(key, "/fence") {
					return faultbucket.Fault{Kind: objstore.ErrUnavailable, Applied: applied}
				}
				return faultbucket.Fault{}
			})
			before := b.BucketRecord().Fence.Sequence
			b.add(3)
			if now := b.BucketRecord().Fence.Sequence; !applied && now > before+1 {
				t.Errorf("the catalog's fence went from %d to %d, although none was written", before, now)
			}
			restarted := b.copyDisk()
			b.stop()
			b.bucket.Inject(nil)
			restarted.start()
			restarted.add(1)
			restarted.expectProblems()
			restarted.expectRecoverable()
		})
	}
}

func TestStatusShowsAgeOfRecoveryPoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newRecoverableBroker(t)
		expectAge := func(when string, least, most time.Duration) {
			t.Helper()
			r := b.recovery()
			age := time.Duration(r.AgeUs) * time.Microsecond
			if metric := scrape(t, b.Broker)["quire_recovery_point_age_seconds"]; r.CompleteUs == 0 || age < least || age > most || int(metric) != int(age.Seconds()) {
				t.Errorf("%s: the status has %v and the metric %v, want an age between %v and %v", when, r, metric, least, most)
			}
		}
		virtual.Sleep(10 * manifestInterval)
		expectAge("while idle", 0, manifestInterval)

		b.stop()
		virtual.Sleep(time.Hour)
		var failing atomic.Bool
		b.bucket.Inject(func(op objstore.Op, key string) faultbucket.Fault {
			switch {
			case op != objstore.OpPut || !strings.HasPrefix(key, "recovery/"):
				return faultbucket.Fault{}
			case failing.Swap(true):
				return faultbucket.Fault{Kind: objstore.ErrDenied}
			}
			return faultbucket.Fault{Delay: 5 * manifestInterval, Kind: objstore.ErrDenied}
		})
		b.start()
		virtual.Sleep(manifestInterval)
		expectAge("after a restart", time.Hour, time.Hour+3*manifestInterval)
		b.expectProblems("recovery_old")
		virtual.Sleep(5 * manifestInterval)
		b.expectProblems("recovery_failing")
		b.bucket.Inject(nil)
		virtual.Sleep(2 * manifestInterval)
		expectAge("after the failures", 0, manifestInterval)
		b.expectProblems()
	})
}
