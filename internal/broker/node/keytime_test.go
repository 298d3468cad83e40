//go:build ci

package node_test

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// timed is a broker with a manually advanced clock.
type timed struct {
	*node.Broker
	t     *testing.T
	later atomic.Int64
	fs    vfs.FS
}

func newTimed(t *testing.T) *timed {
	b := &timed{t: t, fs: vfs.NewMem()}
	b.start()
	return b
}

func (b *timed) start() {
	b.Broker = open(b.t, b.fs, func(c *node.Config) {
		c.Clock = func() time.Time { return time.Unix(1_700_000_000, b.later.Load()) }
	})
}

func (b *timed) restart() {
	b.t.Helper()
	if err := b.Close(); err != nil {
		b.t.Fatal(err)
	}
	b.start()
}

func (b *timed) pass(d time.Duration) { b.later.Add(int64(d)) }

// do performs a write and checks its status code.
func (b *timed) do(w leader.KeyWrite, want status.Code) kv.KeyResult {
	b.t.Helper()
	r, err := write(b.Broker, w)
	if status.CodeOf(err) != want {
		b.t.Fatalf("%+v: %v, want %q", w, err, want)
	}
	return r
}

func TestPutKeepsExpiryOnlyWithKeepTTL(t *testing.T) {
	b := newTimed(t)
	createKeyed(t, b.Broker, "c", catalog.Cache)
	w := leader.KeyWrite{Topic: "c", Key: []byte("kept"), Value: []byte("v"), Expiry: keyindex.Expiry{TTL: keyindex.TTLOf(time.Minute)}}
	b.do(w, "")
	w.Key = []byte("plain")
	b.do(w, "")
	w.Key, w.Expiry.Keep = []byte("new"), true // a new key has no expiry to keep, so it gets the TTL
	b.do(w, "")
	b.pass(30 * time.Second)
	again := leader.KeyWrite{Topic: "c", Key: []byte("kept"), Value: []byte("w"), Expiry: keyindex.Expiry{Keep: true}}
	again.IfVersion = b.do(again, "").Version
	b.do(again, "")
	b.do(leader.KeyWrite{Topic: "c", Key: []byte("plain"), Value: []byte("w")}, "")
	b.pass(29 * time.Second)
	if got := value(t, b.Broker, "c", "kept") + value(t, b.Broker, "c", "plain") + value(t, b.Broker, "c", "new"); got != "wwv" {
		t.Errorf("values before expiry = %s, want wwv", got)
	}
	b.pass(2 * time.Second)
	if got := value(t, b.Broker, "c", "kept") + value(t, b.Broker, "c", "plain") + value(t, b.Broker, "c", "new"); got != "-w-" {
		t.Errorf("values after expiry = %s, want -w-", got)
	}
	b.do(again, status.ConditionFailed)
}

func TestTouchChangesOnlyExpiry(t *testing.T) {
	b := newTimed(t)
	createKeyed(t, b.Broker, "c", catalog.Cache)
	b.do(leader.KeyWrite{Topic: "c", Key: []byte("k"), Value: []byte("v"), Expiry: keyindex.Expiry{TTL: keyindex.TTLOf(time.Minute)}}, "")
	touch := leader.KeyWrite{Topic: "c", Key: []byte("k"), Change: leader.KeyTouch, Expiry: keyindex.Expiry{TTL: keyindex.TTLOf(time.Minute)}}
	for range 5 {
		b.pass(40 * time.Second)
		version := b.do(touch, "").Version
		v, err := b.Keys.ReadKey(t.Context(), kv.KeyRead{Topic: "c", Key: []byte("k")})
		if err != nil || string(v.Value) != "v" || v.Version != version {
			t.Fatalf("%+v of version %s, %v", v, version, err)
		}
	}
	touch.IfVersion = "vAQA"
	b.do(touch, status.ConditionFailed)
	touch.IfVersion, touch.Expiry.TTL = "", 0
	b.do(touch, "")
	b.pass(time.Hour)
	if got := value(t, b.Broker, "c", "k"); got != "v" {
		t.Errorf("value after a touch without TTL = %s, want v", got)
	}
	touch.Key = []byte("nobody")
	b.do(touch, status.KeyNotFound)
}

// A touch that races with a put never restores the older value.
func TestTouchDoesNotUndoConcurrentPut(t *testing.T) {
	b := newTimed(t)
	createKeyed(t, b.Broker, "c", catalog.Cache)
	put(t, b.Broker, "c", "k", "0")
	var writing sync.WaitGroup
	for range 4 {
		writing.Go(func() {
			for range 20 {
				if _, err := write(b.Broker, leader.KeyWrite{Topic: "c", Key: []byte("k"), Change: leader.KeyTouch, Expiry: keyindex.Expiry{TTL: keyindex.TTLOf(time.Hour)}}); err != nil {
					t.Error(err)
				}
			}
		})
	}
	for i := range 50 {
		put(t, b.Broker, "c", "k", fmt.Sprint(i))
		if got := value(t, b.Broker, "c", "k"); got != fmt.Sprint(i) {
			t.Errorf("read %s after writing %d", got, i)
		}
	}
	writing.Wait()
}

// counters lists a topic's counters as "key=sum".
func (b *timed) counters(topic string) (list []string) {
	b.t.Helper()
	q := kv.KeyScan{Topic: topic, Limit: 2, Sums: true}
	for more := true; more; more = q.After != nil {
		page, err := b.Keys.ScanKeys(b.t.Context(), q)
		if err != nil {
			b.t.Fatal(err)
		}
		for _, v := range page.Items {
			list = append(list, fmt.Sprintf("%s=%d", v.Key, v.Sum))
		}
		q.After = page.Next
	}
	return list
}

func TestCountersAreListedDeletedAndExpire(t *testing.T) {
	b := newTimed(t)
	createKeyed(t, b.Broker, "n", catalog.Counter)
	add := func(key string, delta int64, ttl time.Duration, keep bool) int64 {
		t.Helper()
		return b.do(leader.KeyWrite{Topic: "n", Key: []byte(key), Change: leader.KeyAdd, Delta: delta, Expiry: keyindex.Expiry{TTL: keyindex.TTLOf(ttl), Keep: keep}}, "").Sum
	}
	want := func(when string, want ...string) {
		t.Helper()
		for _, how := range []string{"", " after a split", " after a restart", " after a merge"} {
			if got := b.counters("n"); !slices.Equal(got, want) {
				t.Errorf("%s%s: %v, want %v", when, how, got, want)
			}
			var err error
			switch how {
			case "":
				err = b.Topics.Admin().SplitTopic(t.Context(), "n", nil)
			case " after a split":
				b.restart()
			case " after a restart":
				err = b.Topics.Admin().MergeTopic(t.Context(), "n")
			}
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	add("a", 5, 0, false)
	add("b", 2, time.Minute, false)
	add("c", 7, time.Minute, true)
	add("d", 1, 0, false)
	b.do(leader.KeyWrite{Topic: "n", Key: []byte("d"), Change: leader.KeyDelete}, "")
	want("at first", "a=5", "b=2", "c=7")
	b.pass(40 * time.Second)
	add("b", 1, 0, false)          // keeps its expiry
	add("c", 1, time.Minute, true) // also keeps its expiry
	b.do(leader.KeyWrite{Topic: "n", Key: []byte("a"), Change: leader.KeyTouch, Expiry: keyindex.Expiry{TTL: keyindex.TTLOf(time.Minute)}}, "")
	want("before the minute has passed", "a=5", "b=3", "c=8")
	b.pass(21 * time.Second)
	want("after it", "a=5")
	if got := add("b", 4, 0, false) + add("d", 10, 0, false); got != 14 {
		t.Errorf("sum of adds to an expired and a deleted counter = %d, want 14", got)
	}
	b.pass(time.Hour)
	want("an hour later", "b=4", "d=10")
	b.do(leader.KeyWrite{Topic: "n", Key: []byte("a"), Change: leader.KeyTouch}, status.KeyNotFound)
	if err := produce(b.Broker, "n", "a record"); status.CodeOf(err) != status.WrongTopicType {
		t.Errorf("produce to a counter topic = %v, want wrong_topic_type", err)
	}
}
