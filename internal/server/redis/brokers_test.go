package redis

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/redisstream"
	"github.com/quirelog/quire/status"
)

// These tests run two servers on one log. Each has its own copy of a stream, like two brokers of a cluster.

func TestDollarIgnoresStaleState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broker := openBroker(t)
		leader := newServer(t, Config{Service: serviceOf(broker)})
		follower, _ := newFaultyServer(t, broker)
		leader.expect("xadd s 1-1 f v", "1-1")
		follower.expect("xlen s", "1")
		leader.expect("xadd s 2-1 f v", "2-1")
		follower.expect("xread streams s $", "nil")
		leader.expect("xadd s 3-1 f v", "3-1")
		follower.send("xread block 0 streams s $")
		synctest.Wait()
		leader.expect("xadd s 4-1 f v", "4-1")
		if got, want := follower.read(), "[[s [[4-1 [f v]]]]]"; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	})
}

func TestFollowerRecreatesDeletedStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		follower, _ := newFaultyServer(t, openBroker(t))
		follower.expect("xadd s 5-1 f v", "5-1")
		follower.expect("del s", "1")
		synctest.Wait()
		follower.expect("xadd s 1-1 f v", "1-1")
		follower.expect("xlen s", "1")
	})
}

func TestLostRacesEndWithTryAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		follower, faulty := newFaultyServer(t, openBroker(t))
		faulty.setHook(func(method, _ string) error {
			if method != "Produce" {
				return nil
			}
			<-time.After(time.Second)
			return status.New(status.ConditionFailed, "another broker was faster")
		})
		follower.expect("xadd s 1-1 f v", "-TRYAGAIN")
		follower.expect("xlen s", "0")
	})
}

func TestReadSucceedsWhileAnotherBrokerWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broker := openBroker(t)
		leader := newServer(t, Config{Service: serviceOf(broker)})
		follower, faulty := newFaultyServer(t, broker)
		leader.do("xadd s * f v")
		faulty.setHook(func(string, string) error {
			<-time.After(time.Second)
			leader.do("xadd s * f v")
			return nil
		})
		if got := follower.do("xlen s"); got[0] == '-' || got == "0" {
			t.Errorf("got %s", got)
		}
	})
}

// Retention may keep only the newest retention-bytes of the log, so those records must be enough to rebuild the
// group.
func TestGroupIsCheckpointedWithinRetention(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broker := openBroker(t)
		c := newServer(t, Config{Service: serviceOf(broker)})
		if _, err := broker.node.Topics.Admin().AlterTopic(t.Context(), api.RedisStreamTopic, map[string]string{"retention-bytes": "1MiB", "retention-age": "4m"}); err != nil {
			t.Fatal(err)
		}
		c.fill()
		expectRestated := func(when string, activity func()) {
			t.Helper()
			end, err := broker.Fetch(t.Context(), logreader.FetchRequest{Topic: api.RedisStreamTopic, Start: logreader.Start{Kind: logreader.StartEnd}})
			if err != nil {
				t.Fatal(err)
			}
			activity()
			synctest.Wait()
			d, err := broker.Fetch(t.Context(), logreader.FetchRequest{
				Topic: api.RedisStreamTopic, Start: logreader.Start{Kind: logreader.StartCursor, Cursor: end.Cursor}, Filter: logreader.Filter{Key: []byte("s")},
			})
			var tail redisstream.Stream
			err = cmp.Or(err, d.Each(&batch.Reader{}, func(v *batch.View, _ int) error {
				r := v.Shared()
				tail.Replay(&r, keyindex.Version{}, r.AppendTime)
				return nil
			}))
			if err != nil {
				t.Fatal(err)
			}
			if g := tail.Group("g"); g == nil || g.Pending(redisstream.ID{Ms: 1, Seq: 1}) == nil {
				t.Errorf("%s, the newest records do not have the group and its pending entry", when)
			}
		}
		expectRestated("after half of retention-bytes", func() {
			for i := range 8 {
				c.do(fmt.Sprintf("xadd other %d-1 f %s", i+1, strings.Repeat("x", 64<<10)))
				c.do("xreadgroup group g ann streams s >")
			}
		})
		expectRestated("after half of retention-age", func() {
			c.expect("xreadgroup group g ann block 120000 streams s >", "nil")
		})
	})
}
