//go:build ci

package backup_test

import (
	"bytes"
	"encoding/binary"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/broker/standby"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/storage/objstore"
	"github.com/quirelog/quire/internal/testing/faultbucket"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/internal/testing/testscale"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

// site is a standby's disk with its configuration.
type site struct {
	standby.Config
	t    *testing.T
	disk *faultfs.FS
}

var forced = standby.PromoteOptions{AcceptLoss: true}

func newSite(t *testing.T, bucket objstore.Bucket) *site {
	disk := newDisk()
	return &site{standby.Config{FS: disk, Dir: "/data", Source: standby.Source{Bucket: bucket}}, t, disk}
}

// withSites runs a test with a primary and a standby that have the same 5 records.
func withSites(t *testing.T, test func(*testing.T, *cluster, *faultbucket.Bucket, *site)) {
	synctest.Test(t, func(t *testing.T) {
		bucket := faultbucket.New()
		c, s := newInMemory(t, bucket), newSite(t, bucket)
		c.publish(5)
		must(t, s.round())
		test(t, c, bucket, s)
	})
}

// publish produces records and waits for the next recovery manifest.
func (c *cluster) publish(records int) {
	c.produce(records)
	virtual.Sleep(time.Minute + time.Second)
}

func (s *site) follow() *standby.Follower {
	f, err := standby.Follow(s.t.Context(), s.Config)
	must(s.t, err)
	s.t.Cleanup(func() { _ = f.Close() })
	return f
}

func (s *site) round() error {
	f, err := standby.Follow(s.t.Context(), s.Config)
	if err != nil {
		return err
	}
	defer f.Close()
	return f.Round(s.t.Context())
}

func (s *site) promote(o standby.PromoteOptions) (standby.Result, error) {
	return standby.Promote(s.t.Context(), s.Config, o)
}

// crashed returns a copy of the site after a power failure.
func (s *site) crashed() *site {
	after := *s
	after.disk = s.disk.Crash(faultfs.CrashOptions{Seed: uint64(s.disk.Changes()), Survive: 50, Mixed: true})
	after.FS = after.disk
	return &after
}

// wantRecords promotes a copy of the site without its source, and checks that it has one of the given numbers of records.
func (s *site) wantRecords(want ...int) {
	s.t.Helper()
	after := s.crashed()
	after.Source = standby.Source{}
	_, err := after.promote(forced)
	must(s.t, err)
	after.disk.SetCapacity(0)
	c := openInMemory(s.t, after.disk, nil)
	defer c.close()
	if c.n = len(strings.Fields(paddedTexts(s.t, c.Client))); !slices.Contains(want, c.n) {
		s.t.Fatalf("the promoted cluster has %d records, want %v", c.n, want)
	}
	c.produce(1)
	c.checkOrders("orders", client.FromStart(), 0, c.n)
}

// interrupt runs action on copies of the site, with a power failure at later and later disk operations, and checks each result.
func (s *site) interrupt(action func(*site) error, check func(*site)) {
	for change, done := int64(1), false; !done; change += testscale.Pick[int64](7, 1) {
		attempt := s.crashed()
		attempt.disk.CrashAt(attempt.disk.Changes() + change)
		err := action(attempt)
		if done = !attempt.disk.Frozen(); done {
			must(s.t, err)
		}
		check(attempt.crashed())
	}
}

func (s *site) diskHas(text string) bool {
	return slices.ContainsFunc(s.disk.Files(), func(info faultfs.FileInfo) bool {
		f, err := s.disk.Open(info.Path)
		must(s.t, err)
		defer f.Close()
		data, err := io.ReadAll(io.LimitReader(f, 4<<20))
		must(s.t, err)
		return bytes.Contains(data, []byte(text))
	})
}

func wantFailure(t *testing.T, err error, code status.Code, text string) {
	t.Helper()
	if err == nil || status.CodeOf(err) != code || !strings.Contains(err.Error(), text) {
		t.Fatalf("got %v, want %s with %q", err, code, text)
	}
}

func standbyMetric(t *testing.T, f *standby.Follower, name string) float64 {
	registry := prometheus.NewRegistry()
	registry.MustRegister(f.Metrics()...)
	families, err := registry.Gather()
	must(t, err)
	for _, family := range families {
		if m := family.GetMetric()[0]; family.GetName() == "quire_standby_"+name {
			return m.GetGauge().GetValue() + m.GetCounter().GetValue()
		}
	}
	t.Fatalf("there is no metric %s", name)
	return 0
}

// repeatManifest stores the newest manifest again under a later name, with further fields in its summary, and returns its key.
func repeatManifest(bucket *faultbucket.Bucket, fields string) string {
	key := slices.Max(bucket.Keys("recovery/"))
	old := bucket.Bytes(key)
	size := binary.LittleEndian.Uint32(old[8:])
	b := slices.Concat(old[:11+size], []byte(","+fields), old[11+size:len(old)-8])
	binary.LittleEndian.PutUint32(b[8:], size+1+uint32(len(fields)))
	key = strings.Replace(key, ".manifest", "x.manifest", 1)
	bucket.Set(key, binary.LittleEndian.AppendUint64(b, xxh3.Hash(b)))
	return key
}

func keysWith(bucket *faultbucket.Bucket, text string) []string {
	return slices.DeleteFunc(bucket.Keys(""), func(key string) bool { return !strings.Contains(key, text) })
}

// beforeRequest calls f before the first such request for a key that contains text.
func beforeRequest(bucket *faultbucket.Bucket, want objstore.Op, text string, f func()) {
	var once sync.Once
	done := make(chan struct{})
	bucket.Inject(func(op objstore.Op, key string) faultbucket.Fault {
		if op == want && strings.Contains(key, text) {
			once.Do(func() { go func() { f(); close(done) }() })
			<-done
		}
		return faultbucket.Fault{}
	})
}

func TestStandbyDownloadsOnlyNewBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bucket := faultbucket.New()
		c, s := newInMemory(t, bucket, "segment-bytes", "786432"), newSite(t, bucket)
		f := s.follow()
		const rounds = 45 // the primary merges small pieces, and then rolls the segment
		for range rounds {
			c.putPadded("x")
			c.publish(0)
			must(t, f.Round(t.Context()))
		}
		if ratio := standbyMetric(t, f, "downloaded_bytes_total") / (rounds * 20_000); ratio < 1 || ratio > 1.2 {
			t.Errorf("downloaded %.2f times the bytes written", ratio)
		}
	})
}

func TestStandbyOfIdlePrimaryHasNoLag(t *testing.T) {
	withSites(t, func(t *testing.T, c *cluster, _ *faultbucket.Bucket, s *site) {
		f := s.follow()
		lagLater := func() float64 {
			virtual.Sleep(10 * time.Minute)
			must(t, f.Round(t.Context()))
			return standbyMetric(t, f, "lag_seconds")
		}
		idle := lagLater()
		if c.close(); idle > 61 || lagLater() < 600 {
			t.Errorf("the lag is %v s beside an idle primary, and %v s beside a dead one", idle, lagLater())
		}
	})
}

func TestStandbyIsPromotableAfterCrashInRound(t *testing.T) {
	withSites(t, func(t *testing.T, c *cluster, _ *faultbucket.Bucket, s *site) {
		c.publish(6)
		c.close()
		s.interrupt((*site).round, func(after *site) {
			after.wantRecords(5, 11)
			must(t, after.round())
			after.wantRecords(11)
		})
	})
}

func TestStandbyIsPromotableOnFullDisk(t *testing.T) {
	withSites(t, func(t *testing.T, c *cluster, bucket *faultbucket.Bucket, s *site) {
		c.publish(6)
		beforeRequest(bucket, objstore.OpRead, "/pieces/", func() {
			usage, _ := s.disk.GetDiskUsage("/data")
			s.disk.SetCapacity(int64(usage.UsedBytes))
		})
		f := s.follow()
		wantFailure(t, f.Run(t.Context(), time.Second), status.DiskFull, "")
		_ = f.Close()
		_, err := s.promote(forced)
		must(t, err)
		s.wantRecords(5)
	})
}

// rolledBackSite returns a standby with 14 records, whose source has since gone back to 2 and then written 4 others.
func rolledBackSite(t *testing.T, fsync string) *site {
	disk, s := newDisk(), newSite(t, nil)
	c := openInMemory(t, disk, nil)
	_, err := c.Admin().CreateTopic(t.Context(), "orders", client.TopicConfig{Settings: map[string]string{"segment-bytes": "65536", "fsync": fsync}})
	must(t, err)
	c.produce(2)
	synctest.Wait()
	old := disk.Clone()
	c.produce(12)
	s.Source.Backups = c.backUp().Repository
	must(t, s.round())
	c.close()
	virtual.Sleep(time.Minute)
	c = openInMemory(t, old, nil)
	c.n = 2
	c.produce(4)
	s.Source.Backups = c.backUp().Repository
	c.close()
	return s
}

func TestStandbyIsPromotableWhileSegmentsAreCopiedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rolledBackSite(t, "never").interrupt((*site).round, func(after *site) {
			after.wantRecords(14, 6)
			must(t, after.round())
			after.wantRecords(6)
		})
	})
}

func TestStandbyStopsIfSyncedRecordsDisappear(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := rolledBackSite(t, "always")
		wantFailure(t, s.round(), status.ConditionFailed, "rolled back")
		s.wantRecords(14)
	})
}

func TestStandbyRemovesDataOnlyAfterStoringManifest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bucket := faultbucket.New()
		c, s := newCompacted(t, bucket), newSite(t, bucket)
		f := s.follow()
		c.putPadded("a-superseded", "b-survivor")
		c.publish(0)
		must(t, f.Round(t.Context()))
		c.putPadded("a-newer")
		c.awaitTexts("a-newer b-survivor")
		c.publish(0)
		s.interrupt((*site).round, func(after *site) {
			after.Source = standby.Source{}
			_, err := after.promote(forced)
			must(t, err)
			there := openInMemory(t, after.disk, nil)
			defer there.close()
			if got := paddedTexts(t, there.Client); got != "a-superseded b-survivor" && (got != "a-newer b-survivor" || after.diskHas("a-superseded")) {
				t.Fatalf("the promoted cluster has %q, or a compacted value on its disk", got)
			}
		})
		if must(t, f.Round(t.Context())); s.diskHas("a-superseded") || !s.diskHas("b-survivor") {
			t.Error("the disk has a compacted value, or lacks a current one")
		}
		must(t, c.Admin().DeleteTopic(t.Context(), "orders"))
		c.publish(0)
		if must(t, f.Round(t.Context())); s.diskHas("b-survivor") {
			t.Error("the disk has a value of a deleted topic")
		}
	})
}

func TestStandbyRemovesErasedKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bucket := faultbucket.New()
		c, s := newInMemory(t, bucket), newSite(t, bucket)
		f := s.follow()
		c.putPadded("x-secret", "a", "b", "c", "x-secret") // in a sealed segment and in the open one
		c.publish(0)
		if must(t, f.Round(t.Context())); !s.diskHas("x-secret") {
			t.Fatal("the standby lacks the record")
		}
		_, err := c.Admin().EraseKeys(t.Context(), "orders", []byte("x"))
		must(t, err)
		_, err = c.Admin().Erase(t.Context(), client.EraseOptions{})
		must(t, err)
		c.awaitTexts("a b c")
		c.publish(0)
		if must(t, f.Round(t.Context())); s.diskHas("x-secret") {
			t.Error("the standby's disk has an erased value")
		}
		must(t, f.Close())
		_, err = s.promote(forced)
		must(t, err)
		openInMemory(t, s.disk, nil).awaitTexts("a b c")
	})
}

func TestStandbyAndRecoveryOutlastPruning(t *testing.T) {
	withSites(t, func(t *testing.T, c *cluster, bucket *faultbucket.Bucket, _ *site) {
		c.alterOrders(client.TopicSettings{"local-bytes": "1"}) // the pieces of tiered segments are pruned
		outlast := func() {
			c.publish(1)
			beforeRequest(bucket, objstore.OpRead, "/pieces/", func() {
				for range 24 {
					c.publish(1)
				}
			})
		}
		s := newSite(t, bucket)
		outlast()
		wantFailure(t, s.round(), status.Unavailable, "pruned")
		must(t, s.round())
		s.wantRecords(c.n)
		outlast()
		there, _ := recoverFrom(t, bucket, true)
		there.checkOrders("orders", client.FromStart(), 0, c.n)
	})
}

func TestStandbyFallsBackWhilePieceIsLate(t *testing.T) {
	withSites(t, func(t *testing.T, c *cluster, bucket *faultbucket.Bucket, s *site) {
		c.publish(1)
		arrived := keysWith(bucket, "/pieces/")
		c.publish(1)
		replica := copyBucket(bucket)
		for _, key := range keysWith(replica, "/pieces/") {
			if !slices.Contains(arrived, key) {
				replica.Remove(key)
			}
		}
		s.Source.Bucket = replica
		wantFailure(t, s.round(), status.Unavailable, "has not arrived")
		s.wantRecords(6)
	})
}

func TestStandbyFollowsPartialManifestsOnlyIfAsked(t *testing.T) {
	withSites(t, func(t *testing.T, c *cluster, bucket *faultbucket.Bucket, s *site) {
		c.publish(1)
		c.close()
		partial := repeatManifest(bucket, `"stale":[{"topic":"audit"}]`)
		for _, key := range bucket.Keys("recovery/") {
			if key != partial {
				bucket.Remove(key)
			}
		}
		virtual.Sleep(5 * time.Minute)
		f := s.follow()
		wantFailure(t, f.Round(t.Context()), status.Unavailable, "topic audit")
		if lag := standbyMetric(t, f, "lag_seconds"); lag < 360 {
			t.Errorf("the lag is %v s, want the age of the last complete manifest", lag)
		}
		must(t, f.Close())
		s.wantRecords(5)
		s.Partial = true
		must(t, s.round())
		if done, err := s.promote(forced); err != nil || len(done.Stale) != 1 {
			t.Errorf("stale topics: %v, %v", done.Stale, err)
		}
		s.wantRecords(6)
	})
}

func TestStandbyStopsOnBadInput(t *testing.T) {
	withSites(t, func(t *testing.T, c *cluster, bucket *faultbucket.Bucket, s *site) {
		c.close()
		stops := func(from objstore.Bucket, code status.Code, text string) {
			t.Helper()
			s.Source.Bucket = from
			f := s.follow()
			wantFailure(t, f.Run(t.Context(), time.Second), code, text)
			must(t, f.Close())
			s.wantRecords(5)
		}
		other := faultbucket.New()
		newInMemory(t, other).publish(1)
		stops(other, status.InvalidArgument, "another cluster")

		key := repeatManifest(bucket, `"cut":true`)
		bucket.Set(key, slices.Replace(bucket.Bytes(key), 4, 5, 99))
		stops(bucket, status.DataNewer, "version 99")

		s.follow()
		wantFailure(t, s.round(), status.DataLocked, "in use")
		_, err := s.promote(forced)
		wantFailure(t, err, status.DataLocked, "in use")
		_, err = storage.Open(s.disk, s.Dir, storage.Config{})
		wantFailure(t, err, status.InvalidArgument, "quire standby promote")
	})
}

func TestStandbyChecksBackupKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bucket := faultbucket.New()
		c, s := newInMemory(t, bucket), newSite(t, bucket)
		c.publish(5)
		c.close()
		s.Key = &acl.BackupKey{1}
		must(t, s.round())
		repeatManifest(bucket, `"access":{"pages":[{"key_id":"0123456789abcdef"}]}`)
		wantFailure(t, s.round(), status.InvalidArgument, "wrong backup key")
		s.wantRecords(5)
	})
}

func TestStandbyPromotionNeedsNewestManifestToBeFinal(t *testing.T) {
	withSites(t, func(t *testing.T, c *cluster, bucket *faultbucket.Bucket, s *site) {
		c.publish(2)
		c.close()
		refused := func(puts int) {
			t.Helper()
			before := bucket.Calls(objstore.OpPut)
			_, err := s.promote(standby.PromoteOptions{})
			wantFailure(t, err, status.ConditionFailed, "--accept-loss")
			if left, got := keysWith(bucket, "/promoted"), bucket.Calls(objstore.OpPut)-before; len(left) > 0 || got != puts {
				t.Fatalf("a refused promotion wrote %d objects, want %d, and left %v", got, puts, left)
			}
			must(t, s.round())
		}
		refused(0)
		repeatManifest(bucket, `"final":true`)
		beforeRequest(bucket, objstore.OpPut, "/promoted", func() { repeatManifest(bucket, `"final":false`) })
		refused(1)

		repeatManifest(bucket, `"final":true`)
		second := s.crashed()
		if done, err := s.promote(standby.PromoteOptions{}); err != nil || !done.Lossless || !done.Fenced {
			t.Fatalf("%+v, %v", done, err)
		}
		s.wantRecords(7)
		_, err := second.promote(forced)
		wantFailure(t, err, status.ConditionFailed, "another standby")
		wantFailure(t, second.round(), status.ConditionFailed, "another standby")
	})
}

func TestStandbyPromotionIsCompletedByRerun(t *testing.T) {
	withSites(t, func(t *testing.T, c *cluster, bucket *faultbucket.Bucket, s *site) {
		c.close()
		repeatManifest(bucket, `"final":true`)
		promote := func(s *site) error {
			_, err := s.promote(standby.PromoteOptions{})
			return err
		}
		s.interrupt(promote, func(after *site) {
			if len(keysWith(bucket, "/promoted")) > 0 {
				wantFailure(t, after.round(), status.InvalidArgument, "promot")
			}
			must(t, promote(after))
			after.wantRecords(5)
			bucket.Remove(keysWith(bucket, "/promoted")[0])
		})
	})
}

func TestStandbyPromotionReadsNoRecordsAndDoesNotWaitForSource(t *testing.T) {
	withSites(t, func(t *testing.T, c *cluster, bucket *faultbucket.Bucket, s *site) {
		c.publish(100)
		c.close()
		must(t, s.round())
		bucket.Inject(func(objstore.Op, string) faultbucket.Fault { return faultbucket.Fault{Delay: time.Hour} })
		read := 0
		s.disk.SetInjector(func(op faultfs.Op) faultfs.Fault {
			if op.Kind == faultfs.Read && strings.HasSuffix(op.Path, ".seg") {
				read += int(op.Len)
			}
			return faultfs.Fault{}
		})
		began := time.Now()
		done, err := s.promote(forced)
		if took := time.Since(began); err != nil || done.Fenced || done.Lossless || took > 5*time.Second || read > 200_000 {
			t.Fatalf("after %v and %d bytes: %+v, %v", took, read, done, err)
		}
		s.wantRecords(105)
	})
}

func TestStandbyDrillChangesNothingInBucket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, bucket := newTiered(t)
		c.close()
		bucket.Inject(func(op objstore.Op, key string) faultbucket.Fault {
			if op == objstore.OpPut || op == objstore.OpDelete {
				t.Errorf("%s %s", op, key)
			}
			return faultbucket.Fault{}
		})
		for _, share := range []bool{false, true} {
			s := newSite(t, bucket)
			s.ShareBucket = share
			must(t, s.round())
			_, err := s.promote(standby.PromoteOptions{Drill: true})
			must(t, err)
			drill := openInMemory(t, s.disk, bucket)
			drill.n = 20
			drill.publish(8)
			drill.checkOrders("orders", client.FromStart(), 0, 28)
			must(t, drill.Admin().DeleteTopic(t.Context(), "orders"))
			virtual.Sleep(2 * testGrace)
			drill.close()
		}
	})
}

func TestStandbyFailsBackInSameBucket(t *testing.T) {
	for _, share := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c, bucket := newTiered(t)
			c.close()
			s, back := newSite(t, bucket), newSite(t, bucket)
			s.ShareBucket = share
			must(t, s.round())
			_, err := s.promote(forced)
			if heirs := keysWith(bucket, "/heirs/"); err != nil || share != (len(heirs) == 1) {
				t.Fatalf("markers of heirs: %v, %v", heirs, err)
			}
			wantFailure(t, back.round(), status.Unavailable, "has taken over")
			promoted := openInMemory(t, s.disk, bucket)
			promoted.n = 20
			promoted.publish(3)
			virtual.Sleep(archive.ActiveWithin)
			must(t, back.round())
			back.wantRecords(23)
		})
	}
}

func TestStandbySkipsLateManifestOfEarlierMoment(t *testing.T) {
	withSites(t, func(t *testing.T, c *cluster, bucket *faultbucket.Bucket, s *site) {
		earlier := bucket.Bytes(slices.Max(bucket.Keys("recovery/")))
		c.publish(1)
		c.close()
		must(t, s.round())
		bucket.Set(repeatManifest(bucket, `"cut":true`), earlier)
		wantFailure(t, s.round(), status.Unavailable, "earlier moment")
		s.wantRecords(6)
	})
}

func TestStandbyOfSomeTopicsIsNotLossless(t *testing.T) {
	withSites(t, func(t *testing.T, c *cluster, bucket *faultbucket.Bucket, s *site) {
		c.close()
		repeatManifest(bucket, `"final":true,"without":["audit"]`)
		_, err := s.promote(standby.PromoteOptions{})
		wantFailure(t, err, status.ConditionFailed, "all topics")
	})
}

func TestStandbyPromotionSuspendsRetentionOnlyIfOld(t *testing.T) {
	withSites(t, func(t *testing.T, c *cluster, _ *faultbucket.Bucket, s *site) {
		c.alterOrders(client.TopicSettings{"retention-age": "10m"})
		c.publish(0)
		c.close()
		for suspended, wait := range []time.Duration{20 * time.Minute, time.Hour} {
			virtual.Sleep(wait)
			done, err := s.crashed().promote(standby.PromoteOptions{Drill: true})
			if must(t, err); len(done.Restored.Later) != suspended {
				t.Errorf("after another %v, the promotion suspended %v", wait, done.Restored.Later)
			}
		}
	})
}

func TestStandbySwitchoverAndFailbackLoseNothing(t *testing.T) {
	withSites(t, func(t *testing.T, c *cluster, bucket *faultbucket.Bucket, s *site) {
		for range 3 {
			c.produce(2)
			_, err := c.Admin().SetReadOnly(t.Context(), true)
			must(t, err)
			virtual.Sleep(10 * time.Second)
			_, err = s.promote(standby.PromoteOptions{})
			must(t, err)
			if _, err := c.Admin().SetReadOnly(t.Context(), false); err == nil {
				t.Fatal("the old primary became writable again")
			}
			next := openInMemory(t, s.disk, bucket)
			next.n = c.n
			next.checkOrders("orders", client.FromStart(), 0, c.n)
			next.publish(1)
			c, s = next, newSite(t, bucket)
			must(t, s.round())
		}
	})
}
