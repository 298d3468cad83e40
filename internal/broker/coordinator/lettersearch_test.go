package coordinator_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

const (
	oldestFirst = quirev1.ListDeadLettersRequest_ORDER_OLDEST
	newestFirst = quirev1.ListDeadLettersRequest_ORDER_NEWEST
)

// killInOrder appends the sorted values, and rejects them in the given order, a second apart. It returns the jobs' IDs by value.
func (d *session) killInOrder(values ...string) map[string]string {
	d.t.Helper()
	d.enqueue(0, slices.Sorted(slices.Values(values))...)
	jobs, ids := d.wantAll(values...), map[string]string{}
	for _, value := range values {
		job := jobs[slices.IndexFunc(jobs, func(r *quirev1.QueueRecord) bool { return string(r.Value) == value })]
		d.rejectWithReason("reason of "+value[len(value)-1:], job)
		ids[value] = job.Id
		virtual.Sleep(time.Second)
	}
	return ids
}

// search returns the values of the letters that m selects, and the number of empty pages. It calls between after each page.
func (c *cluster) search(m *quirev1.ListDeadLettersRequest, between func(*quirev1.ListDeadLettersResponse)) (values string, empty int) {
	c.t.Helper()
	var list []string
	for m.Topic, m.Queue = "t", "q"; ; {
		page := mustRetry[*quirev1.ListDeadLettersResponse](c, wire.TypeListDeadLettersRequest, m)
		for _, l := range page.Letters {
			list = append(list, string(l.Record.Value))
		}
		if m.After = page.Next; m.After == "" {
			return strings.Join(list, " "), empty
		}
		if page.Scanned > 0 {
			empty++
		}
		if between != nil {
			between(page)
		}
	}
}

func TestDeadLettersAreSortedAndSearched(t *testing.T) {
	for _, cfg := range []coordinator.Config{{}, {MaxSortedLetters: 1, MaxStored: 1}} {
		withConfiguredCluster(t, cfg, func(t *testing.T, c *cluster) {
			began := c.Now()
			c.killInOrder("dÄ1", "a2", "f3", "bä4", "e5", "c1")
			after := func(d time.Duration) int64 { return int64(began.Add(d)) }
			for want, m := range map[string]*quirev1.ListDeadLettersRequest{
				"a2 bä4 c1 dÄ1 e5 f3": {},
				"dÄ1 a2 f3 bä4 e5 c1": {Order: oldestFirst},
				"c1 e5 bä4 f3 a2 dÄ1": {Order: newestFirst, Limit: 2},
				"dÄ1 bä4":             {Search: []byte("Ä")},
				"c1 dÄ1":              {Search: []byte("OF 1"), Order: newestFirst},
				"f3 bä4":              {SinceUs: after(1500 * time.Millisecond), UntilUs: after(3500 * time.Millisecond), Limit: 1},
				"":                    {Search: []byte("absent")},
			} {
				got, empty := c.search(m, nil)
				if got != want || (empty > 0) != (cfg.MaxSortedLetters > 0 && wire.SearchesLetters(m)) {
					t.Errorf("%v lists %q with %d unfinished pages, want %q", m, got, empty, want)
				}
			}
		})
	}
}

func TestSearchContinuesAfterCrashAndSkipsSettledLetters(t *testing.T) {
	withConfiguredCluster(t, coordinator.Config{MaxSortedLetters: 3}, func(t *testing.T, c *cluster) {
		ids := c.killInOrder("d", "a", "f", "b", "e", "c")
		got, _ := c.search(&quirev1.ListDeadLettersRequest{Order: oldestFirst, Limit: 1}, func(page *quirev1.ListDeadLettersResponse) {
			switch string(page.Letters[0].Record.Value) {
			case "d":
				c.redrive(&quirev1.SettleDeadLettersRequest{Topic: "t", Queue: "q", Ids: []string{ids["a"]}})
			case "b":
				c.crash()
			}
		})
		if got != "d f b e c" {
			t.Errorf("listed %q", got)
		}
	})
}

func TestSearchListsDamagedLetter(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.killInOrder("a")
		key := append(statestore.QueuePrefix(c.queueKey("q")), []byte{7: 1, 15: 9}...)
		c.write(statestore.SideStore(c.storeOf("q")), key, []byte{0xff, 0xff})
		m := &quirev1.ListDeadLettersRequest{Topic: "t", Queue: "q", Order: oldestFirst}
		letters := mustRetry[*quirev1.ListDeadLettersResponse](c, wire.TypeListDeadLettersRequest, m).Letters
		if len(letters) != 2 || !strings.Contains(letters[0].Reason, "damaged") {
			t.Fatalf("listed %v", letters)
		}
		if unknown := c.redrive(&quirev1.SettleDeadLettersRequest{Topic: "t", Queue: "q", Ids: []string{letters[0].Id}}); len(unknown) > 0 {
			t.Error("the damaged letter cannot be discarded")
		}
	})
}

func TestSearchRejectsBadInput(t *testing.T) {
	inBubble(t, func(_ *testing.T, d *session, _ vfs.FS) {
		d.killInOrder("a")
		for _, m := range []*quirev1.ListDeadLettersRequest{
			{Order: 9}, {SinceUs: 2, UntilUs: 1}, {Search: make([]byte, 2000)}, {Order: oldestFirst, After: "t"}, {Order: oldestFirst, After: d.dead()[0].Id},
		} {
			m.Topic, m.Queue = "t", "q"
			d.wantError(wire.TypeListDeadLettersRequest, m, status.InvalidArgument)
		}
	})
}

// useBothIDs takes the dead letters of the given jobs through a redrive by the job's ID and a cancellation by the letter's.
func (d *session) useBothIDs(ids map[string]string) {
	d.t.Helper()
	for _, letter := range d.dead() {
		id := ids[string(letter.Record.Value)]
		if job := ask[*quirev1.JobResponse](d, wire.TypeJobRequest, &quirev1.JobRequest{Topic: "t", Queue: "q", Id: letter.Id}); job.Id != id {
			d.t.Fatalf("the letter's job is %v, want %s", job, id)
		}
		d.wantJob(cancelJob, letter.Id, "job_dead")
		p, _ := rq.PlaceOfID(id)
		foreign := rq.RecordID(ident.TopicID{}, p, 1)
		m := &quirev1.SettleDeadLettersRequest{Topic: "t", Queue: "q", Redrive: true, Ids: []string{foreign, id, letter.Id}}
		if unknown := d.redrive(m); !slices.Equal(unknown, []uint32{0, 2}) {
			d.t.Fatalf("the unknown IDs are %v", unknown)
		}
		d.wantJob(showJob, rq.LetterID(p, 1), "record_not_found")
		d.wantJob(showJob, letter.Id, "waiting redriven")
		d.claim(1, time.Hour)
		d.wantJob(showJob, letter.Id, "leased redriven")
		d.wantJob(cancelJob, letter.Id, "done canceled")
	}
	if q := d.describe(); q.Depth+q.Dead > 0 {
		d.t.Errorf("%v", q)
	}
}

func TestJobAndDeadLetterTakeEachOthersID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := openCut(t)
		d.useBothIDs(d.killInOrder(oneEach('a', "")...))
	})
}

func TestLetterIDFindsJobAfterRetention(t *testing.T) {
	withExpiringLog(t, func(_ *testing.T, c *cluster) {
		newWorker(c).shardQueue()
		values := oneEach('a', "")
		ids := c.killInOrder(values...)
		c.expireLog(ids[slices.Max(values)])
		c.useBothIDs(ids)
	})
}
