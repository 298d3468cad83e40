//go:build simruntime

package clustersim

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/status"
)

// reserveBytes is the free space below which a broker's disk counts as full.
const reserveBytes = 64 << 20

// leaveSpace shrinks the disks so that each is full after n more bytes, and waits until all brokers know.
func leaveSpace(n int64, machines ...*machine) {
	for _, m := range machines {
		usage, _ := m.fs.GetDiskUsage("d")
		m.fs.SetCapacity(int64(usage.UsedBytes) + reserveBytes + n)
	}
	time.Sleep(time.Second)
}

const fillWriters = 4

// fillWith calls write from fillWriters goroutines until the disks are full, so that appends are in flight at that moment. It
// returns the number of calls.
func (w *world) fillWith(write func(ctx context.Context, n int) error) (calls int) {
	var writers sync.WaitGroup
	for range fillWriters {
		writers.Go(func() {
			for err := error(nil); status.CodeOf(err) != status.DiskFull && calls < 1000; {
				calls++
				ctx, cancel := context.WithTimeout(w.ctx, 3*time.Second)
				err = write(ctx, calls-1)
				cancel()
			}
		})
	}
	w.await("fill", &writers)
	if calls >= 1000 {
		w.must(errors.New("the disks did not fill up"))
	}
	return calls
}

func (w *world) putValue(c *client.Client, key string, size int) func(context.Context) error {
	return func(ctx context.Context) error {
		_, err := c.Cache("c").Put(ctx, []byte(key), make([]byte, size))
		return err
	}
}

func TestBacklogIsDrainedAfterRestartOnFullDisks(t *testing.T) {
	scenario(t, func(w *world, n1, n2, n3 *machine) {
		w.createAt(n1, "t", client.TopicLog, "segment-bytes=4MiB", "retention-age=2s", "retention-hold-bytes=1GiB", "max-ranges=1")
		c := w.via(n3)
		q, write := c.Queue("t", "q"), produce(c, "t", 500_000)
		_, err := q.Claim(w.ctx, 1)
		w.must(err)
		leaveSpace(24<<20, n1, n2, n3)
		w.fillWith(func(ctx context.Context, _ int) error { return write(ctx) })
		for _, m := range w.machines {
			m.kill(true)
		}
		w.eventually("healthy", func(ctx context.Context) error { _, err := q.Describe(ctx); return err })
		// Appends in flight are rejected together, which can leave space for some. A restart forgets that the disk was full.
		for accepted := 0; status.CodeOf(write(w.ctx)) != status.DiskFull; accepted++ {
			if accepted == fillWriters {
				w.failf("reserve", "full disks keep accepting appends")
				break
			}
		}
		for {
			jobs, err := q.Claim(w.ctx, 10)
			if w.must(err); len(jobs) == 0 {
				break
			}
			for _, job := range jobs {
				w.must(q.Ack(w.ctx, job.Receipt))
			}
		}
		w.within(30*time.Second, "resume", write)
	})
}

// The first disk fills up early, so its replica is far behind when the second does.
func TestCacheIsCompactedOnTwoFullDisks(t *testing.T) {
	scenario(t, func(w *world, n1, n2, n3 *machine) {
		const size = 500_000
		w.createAt(n1, "c", client.TopicCache, "segment-bytes=1GiB", "max-ranges=1")
		c := w.via(n3)
		leaveSpace(8<<20, n2)
		leaveSpace(48<<20, n1)
		keys := w.fillWith(func(ctx context.Context, n int) error { return w.putValue(c, fmt.Sprint(n), size)(ctx) })
		for n := range keys {
			if n%5 < 2 {
				w.must(c.Cache("c").Delete(w.ctx, fmt.Append(nil, n)))
			}
		}
		w.within(30*time.Second, "resume", w.putValue(c, "new", size))
		if v, _, err := c.Cache("c").Get(w.ctx, []byte("2")); err != nil || len(v.Value) != size {
			w.failf("lost", "a remaining key has %d bytes: %v", len(v.Value), err)
		}
	})
}

// Another program takes most of the leader's reserve, but the two other nodes have enough for a copy.
func TestLeaderWithoutSpaceToCompactStepsDown(t *testing.T) {
	scenario(t, func(w *world, n1, n2, n3 *machine) {
		const keys, size = 100, 500_000
		w.createAt(n1, "c", client.TopicCache, "segment-bytes=1GiB", "max-ranges=1")
		c := w.via(n3)
		for n := range keys {
			w.must(w.putValue(c, fmt.Sprint(n), size)(w.ctx))
		}
		for n := range 45 {
			w.must(c.Cache("c").Delete(w.ctx, fmt.Append(nil, n)))
		}
		leaveSpace(-50<<20, n1)
		leaveSpace(-1<<20, n2)
		w.within(30*time.Second, "resume", w.putValue(c, "new", size))
	})
}

// stallPut starts a put that reaches only the disk of the leader n1, because the others fill up just before. The returned
// channel receives its result.
func (w *world) stallPut(n1 *machine) <-chan error {
	w.createAt(n1, "c", client.TopicCache, "segment-bytes=1GiB")
	w.must(w.putValue(w.admin, "old", 1)(w.ctx))
	time.Sleep(time.Second)
	leaveSpace(256<<10, w.others(n1)...)
	result := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(w.ctx, 5*time.Second)
		defer cancel()
		result <- w.putValue(w.via(n1), "stalled", 500_000)(ctx)
	}()
	time.Sleep(50 * time.Millisecond)
	return result
}

func TestDeleteOvertakesPutThatFullReplicasRejected(t *testing.T) {
	scenario(t, func(w *world, n1, _, _ *machine) {
		put := w.stallPut(n1)
		ctx, cancel := context.WithTimeout(w.ctx, 4*time.Second)
		defer cancel()
		w.must(w.admin.Cache("c").Delete(ctx, []byte("old")))
		if err := <-put; status.CodeOf(err) != status.DiskFull {
			w.failf("reserve", "the put returned %v", err)
		}
	})
}

func TestElectionCopiesUncommittedBatchToFullDisk(t *testing.T) {
	scenario(t, func(w *world, n1, _, n3 *machine) {
		put := w.stallPut(n1)
		defer raise(&n3.held)()
		n3.kill(false)
		n1.kill(false)
		<-put
		w.within(20*time.Second, "read", func(ctx context.Context) error {
			_, _, err := w.admin.Cache("c").Get(ctx, []byte("old"))
			return err
		})
	})
}
