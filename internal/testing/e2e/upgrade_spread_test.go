//go:build ci && upgrade

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

// Queues with open leases and groups with uncommitted batches stay on one node during a rolling upgrade under load,
// unless the release spreads them already, and are spread afterwards. No lease ends, no member is fenced,
// and nothing that was settled is delivered again.
func TestUpgradeSpreadsReadersWithOpenWork(t *testing.T) {
	const secret, readers = "a secret of the tests, long enough", 9
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	released, file := os.Getenv("QUIRE_RELEASED"), filepath.Join(t.TempDir(), "secret")
	if released == "" {
		t.Fatal("QUIRE_RELEASED does not name the program of a released build")
	}
	must(os.WriteFile(file, []byte(secret), 0o600))
	c := &cluster{t: t, dir: t.TempDir()}
	for i := range 3 {
		m := c.prepare(fmt.Sprint("n", i+1))
		m.released, m.extra = released, []string{"--secret-file", file}
		c.start(m)
	}
	c.status("three released nodes", allAlive(3))
	load, cl, ctx := c.startGroup(c.nodes[0]), c.dial(), t.Context()
	level := releasedLevel(t, cl)
	handsOverLeases, spreadsReaders := level >= 2, level >= 7
	c.create("work", c.nodes[0])
	for _, value := range []string{"settled", "open"} {
		_, err := cl.Produce(ctx, "work", record.Record{Key: []byte("key"), Value: []byte(value)})
		must(err)
	}
	var queues []*client.Queue
	var receipts []string
	var members []*client.Member
	for i := range readers {
		q := cl.Queue("work", fmt.Sprint("q", i))
		m, err := cl.Group("work", fmt.Sprint("g", i)).Join(ctx, client.MemberSessionTimeout(time.Minute),
			client.OnFenced(func(client.Fenced) { t.Errorf("the member of group %d was fenced", i) }))
		must(err)
		defer m.Close()
		for _, settle := range []bool{true, false} {
			_, err = m.PollMax(ctx, 1) // the second poll commits the first record
			must(err)
			jobs, err := q.Claim(ctx, 1, client.ClaimLease(time.Hour), client.ClaimMaxWait(waitTimeout))
			if must(err); settle {
				must(q.Ack(ctx, jobs[0].Receipt))
			} else {
				queues, receipts, members = append(queues, q), append(receipts, jobs[0].Receipt), append(members, m)
			}
		}
	}
	// coordinators checks the depth of each queue, and returns how many nodes coordinate them.
	coordinators := func() int {
		nodes := map[string]bool{}
		for i, q := range queues {
			d, err := q.Describe(ctx)
			if must(err); d.Depth != 1 || handsOverLeases && d.InFlight != 1 {
				t.Fatalf("queue %d has depth %d with %d leases, want 1 and 1", i, d.Depth, d.InFlight)
			}
			nodes[fmt.Sprint(d.Brokers)] = true
		}
		return len(nodes)
	}
	for m, program := range c.upgradeSteps() {
		if n := coordinators(); n != 1 && !spreadsReaders && program != "" {
			t.Errorf("%d nodes coordinate queues before %s is upgraded, want 1", n, m.name)
		}
		load.awaitProgress()
		must(m.Stop(waitTimeout))
		m.released, m.extra = program, secretFlags(program, secret, file)
		c.restart(m)
	}
	eventually(t, "queues on all nodes", func() bool { return coordinators() == len(c.nodes) })
	for i, q := range queues {
		if handsOverLeases {
			must(q.Ack(ctx, receipts[i]))
		}
		for _, want := range []uint64{1, 0} {
			d, err := cl.Group("work", fmt.Sprint("g", i)).Describe(ctx)
			if must(err); d.Lag.Records != want {
				t.Errorf("group %d has a lag of %d records, want %d", i, d.Lag.Records, want)
			}
			must(members[i].Commit(ctx))
		}
	}
	load.awaitProgress()
	load.end(cl)
}
