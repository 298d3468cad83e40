package coordinator_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

var listStates = []string{"ready", "leased", "delayed", "retrying", "blocked"}

// jobsIn returns the jobs in a state, which it reads in pages of the given size.
func (d *session) jobsIn(name string, limit uint32) (list []*quirev1.PeekedRecord) {
	d.t.Helper()
	state, err := wire.JobListState(name)
	d.check(err)
	for m := (&quirev1.PeekQueueRequest{Topic: "t", Queue: "q", State: state, Limit: limit}); ; {
		page := ask[*quirev1.PeekQueueResponse](d, wire.TypePeekQueueRequest, m)
		if list, m.After = append(list, page.Records...), page.Next; len(page.Records) > int(limit) {
			d.t.Fatalf("a page of %d has %d jobs", limit, len(page.Records))
		}
		if m.After == "" {
			return list
		}
	}
}

// wantListed checks the listing of every state, and that the counts agree. want has the sorted values, with spaces between them.
func (d *session) wantListed(want map[string]string) {
	d.t.Helper()
	synctest.Wait()
	c := d.describe().Counts
	for i, state := range listStates {
		for _, limit := range []uint32{1, 100} {
			var got []string
			for _, job := range d.jobsIn(state, limit) {
				if got = append(got, string(job.Record.Value)); (job.UntilUs == 0) != (state == "ready" || state == "blocked") {
					d.t.Errorf("the %s job %s waits until %d", state, job.Record.Value, job.UntilUs)
				}
			}
			if slices.Sort(got); strings.Join(got, " ") != want[state] {
				d.t.Errorf("%s jobs in pages of %d: got %q, want %q", state, limit, got, want[state])
			}
		}
		if n := []uint64{c.Ready, c.Leased, c.Delayed, c.Retrying, c.Blocked}[i]; !c.Estimated && int(n) != len(strings.Fields(want[state])) {
			d.t.Errorf("%d jobs are counted as %s, want %q", n, state, want[state])
		}
	}
}

func TestJobIsListedInOneStateWhereverItIs(t *testing.T) {
	eachJobSituation(t, func(d *txSession, id, shown string) {
		state, _, _ := strings.Cut(strings.Replace(shown, "waiting", "ready", 1), " ")
		if strings.Contains(d.t.Name(), "retry") {
			state = "retrying"
		}
		d.wantListed(map[string]string{state: "a2"})
		if job := d.jobsIn(state, 1)[0]; job.Record.Id != id || job.Unread != strings.Contains(shown, "unread") {
			d.t.Errorf("listed %v, want the ID %s", job, id)
		}
		if state != "leased" {
			d.wantJob(runJob, id, strings.Replace(shown, "delayed", "waiting", 1))
			d.wantListed(map[string]string{"ready": "a2"})
			d.wantJob(cancelJob, id, "done canceled")
			d.wantListed(nil)
		}
	})
}

func TestBlockedJobsAreListedInMemoryInRunsAndInLog(t *testing.T) {
	inBubble(t, func(_ *testing.T, d *session, _ vfs.FS) {
		d.set("order", "key")
		d.enqueue(0, "a1", "b1", "a2", "b2")
		d.retryAfter(time.Hour, d.claim(2, time.Hour)[0])
		d.readAll()
		virtual.Sleep(time.Minute) // the queue stops reading ahead
		d.enqueue(0, "a3", "c1", "b3", "d1", "c2")
		d.enqueue(time.Hour, "e1")
		d.enqueue(0, "e2", "d2")
		d.wantListed(map[string]string{"ready": "c1 d1 e2", "leased": "b1", "delayed": "e1", "retrying": "a1", "blocked": "a2 a3 b2 b3 c2 d2"})
		if got := d.peekAll(true); !slices.Equal(got, []string{"a1"}) {
			d.t.Errorf("the listing without a state has %q", got)
		}
	})
}

func TestDueJobsInRunsAreListedAsReady(t *testing.T) {
	inBubble(t, func(_ *testing.T, d *session, _ vfs.FS) {
		d.enqueue(2*time.Minute, "a", "b")
		d.enqueue(time.Hour, "c")
		d.readAll()
		virtual.Sleep(3 * time.Minute)
		d.wantListed(map[string]string{"ready": "a b", "delayed": "c"})
	})
}

func TestAllShardsListTheirJobs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := openCut(t)
		sorted := func(values []string) string { return strings.Join(slices.Sorted(slices.Values(values)), " ") }
		retrying, ready, delayed := oneEach('a', "1"), oneEach('a', "2"), oneEach('a', "3")
		d.enqueue(0, retrying...)
		d.retryAfter(time.Hour, d.wantAll(retrying...)...)
		virtual.Sleep(time.Minute)
		d.enqueue(0, ready...)
		d.enqueue(time.Hour, delayed...)
		d.wantListed(map[string]string{"retrying": sorted(retrying), "ready": sorted(ready), "delayed": sorted(delayed)})
	})
}

func TestListingRejectsBadInput(t *testing.T) {
	inBubble(t, func(_ *testing.T, d *session, _ vfs.FS) {
		d.set("order", "none")
		d.enqueue(0, "a", "b")
		ready := quirev1.JobListState_JOB_LIST_STATE_READY
		inLog := ask[*quirev1.PeekQueueResponse](d, wire.TypePeekQueueRequest, &quirev1.PeekQueueRequest{Topic: "t", Queue: "q", State: ready}).Next
		for _, m := range []*quirev1.PeekQueueRequest{{State: 99}, {State: ready, Delayed: true}, {State: ready, After: inLog + "x"}, {After: "p"}} {
			m.Topic, m.Queue = "t", "q"
			d.wantError(wire.TypePeekQueueRequest, m, status.InvalidArgument)
		}
	})
}
