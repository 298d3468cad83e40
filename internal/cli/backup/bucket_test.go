//go:build ci

package backup_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/cli/backup"
	"github.com/quirelog/quire/internal/server/embedded"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/storage/objstore"
	"github.com/quirelog/quire/internal/storage/objstore/s3"
	"github.com/quirelog/quire/internal/testing/faultbucket"
	"github.com/quirelog/quire/internal/testing/faults3"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

const testGrace = 10 * time.Minute

// openInMemory starts a broker without sockets, for synctest. bucket may be nil.
func openInMemory(t *testing.T, disk vfs.FS, bucket objstore.Bucket) *cluster {
	t.Helper()
	b, err := embedded.Open(node.Config{
		Dir: "/data", FS: disk, Store: storage.Config{JournalFileBytes: 1 << 20}, Bucket: bucket, BucketGrace: testGrace,
	})
	must(t, err)
	ctx, stop := context.WithCancel(t.Context())
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		b.Node().Manifests.Run(ctx, time.Minute)
	}()
	c := &cluster{t: t, node: b.Node()}
	c.Client, err = client.Dial(t.Context(), embedded.Addr, client.WithDialer(func(ctx context.Context, _, _ string) (net.Conn, error) {
		return b.Dial(ctx)
	}))
	must(t, err)
	c.close = func() {
		stop()
		<-stopped
		_, _ = c.Close(), b.Close()
	}
	t.Cleanup(c.close)
	return c
}

// newInMemory is like newCluster, for synctest. settings are further settings of the topic, as names and values.
func newInMemory(t *testing.T, bucket objstore.Bucket, settings ...string) *cluster {
	t.Helper()
	c, values := openInMemory(t, newDisk(), bucket), map[string]string{"segment-bytes": "65536"}
	for pair := range slices.Chunk(settings, 2) {
		values[pair[0]] = pair[1]
	}
	virtual.Sleep(2 * time.Second) // the broker claims its bucket
	_, err := c.Admin().CreateTopic(t.Context(), "orders", client.TopicConfig{Settings: values})
	must(t, err)
	return c
}

// checkOrders checks that the topic has exactly the records from first to end-1.
func (c *cluster) checkOrders(topic string, from client.From, first, end int) {
	c.t.Helper()
	reading, err := c.Read(c.t.Context(), topic, from)
	must(c.t, err)
	for rec, err := range reading.All() {
		must(c.t, err)
		if !strings.HasPrefix(string(rec.Value), fmt.Sprint(first, " ")) {
			c.t.Fatalf("got record %.10q, want %d", rec.Value, first)
		}
		first++
	}
	if first != end {
		c.t.Fatalf("the records end at %d, want %d", first, end)
	}
}

func checkRestore(t *testing.T, dir *backup.Dir, name string, records int) {
	t.Helper()
	disk := newDisk()
	_, err := dir.Restore(t.Context(), archive.Target{FS: disk, Path: "/data", Backup: name})
	must(t, err)
	there := openInMemory(t, disk, nil)
	there.checkOrders("orders", client.FromStart(), 0, records)
	there.close()
}

func problems(t *testing.T, dir *backup.Dir) []archive.Problem {
	t.Helper()
	v, err := dir.Verify(t.Context(), "", nil)
	must(t, err)
	return v.Problems
}

func create(t *testing.T, dir *backup.Dir, c *cluster, cfg archive.Config) archive.Created {
	t.Helper()
	done, err := dir.Create(t.Context(), c.Admin(), cfg)
	must(t, err)
	return done
}

// A fifth of all requests fail, stall, break off or lose their response.
func TestBackupThroughFaultyS3Restores(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := faults3.New()
		bucket, err := s3.Open(s3.Config{
			URL: "s3://test/a b/ü", Endpoint: "http://127.0.0.1:1", Transport: server, RetryFor: time.Minute, Timeout: time.Second,
			Getenv: func(name string) string {
				return map[string]string{"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret"}[name]
			},
		})
		must(t, err)
		var requests atomic.Uint64
		server.Inject(func(*http.Request) faults3.Fault {
			faults := []faults3.Fault{{Status: 503, Code: "SlowDown"}, {Delay: time.Hour}, {CutAfter: 100}, {Status: 502, Applied: true}, 19: {}}
			return faults[rand.New(rand.NewPCG(1, requests.Add(1))).IntN(len(faults))]
		})
		c, dir := newInMemory(t, nil), backup.InBucket(bucket)
		c.produce(9)
		first := create(t, dir, c, archive.Config{})
		c.produce(5)
		second := create(t, dir, c, archive.Config{})
		if second.Copied != second.Bytes-first.Bytes {
			t.Errorf("the second backup copied %d bytes, want only the %d new ones", second.Copied, second.Bytes-first.Bytes)
		}
		if list, bad, err := dir.List(t.Context()); len(list) != 2 || len(bad)+len(problems(t, dir)) > 0 || err != nil {
			t.Errorf("%d backups, unreadable: %v, %v", len(list), bad, err)
		}
		checkRestore(t, dir, first.Name, 9)
		checkRestore(t, dir, "", 14)
		_, err = dir.RestoreTopics(t.Context(), backup.TopicTarget{Client: c.Client, Topic: "orders", As: "again"})
		must(t, err)
		c.checkOrders("again", client.FromStart(), 0, 14)
	})
}

// The bucket fails for good at each request of a backup in turn, which also leaves the lock behind as a crash would.
func TestBucketBackupResumesAfterOutageAtEveryStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, start := newInMemory(t, nil), faultbucket.New()
		c.produce(5)
		create(t, backup.InBucket(start), c, archive.Config{})
		c.produce(5)
		for step := int32(1); ; step++ {
			bucket := copyBucket(start)
			var calls atomic.Int32
			bucket.Inject(func(objstore.Op, string) faultbucket.Fault {
				if n := calls.Add(1); n >= step {
					return faultbucket.Fault{Kind: objstore.ErrUnavailable, Applied: n == step}
				}
				return faultbucket.Fault{}
			})
			dir := backup.InBucket(bucket)
			_, err := dir.Create(t.Context(), c.Admin(), archive.Config{Keep: 1})
			if err == nil {
				return
			}
			if status.CodeOf(err) != status.Unavailable || !archive.IsBucketError(err) {
				t.Fatalf("step %d: %v, want the bucket's error", step, err)
			}
			bucket.Inject(nil)
			if bad := problems(t, dir); len(bad) > 0 {
				t.Fatalf("step %d: %v", step, bad)
			}
			stored := storedBytes(bucket)
			if done := create(t, dir, c, archive.Config{Keep: 1}); done.Copied != done.Bytes-stored || len(problems(t, dir)) > 0 {
				t.Fatalf("step %d: copied %d of %d bytes although %d were stored; %v", step, done.Copied, done.Bytes, stored, problems(t, dir))
			}
			if locks := bucket.Keys("locks/"); len(locks) > 0 {
				t.Fatalf("step %d: locks remain: %v", step, locks)
			}
		}
	})
}

func copyBucket(from *faultbucket.Bucket) *faultbucket.Bucket {
	to := faultbucket.New()
	for _, key := range from.Keys("") {
		to.Set(key, from.Bytes(key))
	}
	return to
}

func storedBytes(b *faultbucket.Bucket) (n uint64) {
	for _, key := range b.Keys("segments/") {
		n += uint64(len(b.Bytes(key)))
	}
	return n
}

func TestDamagedPiecesAreFoundAndCopiedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, intact := newInMemory(t, nil), faultbucket.New()
		c.produce(2)
		create(t, backup.InBucket(intact), c, archive.Config{})
		c.produce(6)
		create(t, backup.InBucket(intact), c, archive.Config{})
		key := intact.Keys("segments/")[0]
		data := intact.Bytes(key)
		for name, damage := range map[string]func(*faultbucket.Bucket){
			"missing":   func(b *faultbucket.Bucket) { b.Remove(key) },
			"truncated": func(b *faultbucket.Bucket) { b.Set(key, data[:len(data)-1]) },
			"altered":   func(b *faultbucket.Bucket) { b.Set(key, append(slices.Clone(data[:len(data)-1]), ^data[len(data)-1])) },
		} {
			bucket := copyBucket(intact)
			dir := backup.InBucket(bucket)
			if damage(bucket); len(problems(t, dir)) != 2 {
				t.Errorf("%s: problems = %v, want one for each backup", name, problems(t, dir))
			}
			if _, err := dir.Restore(t.Context(), archive.Target{FS: newDisk(), Path: "/data"}); status.CodeOf(err) != status.DataCorrupt {
				t.Errorf("%s: restore = %v, want data_corrupt", name, err)
			}
			if done := create(t, dir, c, archive.Config{Reread: true}); done.Copied != uint64(len(data)) || len(problems(t, dir)) > 0 {
				t.Errorf("%s: copied %d bytes again, want %d; %v", name, done.Copied, len(data), problems(t, dir))
			}
		}
		intact.Fail(objstore.ErrThrottled, objstore.OpRead)
		if v, err := backup.InBucket(intact).Verify(t.Context(), "", nil); status.CodeOf(err) != status.Unavailable || len(v.Problems) > 0 {
			t.Errorf("an outage must not be reported as damage: %v, %v", v.Problems, err)
		}
	})
}

func TestFrequentBackupsMergeSmallPiecesAndPrune(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, bucket := newInMemory(t, nil, "segment-bytes", "1GiB"), faultbucket.New()
		bucket.Set("segments/notes.txt", []byte("not ours"))
		dir := backup.InBucket(bucket)
		for i := range 36 {
			c.produce(1)
			if create(t, dir, c, archive.Config{Keep: 2}); i == 32 && len(problems(t, dir)) > 0 { // the two backups have different pieces
				t.Fatal(problems(t, dir))
			}
		}
		if keys := bucket.Keys("segments/"); len(keys) != 5 || len(bucket.Keys("manifests/")) != 2 {
			t.Errorf("got %q, want a merged piece, three later ones and the foreign file", keys)
		}
		checkRestore(t, dir, "", 36)
	})
}

func TestBucketLockExcludesOtherBackups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, bucket := newInMemory(t, nil), faultbucket.New()
		c.produce(8)
		slow := make(chan error)
		startSlow := func() {
			go func() {
				_, err := backup.InBucket(bucket).Create(t.Context(), c.Admin(), archive.Config{Rate: 200, Keep: 1})
				slow <- err
			}()
			synctest.Wait()
		}
		startSlow()
		if _, err := backup.InBucket(bucket).Create(t.Context(), c.Admin(), archive.Config{}); status.CodeOf(err) != status.DataLocked {
			t.Fatalf("beside a running backup: %v, want data_locked", err)
		}
		// While the first process cannot refresh its lock, another takes over. The first must then change nothing.
		held := bucket.Keys("locks/")[0]
		bucket.Inject(func(op objstore.Op, key string) faultbucket.Fault {
			if key == held && op != objstore.OpDelete {
				return faultbucket.Fault{Kind: objstore.ErrUnavailable}
			}
			return faultbucket.Fault{}
		})
		second := create(t, backup.InBucket(bucket), c, archive.Config{})
		bucket.Inject(nil)
		if err := <-slow; status.CodeOf(err) != status.DataLocked {
			t.Errorf("after losing its lock: %v, want data_locked", err)
		}
		if keys := bucket.Keys("manifests/"); len(keys) != 1 || !strings.Contains(keys[0], second.Name) {
			t.Errorf("manifests = %q, want only that of the second process", keys)
		}
		// An outage alone does not cost the lock.
		c.produce(8)
		startSlow()
		bucket.Inject(func(_ objstore.Op, key string) faultbucket.Fault {
			if strings.HasPrefix(key, "locks/") {
				return faultbucket.Fault{Kind: objstore.ErrUnavailable}
			}
			return faultbucket.Fault{}
		})
		virtual.Sleep(45 * time.Second)
		bucket.Inject(nil)
		must(t, <-slow)
	})
}

func TestBucketOfAnotherClusterIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, bucket := newInMemory(t, nil), faultbucket.New()
		c.produce(2)
		dir := backup.InBucket(bucket)
		create(t, dir, c, archive.Config{})
		if _, err := dir.Create(t.Context(), newInMemory(t, nil).Admin(), archive.Config{Keep: 1}); status.CodeOf(err) != status.InvalidArgument {
			t.Errorf("backup of another cluster: %v", err)
		}
		bucket.Fail(objstore.ErrDenied, objstore.OpPut, objstore.OpDelete)
		if _, err := dir.Create(t.Context(), c.Admin(), archive.Config{}); status.CodeOf(err) != status.NotPermitted {
			t.Errorf("backup to a read-only bucket: %v", err)
		}
		_, err := dir.RestoreTopics(t.Context(), backup.TopicTarget{Client: c.Client, Topic: "orders", As: "again"})
		must(t, err)
	})
}

// Operators copy backups between directories and buckets with other tools.
func TestCopiedBackupsRestoreFromEitherMedium(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, bucket, disk := newInMemory(t, nil), faultbucket.New(), vfs.NewMem()
		c.produce(6)
		create(t, backup.InBucket(bucket), c, archive.Config{})
		for _, key := range bucket.Keys("") {
			must(t, disk.MkdirAll(path.Dir("/copy/"+key), 0o700))
			file, err := disk.Create("/copy/"+key, vfs.WriteCategoryUnspecified)
			must(t, err)
			_, err = file.Write(bucket.Bytes(key))
			must(t, err)
			must(t, file.Close())
		}
		checkRestore(t, backup.NewDir(disk, "/copy"), "", 6)

		create(t, backup.NewDir(disk, "/b"), c, archive.Config{})
		bucket = faultbucket.New()
		for _, dir := range []string{"manifests/", "segments/"} {
			names, err := disk.List("/b/" + dir)
			must(t, err)
			for _, name := range names {
				file, err := disk.Open("/b/" + dir + name)
				must(t, err)
				must(t, bucket.Put(t.Context(), dir+name, file))
				must(t, file.Close())
			}
		}
		checkRestore(t, backup.InBucket(bucket), "", 6)
	})
}

func TestInterruptedRestoreDoesNotDownloadSegmentsAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, bucket := newInMemory(t, nil), faultbucket.New()
		c.produce(12)
		dir, target := backup.InBucket(bucket), archive.Target{FS: newDisk(), Path: "/data"}
		create(t, dir, c, archive.Config{})
		pieces := bucket.Keys("segments/")
		bucket.Inject(func(_ objstore.Op, key string) faultbucket.Fault {
			if key == pieces[len(pieces)-1] {
				return faultbucket.Fault{Delay: time.Minute, Kind: objstore.ErrUnavailable}
			}
			return faultbucket.Fault{}
		})
		if _, err := dir.Restore(t.Context(), target); status.CodeOf(err) != status.Unavailable {
			t.Fatalf("during an outage: %v", err)
		}
		bucket.Inject(nil)
		before := bucket.Calls(objstore.OpRead)
		_, err := dir.Restore(t.Context(), target)
		if n := bucket.Calls(objstore.OpRead) - before; err != nil || n != 2 {
			t.Errorf("read %d objects, want the manifest and one of %d pieces: %v", n, len(pieces), err)
		}
		openInMemory(t, target.FS, nil).checkOrders("orders", client.FromStart(), 0, 12)
	})
}
