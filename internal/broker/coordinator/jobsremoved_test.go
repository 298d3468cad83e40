package coordinator_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

// expireLog waits until retention has deleted a record.
func (c *cluster) expireLog(id string) {
	c.t.Helper()
	eventually(c.t, "retention", func() bool {
		<-time.After(time.Second)
		return status.CodeOf(c.RecordByID(c.t.Context(), "t", id, func(*batch.Header, *batch.View) {})) == status.RecordNotFound
	})
}

func withExpiringLog(t *testing.T, f func(*testing.T, *cluster)) {
	withConfiguredCluster(t, coordinator.Config{RestAfter: time.Hour}, func(t *testing.T, c *cluster) {
		c.check(c.Topics.Admin().DeleteTopic(t.Context(), "t"))
		_, err := c.node.Tenants.CreateTopic(t.Context(), "t", catalog.Log, map[string]string{"retention-age": "5s", "segment-age": "1s"})
		c.check(err)
		f(t, c)
	})
}

func TestPrefetchedJobCanBeCanceledAfterRetention(t *testing.T) {
	withExpiringLog(t, func(_ *testing.T, c *cluster) {
		ids := c.enqueue(0, "a", "b", "c")
		c.settle(ack, c.await(1)...)
		c.expireLog(ids[2])
		p, _ := rq.PlaceOfID(ids[1])
		c.wantJob(cancelJob, rq.RecordID(ident.TopicID{}, p, 1), "record_not_found")
		c.wantJob(showJob, ids[2], "waiting")
		c.wantJob(cancelJob, ids[2], "done canceled")
		c.wantJob(cancelJob, ids[2], "done canceled")
		c.wantAll("b")
	})
}

// stallOnce holds the first matching operation, after applying it, until the returned function is called.
func (c *cluster) stallOnce(matches func(operation) bool) (resume func()) {
	var stalled atomic.Bool
	resumed := make(chan struct{})
	c.intercept(func(op operation) error {
		if op.apply(); matches(op) && stalled.CompareAndSwap(false, true) {
			<-resumed
		}
		return nil
	})
	return func() { close(resumed) }
}

func TestJobThatIsNotFoundWhileItIsParkedIsNotDelivered(t *testing.T) {
	withExpiringLog(t, func(t *testing.T, c *cluster) {
		resume := c.stallOnce(operation.writesLetters)
		id := c.enqueue(2*time.Minute, "a")[0]
		c.wantAll()
		c.expireLog(id)
		c.wantJob(cancelJob, id, "record_not_found")
		resume()
		virtual.Sleep(2 * time.Minute)
		if c.wantAll(); c.describe().Missed != 1 {
			t.Errorf("queue = %v, want one missed job", c.describe())
		}
	})
}

func TestCancelWaitsForFetchThatHasReadRemovedJob(t *testing.T) {
	withExpiringLog(t, func(t *testing.T, c *cluster) {
		c.set("order", "none")
		id := c.enqueue(0, "a")[0]
		resume := c.stallOnce(func(op operation) bool { return op.topic == "t" })
		_, _ = c.Handle(t.Context(), wire.TypeClaimRequest, &quirev1.ClaimRequest{Topic: "t", Queue: "q"}) // times out
		c.expireLog(id)
		time.AfterFunc(time.Second, resume)
		c.wantJob(cancelJob, id, "done canceled")
		c.wantAll()
	})
}

func TestLeasedJobCanBeCanceledAfterRetention(t *testing.T) {
	withExpiringLog(t, func(_ *testing.T, c *cluster) {
		id := c.enqueue(0, "a")[0]
		job := c.claim(1, time.Hour)
		c.expireLog(id)
		p, _ := rq.PlaceOfID(id)
		c.wantJob(cancelJob, rq.RecordID(ident.TopicID{}, p, 1), "record_not_found")
		c.wantJob(showJob, id, "leased")
		c.wantJob(cancelJob, id, "done canceled")
		c.wantJob(cancelJob, id, "done canceled")
		if c.settle(ack, job...) != 1 {
			t.Error("the canceled job was acknowledged")
		}
	})
}
