package coordinator_test

import (
	"bytes"
	"fmt"
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

func (d *session) failWith(reason string, delay time.Duration, records ...*quirev1.QueueRecord) {
	d.t.Helper()
	m := retryRequest(delay, records...)
	m.Reason = reason
	ask[*quirev1.SettleResponse](d, wire.TypeSettleRequest, m)
}

func errorsText(errors []*quirev1.JobError) string {
	var list []string
	for _, e := range errors {
		list = append(list, fmt.Sprint(e.Attempt, " ", e.Consumer, " ", e.Reason))
	}
	return strings.Join(list, "; ")
}

func (d *session) wantErrors(id string, want ...string) {
	d.t.Helper()
	job := ask[*quirev1.JobResponse](d, wire.TypeJobRequest, &quirev1.JobRequest{Topic: "t", Queue: "q", Id: id})
	if got := errorsText(job.Errors); got != strings.Join(want, "; ") {
		d.t.Fatalf("the %v job has the errors %q, want %q", job.State, got, want)
	}
}

func TestErrorsFollowJobThroughRunsCrashesAndRedrive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewCrashableMem()
		d := openWith(t, fs, 0, coordinator.Config{})
		d.create("t")
		id := d.enqueue(0, "a1")[0]
		claim := func(consumer string) *quirev1.QueueRecord {
			m := &quirev1.ClaimRequest{Topic: "t", Queue: "q", WaitMs: 30_000, LeaseMs: 1000, Consumer: consumer}
			jobs := ask[*quirev1.ClaimResponse](d, wire.TypeClaimRequest, m).Records
			if len(jobs) != 1 || len(jobs[0].Errors) > 0 {
				t.Fatalf("claimed %v, want one job without errors", jobs)
			}
			return jobs[0]
		}
		crash := func() {
			clone := fs.CrashClone(vfs.CrashCloneCfg{})
			d.close()
			fs, d = clone, openWith(t, clone, 0, coordinator.Config{})
		}
		all := []string{"1 w1 in memory", "2 w2 parked", "3 w1 " + rq.LeaseEnded, "4 w2 parked again", "5 w1 last", "1 w2 redriven"}
		d.failWith("in memory", 0, claim("w1"))
		crash()
		d.wantErrors(id, all[:1]...)
		d.failWith("parked", 15*time.Second, claim("w2"))
		if virtual.Sleep(time.Second); !d.stores("in memory") {
			t.Fatal("the errors are not in a run")
		}
		crash()
		d.wantErrors(id, all[:2]...)
		claim("w1")
		d.wantErrors(id, all[:2]...)
		d.failWith("parked again", 15*time.Second, claim("w2"))
		d.wantErrors(id, all[:4]...)
		d.failWith("last", 0, claim("w1"))
		d.wantErrors(id, all[:5]...)
		letters := d.dead()
		if got := errorsText(letters[0].Record.Errors); got != strings.Join(all[:5], "; ") {
			t.Errorf("the dead letter has the errors %q", got)
		}
		if last := letters[0].Record.Errors[4]; time.Duration(letters[0].DiedUs-last.TimeUs).Abs()*time.Microsecond > time.Second {
			t.Errorf("the last error is %v, but the job died at %d", last, letters[0].DiedUs)
		}
		d.wantErrors(id, all[:5]...)
		ask[*quirev1.SettleDeadLettersResponse](d, wire.TypeSettleDeadLettersRequest,
			&quirev1.SettleDeadLettersRequest{Topic: "t", Queue: "q", Ids: []string{letters[0].Id}, Redrive: true})
		d.failWith("redriven", 0, claim("w2"))
		d.wantErrors(id, all[1:]...)
		d.settle(ack, claim("w1"))
		d.wantErrors(id)
	})
}

func TestOlderClusterStoresNeitherErrorsNorMaxBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := openAs(t, vfs.NewMem(), 0, coordinator.Config{}, func(b *host) coordinator.Broker {
			b.level = feature.Floor
			return b
		})
		d.create("t")
		id := d.enqueue(0, "a1")[0]
		d.failWith("tired", 0, d.await(1)...)
		d.wantErrors(id)
		if _, err := d.Handle(t.Context(), wire.TypeAlterQueueRequest, alterRequest("max-backoff", "1m")); status.CodeOf(err) != status.NotSupported {
			t.Errorf("setting max-backoff: %v", err)
		}
		retries := &quirev1.CountDeadReasonsRequest{Topic: "t", Queue: "q", Retrying: true}
		if _, err := d.Handle(t.Context(), wire.TypeCountDeadReasonsRequest, retries); status.CodeOf(err) != status.NotSupported {
			t.Errorf("counting retries: %v", err)
		}
	})
}

// statesHave reports whether any value of the first state store has the text.
func (d *session) statesHave(text string) (found bool) {
	d.t.Helper()
	store, err := d.StateStore(d.t.Context(), statestore.Readers)
	if err == nil {
		err = store.Each(d.t.Context(), nil, func(v *kv.KeyValue) error {
			found = found || bytes.Contains(v.Value, []byte(text))
			return nil
		})
	}
	if err != nil {
		d.t.Fatal(err)
	}
	return found
}

func TestErasureRemovesErrorsOfTrimmedJobsOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := openWith(t, vfs.NewMem(), 0, coordinator.Config{MinBaseBytes: 1000})
		d.create("t")
		d.enqueue(0, "a", "b", "c")
		virtual.Sleep(time.Second)
		between := d.Now()
		id := d.enqueue(0, "d", "e")[0]
		jobs := d.await(5)
		d.failWith("secret in a run", time.Hour, jobs[0])
		d.failWith("kept", 15*time.Second, jobs[3])
		virtual.Sleep(time.Second)
		d.failWith("secret in a base", 0, jobs[1])
		d.failWith("secret in memory", 0, jobs[2])
		d.failWith(strings.Repeat("large ", 170), 0, jobs[4]) // from now on, the state is stored as deltas
		virtual.Sleep(15 * time.Second)
		for leased := 0; leased < 4; {
			for _, job := range d.await(4) {
				if leased++; string(job.Value) == "b" {
					d.settle(ack, job)
				}
			}
		}
		if !d.statesHave("secret in a base") || !d.statesHave("secret in memory") || !d.stores("secret in a run") {
			t.Fatal("the secrets are not where the test needs them")
		}
		d.trimBefore(logreader.Start{Kind: logreader.StartTime, Time: between})
		eventually(t, "the erasure", func() bool {
			swept, err := d.SweepDeleted(t.Context())
			return swept && err == nil
		})
		if d.statesHave("secret") || d.stores("secret") {
			t.Errorf("after the erasure, a secret is in a state: %t, and in a run: %t", d.statesHave("secret"), d.stores("secret"))
		}
		d.wantErrors(id, "1 unnamed kept")
	})
}

func (d *session) retryReasons() map[string]uint64 {
	d.t.Helper()
	counts, m := map[string]uint64{}, &quirev1.CountDeadReasonsRequest{Topic: "t", Queue: "q", Retrying: true}
	for more := true; more; more = m.After != "" {
		page := ask[*quirev1.CountDeadReasonsResponse](d, wire.TypeCountDeadReasonsRequest, m)
		for _, r := range page.Reasons {
			counts[r.Reason] += r.Count
		}
		m.After = page.Next
	}
	return counts
}

func TestRetriesOfAllShardsAreGroupedByReason(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := openTrio(t, vfs.NewMem(), 0)
		d.create("t")
		d.produce("t", "before")
		d.failWith("down", time.Hour, d.await(1)...)
		d.cut()
		d.enqueue(time.Hour, "delayed")
		d.produce("t", oneEach('a', "")...)
		jobs := d.wantAll(oneEach('a', "")...)
		for i, job := range jobs {
			d.failWith([]string{"down", "slow"}[i%2], []time.Duration{time.Hour, 9 * time.Second, time.Hour}[i%3], job)
		}
		virtual.Sleep(time.Second)
		want := map[string]uint64{"down": uint64(len(jobs)+1)/2 + 1, "slow": uint64(len(jobs)) / 2}
		if got := d.retryReasons(); !maps.Equal(got, want) {
			t.Errorf("the reasons are %v, want %v", got, want)
		}
		listed := uint64(0)
		m := &quirev1.PeekQueueRequest{Topic: "t", Queue: "q", State: quirev1.JobListState_JOB_LIST_STATE_RETRYING, Reason: new("slow"), Limit: 2}
		for more := true; more; more = m.After != "" {
			page := ask[*quirev1.PeekQueueResponse](d, wire.TypePeekQueueRequest, m)
			for _, p := range page.Records {
				if listed++; errorsText(p.Record.Errors) != "1 unnamed slow" {
					t.Errorf("listed %v", p)
				}
			}
			m.After = page.Next
		}
		if listed != want["slow"] {
			t.Errorf("listed %d jobs, want %d", listed, want["slow"])
		}
	})
}
