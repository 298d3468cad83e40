//go:build ci

package coordinator_test

import (
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

func TestListingOfLongBacklogIsBoundedAndMarksUncheckedJobs(t *testing.T) {
	inBubble(t, func(t *testing.T, d *session, _ vfs.FS) {
		const backlog = 200_000
		d.set("order", "key")
		d.produceJobs(0, backlog, 2, 0)
		d.enqueue(0, "z")
		d.enqueue(time.Hour, "later")
		m := &quirev1.PeekQueueRequest{Topic: "t", Queue: "q", State: quirev1.JobListState_JOB_LIST_STATE_DELAYED}
		for range 2 {
			page := ask[*quirev1.PeekQueueResponse](d, wire.TypePeekQueueRequest, m)
			if m.After = page.Next; len(page.Records) > 0 {
				t.Fatal("one page has read the whole backlog")
			}
		}
		if delayed := d.jobsIn("delayed", 10); len(delayed) != 1 {
			t.Errorf("delayed jobs: %v", delayed)
		}
		ready := d.jobsIn("ready", 10)
		if len(ready) != 3 || ready[1].MayBeBlocked || string(ready[2].Record.Value) != "z" {
			t.Fatalf("ready jobs: %v", ready)
		}
		d.produceJobs(backlog, backlog, 2, 0)
		d.enqueue(0, "z2")
		if ready = d.jobsIn("ready", 10); len(ready) != 4 || !ready[3].MayBeBlocked {
			t.Errorf("ready jobs: %v", ready)
		}
	})
}
