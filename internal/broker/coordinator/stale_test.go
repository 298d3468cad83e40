package coordinator_test

import (
	"bytes"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

// A broker keeps a queue in memory after it has lost the leadership of its store. Another broker then shards the
// queue, which moves it to the directory, which the first broker now leads.
func TestFormerCoordinatorServesQueueThatWasShardedElsewhere(t *testing.T) {
	withCluster(t, func(_ *testing.T, c *cluster) {
		c.wantAll()
		c.mustMove(1) // led by node 1
		c.wantAll()
		c.elect(1)
		newWorker(c).shardQueue()
		c.produce("t", oneEach('a', "")...)
		c.wantAll(oneEach('a', "")...)
	})
}

func TestFormerCoordinatorServesQueueThatWasResumedElsewhere(t *testing.T) {
	withCluster(t, func(_ *testing.T, c *cluster) {
		c.lease("a")
		c.setPaused(true)
		c.elect(1)
		c.setPaused(false)
		c.elect(0)
		c.want(c.claim(10, 0), "a/2")
	})
}

// holdFirst stops the first matching operation before it is applied. It returns a function that waits for that operation, and
// one that lets it continue.
func (c *cluster) holdFirst(matches func(operation) bool) (await, release func()) {
	var found atomic.Bool
	held, released := make(chan struct{}), make(chan struct{})
	c.intercept(func(op operation) error {
		if matches(op) && !found.Swap(true) {
			close(held)
			<-released
		}
		op.apply()
		return nil
	})
	return func() { <-held }, func() { close(released) }
}

func (op operation) readsSideStore() bool { return !op.write && op.topic == statestore.SideStore(0) }

// A look-up is slow, and the next coordinator deletes the page that it needs.
func TestFormerCoordinatorDoesNotReportDeletedPageAsLost(t *testing.T) {
	for name, leader := range map[string]int32{"reloaded": 0, "deposed": 1} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, func(_ *testing.T, c *cluster) {
				id := c.enqueue(time.Hour, "a")[0]
				c.readAll()
				await, release := c.holdFirst(func(op operation) bool {
					return op.readsSideStore() && slices.ContainsFunc(c.pageKeys(0), func(key []byte) bool { return bytes.Equal(key, op.key) })
				})
				var asking sync.WaitGroup
				asking.Go(func() { c.wantJob(quirev1.JobRequest_ACTION_UNSPECIFIED, id, "done") })
				await()
				if leader != 0 {
					c.elect(leader)
				}
				c.resetQueue(1, true)
				for len(c.pageKeys(0)) > 0 {
					virtual.Sleep(10 * time.Millisecond)
				}
				release()
				asking.Wait()
			})
		})
	}
}

func TestLateDeletionSparesNewQueueOfSameName(t *testing.T) {
	for name, step := range map[string]func(operation) bool{
		"listing pages": func(op operation) bool {
			return op.readsSideStore() && op.key[0] != statestore.OverflowKey(nil)[0]
		},
		"deleting pages": func(op operation) bool { return op.writesTo(statestore.SideStore(0)) },
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, func(t *testing.T, c *cluster) {
				c.produceDelayed(time.Minute, "a")
				c.readAll()
				deletion := &quirev1.DeleteReaderRequest{Topic: "t", Queue: "q"}
				await, release := c.holdFirst(step)
				var deleting sync.WaitGroup
				deleting.Go(func() { _, _ = c.nodes[0].Load().coordinator.HandleForwarded(t.Context(), rq.Part{}, deletion) })
				await()
				c.elect(1)
				mustRetry[wire.Message](c, wire.TypeDeleteReaderRequest, deletion)
				c.produce("t", "b")
				c.failAll(1, time.Minute)
				c.readAll()
				release()
				deleting.Wait()

				c.crash()
				virtual.Sleep(time.Minute)
				c.want(c.all(), "a/1", "b/2")
			})
		})
	}
}

func TestRequestDuringDeletionDoesNotFindPagesMissing(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.produceDelayed(time.Hour, "a")
		c.readAll()
		await, release := c.holdFirst(func(op operation) bool { return op.writesQueueState() && len(c.pageKeys(0)) == 0 })
		var requests sync.WaitGroup
		requests.Go(func() {
			mustRetry[wire.Message](c, wire.TypeDeleteReaderRequest, &quirev1.DeleteReaderRequest{Topic: "t", Queue: "q"})
		})
		await()
		requests.Go(func() {
			c.wantError(wire.TypePeekQueueRequest, &quirev1.PeekQueueRequest{Topic: "t", Queue: "q", Delayed: true}, status.ReaderNotFound)
		})
		virtual.Sleep(time.Second)
		release()
		requests.Wait()
	})
}
