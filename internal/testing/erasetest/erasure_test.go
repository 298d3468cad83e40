//go:build ci

package erasetest

import (
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/format/view"
	"github.com/quirelog/quire/internal/server/daemon"
	"github.com/quirelog/quire/internal/testing/faultbucket"
	"github.com/quirelog/quire/internal/testing/testscale"
	"github.com/quirelog/quire/internal/testing/virtual"
)

// deadline replaces the day, which takes long to simulate. hour is shortened in proportion.
var (
	deadline = testscale.Pick(4*time.Minute, 24*time.Hour)
	hour     = deadline / 24
)

func withDeadline(cfg *daemon.Config) { cfg.Node.EraseDeadline = deadline }

func onOneAndThreeNodes(t *testing.T, configure func(*daemon.Config), test func(*testing.T, *cluster)) {
	for name, nodes := range map[string]int{"one node": 1, "three nodes": 3} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { test(t, newCluster(t, nodes, configure)) })
		})
	}
}

func TestRequestErasesEveryCopy(t *testing.T) {
	onOneAndThreeNodes(t, nil, func(t *testing.T, c *cluster) {
		c.writeData()
		c.deleteData()
		if e := c.erase(); !e.Done() || len(e.Nodes) != len(c.nodes) || len(e.Retained) > 0 {
			t.Errorf("the result is %+v", e)
		}
		c.expectErased()
	})
}

// The nodes keep restarting in turn, and no client wakes the topics afterwards.
func TestDeadlineHoldsThroughRestarts(t *testing.T) {
	onOneAndThreeNodes(t, withDeadline, func(t *testing.T, c *cluster) {
		c.writeData()
		c.deleteData()
		end := time.Now().Add(deadline)
		pause := hour
		if len(c.nodes) > 1 {
			pause = testscale.Pick(4*hour, hour/3)
		}
		for i := 0; time.Until(end) > pause; i++ {
			c.restart(c.nodes[i%len(c.nodes)])
			virtual.Sleep(pause)
		}
		virtual.Sleep(time.Until(end))
		c.expectErased()
	})
}

func TestDeadlineHoldsWithoutRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, withDeadline)
		virtual.Sleep(hour) // past the work of a new process
		c.writeData()
		c.deleteData()
		virtual.Sleep(deadline)
		c.expectErased()
	})
}

func TestStreamsAreErasedWithoutRedisServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.writeData()
		c.deleteData()
		c.configure = func(cfg *daemon.Config) { cfg.Redis = "" }
		c.restart(c.nodes...)
		c.erase()
		c.expectGone(c.nodes, secrets...)
		c.configure = nil
		c.restart(c.nodes...)
		c.expectErased()
	})
}

func TestNodeThatWasDownIsReportedAndErasesAfterItsReturn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, withDeadline)
		c.writeData()
		down := c.nodes[2]
		c.stop(down)
		c.deleteData()
		e := c.erase()
		if n := e.Nodes; e.Done() || n[0].State != client.ErasureDone || n[1].State != client.ErasureDone ||
			n[2].State != client.ErasureDown || !strings.Contains(n[2].Detail, "start the node") {
			t.Errorf("the result is %+v", e)
		}
		c.expectGone(c.nodes[:2], secrets...)
		c.expectStored(down, secrets...)
		c.start(down)
		virtual.Sleep(2 * hour)
		c.expectErased()
	})
}

func TestSettingsKeepValuesAndAreReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := newCluster(t, 1, nil), t.Context()
		c.create("aged", client.TopicCache, "compact-after=7d")
		c.create("held", client.TopicCache, "retention-hold-bytes=1GiB")
		member, err := c.Group("held", "g").Join(ctx, client.StartAt(client.FromStart()))
		must(t, err)
		must(t, member.Close())
		for _, topic := range []string{"aged", "held"} {
			c.put(topic, "k", "secret-"+topic)
			c.put(topic, "k", "new")
		}
		c.create("log", client.TopicLog)
		c.produce("log", "secret-log")
		virtual.Sleep(time.Second)
		middle := time.Now()
		c.produce("log", "newer")
		_, err = c.Admin().TrimTopic(ctx, "log", client.FromTime(middle))
		must(t, err)
		_, err = c.Admin().AlterTopic(ctx, "redis.streams", map[string]string{"retention-age": "7d"})
		must(t, err)
		c.redis("XADD a 1-1 f secret-entry")
		c.redis("XDEL a 1-1")

		e, markers := c.erase(), []string{"secret-aged", "secret-held", "secret-log", "secret-entry"}
		var topics []string
		for _, d := range e.Retained {
			topics = append(topics, d.Topic)
		}
		if !e.Done() || !slices.Equal(topics, []string{"aged", "held", "log", "redis.streams"}) {
			t.Fatalf("the result is %+v", e)
		}
		c.expectStored(c.nodes[0], markers...)

		advice := strings.Fields(e.Retained[2].Reason)
		before, err := time.Parse(time.RFC3339, advice[len(advice)-1])
		must(t, err)
		_, err = c.Admin().TrimTopic(ctx, "log", client.FromTime(before))
		must(t, err)
		must(t, c.Group("held", "g").Delete(ctx))
		for topic, setting := range map[string]string{"aged": "compact-after", "redis.streams": "retention-age"} {
			_, err = c.Admin().AlterTopic(ctx, topic, map[string]string{setting: "0"})
			must(t, err)
		}
		if e := c.erase(); len(e.Retained) > 0 {
			t.Errorf("after following the advice, the result is %+v", e)
		}
		c.expectGone(c.nodes, markers...)
	})
}

func TestNothingIsWrittenWithoutDeletions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, withDeadline)
		c.create("cache", client.TopicCache, "segment-age=30d")
		c.put("cache", "k", "value")
		c.create("counts", client.TopicCounter, "segment-age=30d")
		for range 3 {
			_, err := c.Counter("counts").Add(t.Context(), []byte("k"), 1)
			must(t, err)
		}
		epochs := func() (list []uint64) {
			for _, topic := range []string{"cache", "counts"} {
				d, err := c.Admin().DescribeTopic(t.Context(), topic)
				must(t, err)
				list = append(list, d.Ranges[0].Epoch)
			}
			return list
		}
		want := epochs()
		c.restart(c.nodes...)
		virtual.Sleep(2 * hour)
		fs := c.nodes[0].fs
		fs.ResetCounts()
		virtual.Sleep(deadline)
		if n := fs.TotalCount(); n.Writes+n.Syncs > 0 {
			t.Errorf("the idle broker did %+v", n)
		}
		if got := epochs(); !slices.Equal(got, want) {
			t.Errorf("the epochs are %v, want %v: the idle ranges were loaded", got, want)
		}
	})
}

func TestBusyCacheIsCopiedOnceInItsFirstDay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, withDeadline)
		c.create("cache", client.TopicCache, "segment-age="+hour.String())
		const size = 200 << 10 // bypasses the journal
		c.put("cache", "large", strings.Repeat("x", size))
		fs := c.nodes[0].fs
		copies, last := 0, search(t, fs, "xxxxxxxx")["xxxxxxxx"]
		for range 48 {
			c.put("cache", "k", "value")
			virtual.Sleep(hour / 2)
			if now := search(t, fs, "xxxxxxxx")["xxxxxxxx"]; slices.ContainsFunc(now, func(f string) bool { return !slices.Contains(last, f) }) {
				copies, last = copies+1, now
			}
		}
		if copies != 1 {
			t.Errorf("the live value was copied %d times in the first day, want once", copies)
		}
	})
}

func TestBucketLosesDeletedDataWithinAnotherDay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bucket := faultbucket.New()
		c := newCluster(t, 1, func(cfg *daemon.Config) {
			cfg.Node.Bucket, cfg.Node.BucketGrace, cfg.RecoveryInterval = bucket, deadline, hour/60
		})
		virtual.Sleep(2 * time.Second) // the broker claims its bucket
		c.create("tiered", client.TopicLog, "local-bytes=1", "segment-age=1s")
		c.produce("tiered", "secret-tiered")
		c.create("cache", client.TopicCache)
		c.put("cache", "k", "secret-value")
		inBucket := func(marker string) []string {
			return slices.DeleteFunc(bucket.Keys(""), func(key string) bool { return !strings.Contains(string(bucket.Bytes(key)), marker) })
		}
		virtual.Sleep(hour)
		if tiered := inBucket("secret-tiered"); len(inBucket("secret-value")) == 0 || !strings.Contains(strings.Join(tiered, ""), "/segments/") {
			t.Fatalf("the bucket lacks the data: %v", bucket.Keys(""))
		}
		must(t, c.Admin().DeleteTopic(t.Context(), "tiered"))
		c.put("cache", "k", "new")
		if e := c.erase(); len(e.Retained) != 1 || !strings.Contains(e.Retained[0].Reason, "bucket") {
			t.Errorf("the result is %+v", e)
		}
		virtual.Sleep(deadline + 3*time.Minute) // deletions run once a minute
		if left := inBucket("secret-"); len(left) > 0 {
			t.Errorf("the bucket still has %v", left)
		}
	})
}

func TestErasureOverHTTPContinuesOnAnotherNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.create("cache", client.TopicCache)
		c.put("cache", "k", "secret")
		c.put("cache", "k", "new")
		web := &http.Client{Transport: &http.Transport{DialContext: c.net.Dial, DisableKeepAlives: true}}
		post := func(node int, query string) (e view.Erasure, code int) {
			res, err := web.Post("http://"+c.nodes[node].name+httpPort+"/v1/cluster/erase?"+query, "", nil)
			must(t, err)
			defer res.Body.Close()
			must(t, json.NewDecoder(res.Body).Decode(&e))
			return e, res.StatusCode
		}
		first, _ := post(0, "wait=3s")
		if first.Done || first.Before == "" || !slices.ContainsFunc(first.Nodes, func(n view.NodeErasure) bool { return n.Detail == "compacting topic cache" }) {
			t.Fatalf("during the readers' grace period, the progress is %+v", first)
		}
		if e, _ := post(1, "wait=1m&before="+url.QueryEscape(first.Before)); !e.Done || e.Before != first.Before {
			t.Errorf("the result is %+v", e)
		}
		c.expectGone(c.nodes, "secret")
		for _, query := range []string{"wait=11m", "before=yesterday", "before=2100-01-01T00:00:00Z"} {
			if _, code := post(0, query); code != http.StatusBadRequest {
				t.Errorf("%s: status %d", query, code)
			}
		}
	})
}

func TestStatusReportsDelayedErasure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// At this rate, copying the cache's other values takes longer than the deadline.
		c := newCluster(t, 1, func(cfg *daemon.Config) {
			withDeadline(cfg)
			cfg.Node.CompactRate = int64(4 << 20 * time.Second / deadline)
		})
		delayed := func() bool {
			s, err := c.Admin().ClusterStatus(t.Context())
			must(t, err)
			return slices.ContainsFunc(s.Problems, func(p client.Problem) bool { return p.Kind == "erasure_delayed" })
		}
		c.create("cache", client.TopicCache)
		for i := range 12 {
			c.put("cache", string(rune('a'+i)), strings.Repeat("x", 500<<10))
		}
		c.put("cache", "l", "new")
		if virtual.Sleep(19 * hour); delayed() {
			t.Error("the status reports a delay five hours before the deadline")
		}
		if virtual.Sleep(2 * hour); !delayed() {
			t.Error("the status reports no delay three hours before the deadline")
		}
		if virtual.Sleep(2 * deadline); delayed() {
			t.Error("the status still reports a delay after the erasure")
		}
	})
}
