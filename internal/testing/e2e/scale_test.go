//go:build ci && scale && linux

package e2e

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/record"
)

// These tests run large clusters and print their cost. docs/reference/performance.md has the commands and the results.

var (
	scaleNodes   = flag.Int("nodes", 25, "number of processes in TestLargeCluster")
	scaleTopics  = flag.Int("topics", 10_000, "number of topics in TestLargeCluster")
	scaleReaders = flag.Int("readers", 1000, "number of readers in TestLargeCluster, half groups and half queues")
	idleNodes    = flag.Int("idle-nodes", 1, "number of processes in each cluster of TestIdleCPUDoesNotGrowWithTopics")
	idleTopics   = flag.Int("idle-topics", 100_000, "number of topics in its larger cluster")
	idleWindow   = flag.Duration("idle-window", 125*time.Second,
		"how long it measures; over two minutes includes the runtime's periodic garbage collection")
)

const (
	// settleTime is how long brokers get to finish their maintenance and return unused memory before a measurement.
	settleTime = 12 * time.Second
	// scaleConcurrency is the number of requests in flight.
	scaleConcurrency = 32
)

// usage is the mean cost of one process: CPU time per second, and resident memory.
type usage struct {
	cpu   time.Duration
	bytes int64
}

func (u usage) String() string {
	return fmt.Sprintf("%v of CPU a second, %d MiB", u.cpu.Round(time.Microsecond), u.bytes>>20)
}

// cpuTime returns the CPU time that the node's process has used.
func (m *machine) cpuTime() time.Duration {
	const processClock = 2 // CPUCLOCK_SCHED; see clock_getcpuclockid(3)
	var now unix.Timespec
	if err := unix.ClockGettime(int32(^m.PID()<<3|processClock), &now); err != nil {
		m.t.Fatal(err)
	}
	return time.Duration(now.Nano())
}

func (m *machine) residentBytes() int64 {
	var size, pages int64
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", m.PID()))
	if err == nil {
		_, err = fmt.Sscan(string(text), &size, &pages)
	}
	if err != nil {
		m.t.Fatal(err)
	}
	return pages * int64(os.Getpagesize())
}

// measureIdle lets the nodes settle, and returns the usage of each during the following window.
func measureIdle(t *testing.T, window time.Duration, nodes ...*machine) []usage {
	tasks.Pause(t.Context(), settleTime)
	all, began := make([]usage, len(nodes)), time.Now()
	for i, m := range nodes {
		all[i].cpu = m.cpuTime()
	}
	tasks.Pause(t.Context(), window)
	for i, m := range nodes {
		all[i] = usage{time.Duration(float64(m.cpuTime()-all[i].cpu) / time.Since(began).Seconds()), m.residentBytes()}
	}
	return all
}

func mean(all []usage) (u usage) {
	for _, one := range all {
		u.cpu, u.bytes = u.cpu+one.cpu/time.Duration(len(all)), u.bytes+one.bytes/int64(len(all))
	}
	return u
}

// forEach calls f concurrently for the numbers below n, and logs how long that took.
func forEach(t *testing.T, what string, n int, f func(ctx context.Context, i int) error) {
	t.Helper()
	began := time.Now()
	calls, failed := errgroup.WithContext(t.Context())
	calls.SetLimit(scaleConcurrency)
	for i := 0; i < n && failed.Err() == nil; i++ {
		calls.Go(func() error {
			ctx, cancel := context.WithTimeout(failed, waitTimeout)
			defer cancel()
			if err := f(ctx, i); err != nil {
				return fmt.Errorf("number %d: %w", i, err)
			}
			return nil
		})
	}
	if err := calls.Wait(); err != nil {
		t.Fatalf("%s: %v", what, err)
	}
	t.Logf("%s: %d in %v", what, n, time.Since(began).Round(time.Millisecond))
}

func numberedTopic(i int) string { return fmt.Sprintf("topic-%06d", i) }

// A third of the topics are plain logs, a third have retention and a third are caches. Up to 1,000 logs have a record.
func TestIdleCPUDoesNotGrowWithTopics(t *testing.T) {
	configs := []client.TopicConfig{{}, {Settings: map[string]string{"retention-age": "7d"}}, {Type: "cache"}}
	var nodes []*machine
	for _, topics := range []int{100, *idleTopics} {
		c := newCluster(t, *idleNodes)
		c.status("all nodes", allAlive(*idleNodes))
		cl := c.dial()
		forEach(t, "create topics", topics, func(ctx context.Context, i int) error {
			_, err := cl.Admin().CreateTopic(ctx, numberedTopic(i), configs[i%len(configs)])
			if err == nil && i < 1500 && configs[i%len(configs)].Type == "" {
				_, err = cl.Produce(ctx, numberedTopic(i), record.Record{Value: []byte("v")})
			}
			return err
		})
		for _, call := range []string{"first", "second"} {
			began := time.Now()
			if _, err := cl.Admin().ClusterStatus(t.Context()); err != nil {
				t.Fatal(err)
			}
			t.Logf("%s cluster status: %v", call, time.Since(began).Round(10*time.Microsecond))
		}
		_ = cl.Close()
		nodes = append(nodes, c.nodes...)
	}
	tasks.Pause(t.Context(), 30*time.Second) // the brokers measure their changed vnodes once more within that time
	all := measureIdle(t, *idleWindow, nodes...)
	few, many := mean(all[:*idleNodes]), mean(all[*idleNodes:])
	ratio := float64(many.cpu) / float64(few.cpu)
	t.Logf("idle node with 100 topics: %v; with %d: %v; CPU ratio %.2f", few, *idleTopics, many, ratio)
	if ratio > 2 {
		t.Errorf("the idle CPU ratio is %.2f, want at most 2", ratio)
	}
}

// largeCluster is a cluster with one client for each node. Topic i is used through client i, modulo their number.
// The first topics have a reader each: a group if the number is even, and a queue if it is odd.
type largeCluster struct {
	*cluster
	t       *testing.T
	clients []*client.Client
	members []*client.Member
}

func (c *largeCluster) client(i int) *client.Client { return c.clients[i%len(c.clients)] }

// write appends a value to every topic.
func (c *largeCluster) write(value string) {
	forEach(c.t, "write "+value, *scaleTopics, func(ctx context.Context, i int) error {
		_, err := c.client(i).Produce(ctx, numberedTopic(i), record.Record{Value: []byte(value)})
		return err
	})
}

// consume makes every reader receive the value and nothing else, and commit or acknowledge it.
func (c *largeCluster) consume(value string) {
	forEach(c.t, "consume "+value, *scaleReaders, func(ctx context.Context, i int) error {
		receive := c.claim
		if i%2 == 0 {
			receive = c.poll
		}
		for {
			switch got, err := receive(ctx, i); {
			case err != nil:
				return err
			case len(got) == 1 && got[0] == value:
				return nil
			case len(got) > 0:
				return fmt.Errorf("received %q, want only %q", got, value)
			}
		}
	})
}

func (c *largeCluster) poll(ctx context.Context, i int) (values []string, err error) {
	if c.members[i] == nil {
		group := c.client(i+1).Group(numberedTopic(i), "g")
		if c.members[i], err = group.Join(ctx, client.PollMaxWait(time.Second)); err != nil {
			return nil, err
		}
	}
	records, err := c.members[i].Poll(ctx)
	if err != nil {
		return nil, err
	}
	for _, r := range records {
		values = append(values, string(r.Value))
	}
	return values, c.members[i].Commit(ctx)
}

func (c *largeCluster) claim(ctx context.Context, i int) (values []string, err error) {
	q := c.client(i+1).Queue(numberedTopic(i), "q")
	jobs, err := q.Claim(ctx, 10, client.ClaimMaxWait(time.Second))
	for _, j := range jobs {
		if values = append(values, string(j.Value)); err == nil {
			err = q.Ack(ctx, j.Receipt)
		}
	}
	return values, err
}

// checkTopics reads every topic through another node than the one that wrote it.
func (c *largeCluster) checkTopics(want ...string) {
	forEach(c.t, "read", *scaleTopics, func(ctx context.Context, i int) error {
		var got []string
		for from := client.FromStart(); ; {
			page, err := c.client(i+2).Fetch(ctx, numberedTopic(i), from)
			if err != nil {
				return err
			}
			for _, r := range page.Records {
				got = append(got, string(r.Value))
			}
			if from = client.FromCursor(page.Cursor); page.AtEnd {
				break
			}
		}
		if !slices.Equal(got, want) {
			return fmt.Errorf("read %q, want %q", got, want)
		}
		return nil
	})
}

// The node that is killed leads the control plane and its share of the topics.
func TestLargeCluster(t *testing.T) {
	const window = 8 * time.Second
	nodes, topics, readers := *scaleNodes, *scaleTopics, *scaleReaders
	if nodes < 4 || readers < 1 || readers > topics {
		t.Fatal("the test needs at least 4 nodes, and between 1 and -topics readers")
	}
	c := &largeCluster{cluster: newCluster(t, 1), t: t, members: make([]*client.Member, readers)}
	for len(c.nodes) < nodes {
		c.add(min(4, nodes-len(c.nodes)))
	}
	c.status("all nodes", allAlive(nodes))
	for _, m := range c.nodes {
		c.clients = append(c.clients, c.dial(m)) // a client learns the other addresses from its node
	}
	empty := measureIdle(t, window, c.nodes...)

	forEach(t, "create topics", topics, func(ctx context.Context, i int) error {
		_, err := c.client(i).Admin().CreateTopic(ctx, numberedTopic(i), client.TopicConfig{})
		return err
	})
	c.write("first")
	withTopics := mean(measureIdle(t, window, c.nodes...))
	c.consume("first")
	withReaders := mean(measureIdle(t, window, c.nodes...))

	busiest := slices.MaxFunc(empty, func(a, b usage) int { return cmp.Compare(a.cpu, b.cpu) })
	t.Logf("idle node of %d, no topics: %v; the busiest: %v", nodes, mean(empty), busiest)
	report := func(what string, n int, before, after usage) {
		t.Logf("with %d %ss: %v; in the whole cluster each %s adds %v of CPU a second and %d bytes", n, what, after, what,
			(after.cpu-before.cpu)*time.Duration(nodes)/time.Duration(n), (after.bytes-before.bytes)*int64(nodes)/int64(n))
	}
	report("topic", topics, mean(empty), withTopics)
	report("reader", readers, withTopics, withReaders)

	c.status("a leader", func(s *client.ClusterStatus) bool {
		i := slices.IndexFunc(s.Nodes, func(n client.Node) bool { return n.Role == "leader" })
		if i >= 0 {
			c.nodes[slices.IndexFunc(c.nodes, func(m *machine) bool { return m.name == s.Nodes[i].Name })].Kill()
			t.Logf("killed %s, which led %d ranges", s.Nodes[i].Name, s.Nodes[i].Leads)
		}
		return i >= 0
	})
	c.write("second")
	c.consume("second")
	c.checkTopics("first", "second")
}
