package archive

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"path"
	"strings"
	"sync"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/storage/objstore"
	"github.com/quirelog/quire/status"
)

const (
	// lockRefreshInterval is how often the holder of a lock rewrites it.
	lockRefreshInterval = 5 * time.Second
	// lockStaleAge is the age, by the object store's clock, at which another process may remove a lock.
	lockStaleAge = 30 * time.Second
	// lockLease is how long after a refresh the holder assumes that it still has the lock. The margin up to
	// lockStaleAge lets a request that is sent at the end of the lease finish before the lock can be removed.
	lockLease = 15 * time.Second
	// unlockTimeout limits the attempt to remove a lock, which expires anyway.
	unlockTimeout = 5 * time.Second

	lockText = "quire backup\n"
)

// bucketLock is a lock that needs no conditional write. A process writes an object with a random name and then lists
// the lock directory. It holds the lock if the listing shows no other object. If two processes race, at least the later
// writer sees both objects and backs off.
type bucketLock struct {
	bucket      objstore.Bucket
	prefix, key string
	stop        context.CancelFunc
	refresher   sync.WaitGroup

	mu      sync.Mutex // held during a refresh, so that concurrent checks share it
	renewed time.Time  // when the last successful refresh started
	lost    bool
}

// acquire implements medium. If another lock object exists, acquire waits up to lockStaleAge: it returns a lockedError
// if the holder refreshes the object, and takes the lock if the object is removed or becomes stale.
func (b *bucketFiles) acquire(ctx context.Context, dir string, waiting func()) (lock, error) {
	l := &bucketLock{bucket: b.bucket, prefix: path.Join(dir, "locks") + "/"}
	seen := map[string]time.Time{}
	for {
		l.key = l.prefix + rand.Text()
		others, err := l.announce(ctx)
		if err == nil && len(others) == 0 {
			break
		}
		if l.withdraw(); err != nil {
			return nil, wrapBucketError(err)
		}
		if waiting != nil && len(seen) == 0 {
			waiting()
		}
		for _, o := range others {
			if before, ok := seen[o.Key]; ok && !o.Modified.Equal(before) {
				return nil, lockedError{fmt.Errorf("a running process holds %v/%s", b.bucket, o.Key)}
			}
			seen[o.Key] = o.Modified
		}
		// The random key adds jitter to the delay, so that two waiting processes do not keep colliding.
		tasks.Pause(ctx, time.Second+time.Duration(xxh3.HashString(l.key)%uint64(2*time.Second)))
	}
	ctx, l.stop = context.WithCancel(ctx)
	l.refresher.Go(func() {
		for tasks.Pause(ctx, lockRefreshInterval); ctx.Err() == nil; tasks.Pause(ctx, lockRefreshInterval) {
			_ = l.refresh(ctx, 0) // check reports a lock that could not be refreshed
		}
	})
	return l, nil
}

// announce writes the lock's object, removes stale locks, and returns the remaining locks of other processes.
func (l *bucketLock) announce(ctx context.Context) (others []objstore.Object, err error) {
	started := time.Now()
	if err := l.bucket.Put(ctx, l.key, strings.NewReader(lockText)); err != nil {
		return nil, err
	}
	var all []objstore.Object
	var now time.Time
	for o, err := range l.bucket.List(ctx, l.prefix) {
		if err != nil {
			return nil, err
		}
		if o.Key == l.key {
			now = o.Modified
		} else {
			all = append(all, o)
		}
	}
	for _, o := range all {
		if now.Sub(o.Modified) < lockStaleAge {
			others = append(others, o)
		} else if err := l.bucket.Delete(ctx, o.Key); err != nil {
			return nil, err
		}
	}
	if len(others) == 0 {
		l.renewed = started
	}
	return others, nil
}

func (l *bucketLock) check(ctx context.Context) error { return l.refresh(ctx, lockLease) }

// refresh rewrites the lock object unless it is younger than maxAge. If the lease has expired, after an outage or a
// suspension of the process, the lock is lost if another process has removed the object or written its own.
func (l *bucketLock) refresh(ctx context.Context, maxAge time.Duration) (err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	// The wall clock is used because the monotonic one may stand still while the machine is suspended.
	started := time.Now()
	switch age := max(started.Sub(l.renewed), started.Round(0).Sub(l.renewed)); {
	case l.lost, age < maxAge:
	case age < lockLease:
		// Set a deadline, because a delayed write could recreate a lock that another process has removed as stale.
		ctx, cancel := context.WithDeadline(ctx, l.renewed.Add(lockStaleAge-lockRefreshInterval))
		defer cancel()
		if err = l.bucket.Put(ctx, l.key, strings.NewReader(lockText)); err == nil {
			l.renewed = started
		}
	default:
		var others []objstore.Object
		if _, err = l.bucket.Stat(ctx, l.key); err == nil {
			others, err = l.announce(ctx)
		}
		l.lost = errors.Is(err, objstore.ErrNotFound) || len(others) > 0
	}
	if l.lost {
		return status.New(status.DataLocked, "the lock on %v expired and another process may have taken it: run the command again", l.bucket)
	}
	return wrapBucketError(err)
}

func (l *bucketLock) withdraw() {
	ctx, cancel := context.WithTimeout(context.Background(), unlockTimeout)
	defer cancel()
	_ = l.bucket.Delete(ctx, l.key)
}

// Close releases the lock.
func (l *bucketLock) Close() error {
	l.stop()
	l.refresher.Wait()
	l.withdraw()
	return nil
}
