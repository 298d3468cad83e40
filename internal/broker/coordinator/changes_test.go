package coordinator_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/quiretest"
	"github.com/quirelog/quire/status"
)

// changes is a broker with the topic "t", and its queue "q".
type changes struct {
	*quiretest.Broker
	t *testing.T
	c *client.Client
	q *client.Queue
}

// withChanges runs a test on a topic of the given type. A setting has the form "name=value".
func withChanges(t *testing.T, typ string, test func(*testing.T, *changes), settings ...string) {
	synctest.Test(t, func(t *testing.T) {
		b := quiretest.New(t)
		cfg := client.TopicConfig{Type: typ, Settings: map[string]string{"segment-bytes": "64KiB"}}
		for _, s := range settings {
			name, value, _ := strings.Cut(s, "=")
			cfg.Settings[name] = value
		}
		b.CreateTopic("t", cfg)
		test(t, &changes{b, t, b.Client(), b.Client().Queue("t", "q")})
	})
}

func (x *changes) check(err error) {
	x.t.Helper()
	if err != nil {
		x.t.Fatal(err)
	}
}

// put writes pairs of the form "key=value".
func (x *changes) put(pairs ...string) {
	x.t.Helper()
	for _, pair := range pairs {
		key, value, _ := strings.Cut(pair, "=")
		_, err := x.c.Cache("t").Put(x.t.Context(), []byte(key), []byte(value))
		x.check(err)
	}
}

func (x *changes) add(key string, delta int64) {
	x.t.Helper()
	_, err := x.c.Counter("t").Add(x.t.Context(), []byte(key), delta)
	x.check(err)
}

func (x *changes) set(name, value string) {
	x.t.Helper()
	_, err := x.c.Queue("t", "q").Alter(x.t.Context(), map[string]string{name: value})
	x.check(err)
}

// compact lets the queue save its state, and compacts the topic.
func (x *changes) compact() {
	x.t.Helper()
	virtual.Sleep(2 * time.Second)
	x.compactAtOnce()
}

func (x *changes) compactAtOnce() {
	x.t.Helper()
	x.check(x.c.Admin().CompactTopic(x.t.Context(), "t"))
	virtual.Sleep(100 * time.Millisecond)
}

// claim claims up to n jobs, and compares them with a list of the forms "key=value", "key deleted", "key+delta=sum" and,
// for a checkpoint, "key=sum".
func (x *changes) claim(n int, want ...string) []client.Job {
	x.t.Helper()
	jobs, err := x.q.Claim(x.t.Context(), n, client.ClaimLease(time.Hour))
	x.check(err)
	var got []string
	for _, j := range jobs {
		switch {
		case j.Deleted:
			got = append(got, fmt.Sprintf("%s deleted", j.Key))
		case j.Counter == nil:
			got = append(got, fmt.Sprintf("%s=%.9s", j.Key, j.Value))
		case j.Counter.Checkpoint:
			got = append(got, fmt.Sprintf("%s=%d", j.Key, j.Counter.Sum))
		default:
			got = append(got, fmt.Sprintf("%s%+d=%d", j.Key, j.Counter.Delta, j.Counter.Sum))
		}
	}
	if !slices.Equal(got, want) {
		x.t.Fatalf("claimed %q, want %q", got, want)
	}
	synctest.Wait() // the queue reads ahead after a claim, and would otherwise race with the next writes
	return jobs
}

func receiptsOf(jobs []client.Job) (list []string) {
	for _, j := range jobs {
		list = append(list, j.Receipt)
	}
	return list
}

// process is like claim for all ready jobs, and acknowledges them.
func (x *changes) process(want ...string) []client.Job {
	x.t.Helper()
	jobs := x.claim(100, want...)
	if len(jobs) > 0 {
		x.check(x.q.Ack(x.t.Context(), receiptsOf(jobs)...))
		synctest.Wait()
	}
	return jobs
}

func (x *changes) describe() client.QueueDescription {
	x.t.Helper()
	info, err := x.q.Describe(x.t.Context())
	x.check(err)
	return info
}

// logged returns the number of records that a new stream reader gets.
func (x *changes) logged() int {
	x.t.Helper()
	jobs, err := x.c.Queue("t", "probe").Claim(x.t.Context(), 1000)
	x.check(err)
	x.check(x.c.Queue("t", "probe").Delete(x.t.Context()))
	return len(jobs)
}

func (x *changes) redriveAll(want uint64) {
	x.t.Helper()
	if n, err := x.q.RedriveAll(x.t.Context()); n != want || err != nil {
		x.t.Fatalf("redrove %d dead letters, want %d: %v", n, want, err)
	}
}

func TestQueueDeliversChangesButNoCopies(t *testing.T) {
	withChanges(t, client.TopicCache, func(t *testing.T, x *changes) {
		x.put("a=1", "b=1", "a=2")
		x.check(x.c.Cache("t").Delete(t.Context(), []byte("b")))
		_, err := x.c.Cache("t").Put(t.Context(), []byte("c"), []byte("1"), client.TTL(time.Hour))
		x.check(err)
		if jobs := x.process("a=1", "b=1", "a=2", "b deleted", "c=1"); jobs[4].Expires.IsZero() || !jobs[0].Expires.IsZero() {
			t.Errorf("the jobs expire at %v and %v", jobs[0].Expires, jobs[4].Expires)
		}
		x.compact()
		x.compact()
		x.put("a=3")
		x.process("a=3")
		if missed := x.describe().Missed; missed != 0 {
			t.Errorf("missed %d", missed)
		}
	})
}

func TestCaughtUpQueueGetsNoCheckpoints(t *testing.T) {
	withChanges(t, client.TopicCounter, func(t *testing.T, x *changes) {
		x.add("a", 5)
		x.add("b", 1)
		x.process("a+5=5", "b+1=1")
		x.compact()
		x.check(x.c.Admin().ReassignTopic(t.Context(), "t"))
		x.add("a", -2)
		x.compact()
		x.process("a-2=3")
	}, "retention-hold-bytes=1MiB")
}

func TestOvertakenQueueGetsCurrentValues(t *testing.T) {
	withChanges(t, client.TopicCounter, func(t *testing.T, x *changes) {
		x.add("a", 1)
		x.add("b", 1)
		x.process("a+1=1", "b+1=1")
		x.add("a", 2)
		x.add("a", 3)
		x.add("c", 4)
		x.compact()
		if depth := x.describe().Depth; depth != 2 {
			t.Errorf("depth = %d, want the 2 keys that changed", depth)
		}
		x.process("a=6", "c=4")
		if info := x.describe(); info.Depth != 0 || info.Missed != 3 {
			t.Errorf("depth = %d and missed = %d, want 0 and 3", info.Depth, info.Missed)
		}
	})
}

func TestOpenJobsSurviveCompaction(t *testing.T) {
	withChanges(t, client.TopicCache, func(t *testing.T, x *changes) {
		x.set("order", "key")
		x.put("a=1", "a=2", "b=1")
		x.check(x.c.Cache("t").Delete(t.Context(), []byte("a")))
		first := x.claim(9, "a=1", "b=1")
		x.check(x.q.Ack(t.Context(), first[1].Receipt))
		if x.compact(); x.logged() != 1 {
			t.Fatal("the open jobs held compaction back")
		}
		x.Stop()
		x.Start()
		if again := x.process("a=1"); again[0].ID != first[0].ID || again[0].Attempt != 2 {
			t.Errorf("attempt %d has the ID %s, want attempt 2 with %s", again[0].Attempt, again[0].ID, first[0].ID)
		}
		x.process("a=2")
		x.check(x.q.Reject(t.Context(), x.claim(9, "a deleted")[0].Receipt))
		x.redriveAll(1)
		x.process("a deleted")
		x.process()
	})
}

// The queue has not saved the jobs when compaction looks for open ones.
func TestUnrescuedJobIsDeliveredFromItsCopy(t *testing.T) {
	withChanges(t, client.TopicCache, func(t *testing.T, x *changes) {
		x.process()
		virtual.Sleep(2*time.Second + time.Millisecond)
		x.put("a=1", "b=1", "b=2")
		jobs := x.claim(9, "a=1", "b=1", "b=2")
		x.compactAtOnce()
		x.check(x.q.Nack(t.Context(), 0, receiptsOf(jobs)...))
		x.compact() // moves the copies again
		x.Stop()
		x.Start()
		x.process("a=1", "b=2")
		if missed := x.describe().Missed; missed != 1 {
			t.Errorf("missed %d, want the overwritten value", missed)
		}
	})
}

func TestRedriveLeavesKeysAlone(t *testing.T) {
	redrive := func(x *changes, old string, between func(), later string) {
		dead := x.claim(9, old)[0]
		x.check(x.q.Reject(x.t.Context(), dead.Receipt))
		between()
		x.process(later)
		x.redriveAll(1)
		again := x.claim(9, old)[0]
		if !again.Redriven || again.ID != dead.ID || again.OriginalID() != dead.ID || again.Attempt != 1 {
			x.t.Errorf("redriven job: %+v", again)
		}
		if err := x.q.Ack(x.t.Context(), dead.Receipt); status.CodeOf(err) != status.StaleReceipt {
			x.t.Errorf("ack with the receipt from before the redrive: %v", err)
		}
		x.check(x.q.Reject(x.t.Context(), again.Receipt))
		virtual.Sleep(time.Second)
		x.redriveAll(1)
		x.Stop()
		x.Start()
		x.process(old)
		x.Stop()
		x.Start()
		x.process()
		if info := x.describe(); info.Depth != 0 || info.Dead != 0 || x.logged() != 2 {
			x.t.Errorf("depth = %d, dead = %d, and the topic has %d records", info.Depth, info.Dead, x.logged())
		}
	}
	withChanges(t, client.TopicCache, func(_ *testing.T, x *changes) {
		x.put("a=old")
		redrive(x, "a=old", func() { x.put("a=new") }, "a=new")
	})
	withChanges(t, client.TopicCounter, func(_ *testing.T, x *changes) {
		x.add("a", 5)
		redrive(x, "a+5=5", func() { x.add("a", 1) }, "a+1=6")
	})
}

func TestPurgeRemovesRedrivenJobs(t *testing.T) {
	withChanges(t, client.TopicCache, func(t *testing.T, x *changes) {
		x.put("a=1")
		x.check(x.q.Reject(t.Context(), x.claim(1, "a=1")[0].Receipt))
		x.redriveAll(1)
		_, err := x.q.Purge(t.Context())
		x.check(err)
		virtual.Sleep(time.Minute)
		x.process()
	})
}

func TestNewQueueGetsCopiesFromTrimmedParent(t *testing.T) {
	withChanges(t, client.TopicCounter, func(t *testing.T, x *changes) {
		x.set("order", "key")
		x.add("b", 1)
		x.add("a", 1)
		x.check(x.c.Admin().SplitTopic(t.Context(), "t", nil))
		x.compact()
		virtual.Sleep(15 * time.Second)
		got := map[string]int64{}
		for range 3 {
			jobs, err := x.q.Claim(t.Context(), 9)
			x.check(err)
			for _, j := range jobs {
				got[string(j.Key)] += j.Counter.Sum
			}
		}
		if got["a"] != 1 || got["b"] != 1 {
			t.Errorf("sums = %v", got)
		}
	})
}

func TestCompactionWaitsForReaders(t *testing.T) {
	overwrite := func(x *changes, n int) {
		for range n {
			x.put("a=" + strings.Repeat("x", 1000))
		}
		virtual.Sleep(time.Minute)
		x.compact()
	}
	t.Run("compact-after", func(t *testing.T) {
		withChanges(t, client.TopicCache, func(t *testing.T, x *changes) {
			if overwrite(x, 200); x.logged() != 200 {
				t.Errorf("after a minute the log has %d changes, want 200", x.logged())
			}
			if virtual.Sleep(10 * time.Minute); x.logged() > 64 {
				t.Errorf("after 11 minutes the log has %d changes", x.logged())
			}
		}, "compact-after=10m")
	})
	t.Run("retention-hold-bytes", func(t *testing.T) {
		withChanges(t, client.TopicCache, func(t *testing.T, x *changes) {
			x.process()
			x.put("cold=" + strings.Repeat("x", 20_000))
			overwrite(x, 200)
			d, err := x.c.Admin().DescribeTopic(t.Context(), "t")
			if x.check(err); x.logged() != 201 || d.Bytes() > 260_000 {
				t.Errorf("the log has %d changes in %d bytes, want 201 and no copies", x.logged(), d.Bytes())
			}
			if overwrite(x, 500); x.logged() < 300 || x.logged() > 480 {
				t.Errorf("beyond the limit the log has %d changes of 1 kB, want about 400 KiB", x.logged())
			}
			_, err = x.q.Purge(t.Context())
			x.check(err)
			if virtual.Sleep(time.Minute); x.logged() > 65 {
				t.Errorf("after the queue has caught up, the log has %d changes", x.logged())
			}
		}, "retention-hold-bytes=400KiB")
	})
}
