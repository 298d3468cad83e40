//go:build ci

package erasetest

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/format/view"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/server/daemon"
	"github.com/quirelog/quire/internal/storage/objstore"
	"github.com/quirelog/quire/internal/testing/faultbucket"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// person is the key to erase. It and all its values contain "secret-".
const person = "secret-person"

func ofPerson(r *record.Record) { r.Key = []byte(person) }

func (c *cluster) erasePerson(topic string) uint64 {
	c.t.Helper()
	e, err := c.Admin().EraseKeys(c.t.Context(), topic, []byte(person))
	must(c.t, err)
	return e.Number
}

func (c *cluster) awaitErasures(topic string, limit time.Duration) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), limit)
	defer cancel()
	began := time.Now()
	if e, err := c.Admin().AwaitKeyErasure(ctx, topic, 0, nil); err != nil {
		c.t.Fatalf("%v; progress: %+v", err, e)
	}
	c.t.Logf("the erasure took %v", time.Since(began))
}

func (c *cluster) expectWaiting(topic string, stage client.KeyErasureStage, reason string) {
	c.t.Helper()
	if e, err := c.Admin().KeyErasure(c.t.Context(), topic, 0); err != nil || e.Stage != stage || !strings.Contains(e.WaitingFor, reason) {
		c.t.Fatalf("the erasure is %+v, want stage %s and the reason %q; error %v", e, stage, reason, err)
	}
}

func (c *cluster) countKey(topic, key string) uint64 {
	c.t.Helper()
	found, err := c.Admin().PreviewEraseKeys(c.t.Context(), topic, []byte(key))
	must(c.t, err)
	return found.Records
}

func usingBucket(bucket *faultbucket.Bucket) func(*daemon.Config) {
	return func(cfg *daemon.Config) { cfg.Node.Bucket, cfg.RecoveryInterval = bucket, 10*time.Second }
}

func objectsWith(bucket *faultbucket.Bucket, marker string) []string {
	return slices.DeleteFunc(bucket.Keys(""), func(key string) bool { return !bytes.Contains(bucket.Bytes(key), []byte(marker)) })
}

// produceSealed appends a segment with one of the person's records and another record, and waits for its upload.
func (c *cluster) produceSealed(topic, value string) {
	c.produce(topic, value, ofPerson)
	c.produce(topic, "live-record")
	must(c.t, c.Admin().ReassignTopic(c.t.Context(), topic))
	virtual.Sleep(5 * time.Second)
}

func TestErasedKeyLeavesDisksAndBucket(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		synctest.Test(t, func(t *testing.T) {
			bucket, ctx := faultbucket.New(), t.Context()
			c := newCluster(t, nodes, usingBucket(bucket))
			for _, topic := range []string{"orders", "other"} {
				c.create(topic, client.TopicLog, "local-age=1s")
			}
			c.produce("other", "in-grace-period")
			must(t, c.Admin().ReassignTopic(ctx, "other"))
			c.produceSealed("orders", "secret-trimmed")
			_, err := c.Admin().TrimTopic(ctx, "orders", client.FromEnd())
			must(t, err)
			must(t, c.Admin().DeleteTopic(ctx, "other"))
			c.create("cache", client.TopicCache)
			c.put("cache", "k", "overwritten")
			c.put("cache", "k", "new")

			c.produce("orders", "secret-delayed", ofPerson, delayed)
			c.produceSealed("orders", "secret-dead")
			must(t, c.Queue("orders", "q").RejectWithReason(ctx, "secret-reason", c.claim("orders")))
			must(t, c.Queue("orders", "q").Reject(ctx, c.claim("orders")))
			c.produceSealed("orders", "secret-parent")
			must(t, c.Admin().SplitTopic(ctx, "orders", nil))
			c.produce("orders", "secret-open", ofPerson)
			virtual.Sleep(15 * time.Second)
			for _, marker := range []string{"secret-trimmed", "secret-dead", "secret-reason", "secret-open"} {
				if len(objectsWith(bucket, marker)) == 0 {
					t.Errorf("the bucket does not have %s", marker)
				}
			}
			if n := c.countKey("orders", person); n != 4 {
				t.Errorf("the dry run counts %d records, want 4", n)
			}
			var tx client.Tx
			tx.Append("orders", record.Record{Key: []byte(person), Value: []byte("secret-effect")})
			_, err = c.Commit(ctx, &tx, "id")
			must(t, err)

			c.erasePerson("orders")
			c.awaitErasures("orders", 30*time.Second)
			c.expectGone(c.nodes, "secret-")
			if keys := objectsWith(bucket, "secret-"); len(keys) > 0 {
				t.Errorf("the bucket still has %v", keys)
			}
			if len(objectsWith(bucket, "in-grace-period")) == 0 {
				t.Error("the object of another topic lost its grace period")
			}
			c.expectStored(c.nodes[0], "overwritten")
			if dead, err := client.Collect(c.Queue("orders", "q").DeadLetters(ctx)); len(dead) != 1 || c.countKey("orders", "k") != 2 {
				t.Errorf("the other key has %d dead letters and %d records, want 1 and 2; error %v", len(dead), c.countKey("orders", "k"), err)
			}
		})
	}
}

func TestKeyErasureWaitsForNodeAndSurvivesRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.create("orders", client.TopicLog, "partitions=3")
		c.produce("orders", "secret-dead", ofPerson)
		must(t, c.Queue("orders", "q").Reject(t.Context(), c.claim("orders")))
		c.stop(c.nodes[2])
		c.erasePerson("orders")
		virtual.Sleep(16 * time.Minute)
		c.expectWaiting("orders", client.ErasingQueues, "node n3 is down")
		if dead, err := client.Collect(c.Queue("orders", "q").DeadLetters(t.Context())); err != nil || len(dead) > 0 || c.countKey("orders", person) > 0 {
			t.Errorf("the records or their %d dead letters are still readable; error %v", len(dead), err)
		}
		s, err := c.Admin().ClusterStatus(t.Context())
		if !slices.ContainsFunc(s.Problems, func(p client.Problem) bool { return strings.Contains(p.Cause, "erasure 1 of topic orders") }) {
			t.Errorf("the status has the problems %+v; error %v", s.Problems, err)
		}
		c.restart(c.nodes...)
		c.awaitErasures("orders", time.Minute)
		c.expectGone(c.nodes, "secret-")
	})
}

func TestKeyErasureWaitsForSlowUploadAndForHeir(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bucket := faultbucket.New()
		c := newCluster(t, 1, func(cfg *daemon.Config) { cfg.Node.Bucket = bucket })
		c.create("orders", client.TopicLog, "local-age=1s")
		virtual.Sleep(5 * time.Second)
		owner, _, _ := strings.Cut(bucket.Keys("")[0], "/")
		heir := owner + "/heirs/another"
		bucket.Set(heir, []byte("another"))
		bucket.Inject(func(op objstore.Op, key string) (f faultbucket.Fault) {
			if op == objstore.OpPut && !strings.HasSuffix(key, "heartbeat") {
				f.Delay = time.Minute
			}
			return f
		})
		c.produceSealed("orders", "secret-slow")
		bucket.Inject(nil)
		c.produceSealed("orders", "secret-shared")
		c.erasePerson("orders")
		virtual.Sleep(30 * time.Second)
		c.expectWaiting("orders", client.ErasingDisks, "")
		virtual.Sleep(2 * time.Minute)
		c.expectWaiting("orders", client.ErasingBucket, heir)
		if len(objectsWith(bucket, "secret-shared")) == 0 {
			t.Error("an object that another cluster reads was deleted")
		}
		c.produce("orders", "secret-later", ofPerson)
		c.erasePerson("orders")
		virtual.Sleep(30 * time.Second)
		c.expectGone(c.nodes, "secret-")

		c.stop(c.nodes...)
		bucket.Remove(heir)
		c.start(c.nodes...)
		virtual.Sleep(time.Minute)
		c.expectWaiting("orders", client.ErasingBucket, "no copy of this cluster")
		c.awaitErasures("orders", 3*time.Minute)
		if keys := objectsWith(bucket, "secret-"); len(keys) > 0 {
			t.Errorf("the bucket still has %v", keys)
		}
	})
}

func TestKeyErasureCoversAcknowledgedRecordsDuringSplits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.create("orders", client.TopicLog)
		const total = 200
		var acknowledged atomic.Uint64
		var load sync.WaitGroup
		load.Go(func() {
			for ; acknowledged.Load() < total; <-time.After(5 * time.Millisecond) {
				c.produce("orders", "value", ofPerson)
				acknowledged.Add(1)
			}
		})
		virtual.Sleep(200 * time.Millisecond)
		load.Go(func() {
			for range 3 {
				must(t, c.Admin().SplitTopic(t.Context(), "orders", nil))
			}
		})
		before := acknowledged.Load()
		c.erasePerson("orders")
		after := acknowledged.Load() + 1
		load.Wait()
		c.awaitErasures("orders", time.Minute)
		if erased := total - c.countKey("orders", person); erased < before || erased > after || before == 0 {
			t.Errorf("%d records were erased, want %d to %d", erased, before, after)
		}
	})
}

func TestManyKeysAreCountedAndErased(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.create("orders", client.TopicLog)
		keys, records := [][]byte{{}}, []record.Record{{Key: []byte{}, Value: []byte("secret-empty")}, {Value: []byte("keyless")}}
		for i := range 3500 {
			keys = append(keys, fmt.Appendf(nil, "secret-\xff%d", i))
			records = append(records, record.Record{Key: keys[i+1]})
		}
		_, err := c.Produce(t.Context(), "orders", records...)
		must(t, err)
		if found, err := c.Admin().PreviewEraseKeys(t.Context(), "orders", keys...); found != (client.KeyRecords{Records: 3501, Keys: 3501}) {
			t.Errorf("the dry run found %+v; error %v", found, err)
		}
		_, err = c.Admin().EraseKeys(t.Context(), "orders", keys...)
		must(t, err)
		c.awaitErasures("orders", time.Minute)
		c.expectGone(c.nodes, "secret-")
		c.expectStored(c.nodes[0], "keyless")
	})
}

func TestRetriedKeyErasureSparesNewerRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.create("orders", client.TopicLog)
		send := func(method, body string, into any) {
			req, err := http.NewRequestWithContext(t.Context(), method, "http://n1"+httpPort+"/v1/topics/orders/erasures", strings.NewReader(body))
			must(t, err)
			req.Host = "localhost"
			res, err := (&http.Transport{DialContext: c.net.Dial, DisableKeepAlives: true}).RoundTrip(req)
			must(t, err)
			defer res.Body.Close()
			must(t, json.NewDecoder(res.Body).Decode(into))
		}
		var list view.KeyErasures
		send(http.MethodGet, "", &list)
		body := fmt.Sprintf(`{"keys":[%q],"ticket":%q}`, person, list.Ticket)
		for _, value := range []string{"secret-older", "newer"} {
			c.produce("orders", value, ofPerson)
			var e view.KeyErasure
			if send(http.MethodPost, body, &e); e.Number != 1 {
				t.Fatalf("the erasure is %+v", e)
			}
		}
		c.awaitErasures("orders", time.Minute)
		var problem struct{ Code status.Code }
		send(http.MethodPost, body, &problem)
		if send(http.MethodGet, "", &list); problem.Code != status.Unknown || list.Last != 1 || c.countKey("orders", person) != 1 {
			t.Errorf("a late retry got %q, and left the erasures %+v and %d records", problem.Code, list, c.countKey("orders", person))
		}
		c.expectGone(c.nodes, "secret-older")
	})
}

func TestOnlyUsersLogsCanEraseKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.create("cache", client.TopicCache)
		c.create("counts", client.TopicCounter)
		c.redis("XADD a 1-1 f v")
		all, err := client.Collect(c.Admin().Topics(t.Context()))
		if len(all) < 3 {
			t.Fatalf("the topics are %v; error %v", all, err)
		}
		for _, topic := range all {
			if topic.Name == "redis.messages" { // a plain log
				continue
			}
			if _, err := c.Admin().EraseKeys(t.Context(), topic.Name, []byte(person)); status.CodeOf(err) != status.WrongTopicType {
				t.Errorf("%s: %v", topic.Name, err)
			}
		}
		c.create("changelog", client.TopicLog, "partitions=1", "compact=true")
		if e := c.erase(); len(e.Retained) != 1 || e.Retained[0].Topic != "changelog" {
			t.Errorf("an erasure of deleted data retains %+v, want the compacted log", e.Retained)
		}
	})
}

func TestSlowDryRunContinuesInSeveralRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bucket := faultbucket.New()
		c := newCluster(t, 1, func(cfg *daemon.Config) { cfg.Node.Bucket = bucket })
		c.create("orders", client.TopicLog, "local-age=1s")
		for range 6 {
			c.produceSealed("orders", strings.Repeat("v", 600<<10))
		}
		bucket.Inject(func(objstore.Op, string) faultbucket.Fault { return faultbucket.Fault{Delay: time.Second} })
		ctx, pages := wire.Capture[*quirev1.CountKeysResponse](t.Context())
		found, err := c.Admin().PreviewEraseKeys(ctx, "orders", []byte(person), []byte("nobody"))
		if n := len(pages.Take()); found != (client.KeyRecords{Records: 6, Keys: 1}) || n < 2 {
			t.Errorf("the dry run found %+v in %d requests; error %v", found, n, err)
		}
	})
}

func TestErasureCoversSegmentThatHasOnlyRedrivenCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.create("orders", client.TopicLog)
		c.produceSealed("orders", "secret-redriven")
		q := c.Queue("orders", "q")
		must(t, q.Reject(t.Context(), c.claim("orders")))
		dead, err := client.Collect(q.DeadLetters(t.Context()))
		must(t, err)
		must(t, q.Redrive(t.Context(), dead[0].ID))
		c.erasePerson("orders")
		c.awaitErasures("orders", 30*time.Second)
		c.expectGone(c.nodes, "secret-")
	})
}
