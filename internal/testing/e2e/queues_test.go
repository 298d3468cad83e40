//go:build ci

package e2e

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// While coordinators are killed, acknowledged records must stay acknowledged, no record may be leased to two
// consumers at once, and no record may be lost.
func TestQueuesAmongKills(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3)
	c.nodes[0].fault("clock 1h")
	c.nodes[2].fault("clock -1h")
	c.status("three nodes", allAlive(3))
	w := c.consume(c.nodes[0], "none")
	for _, m := range c.nodes {
		w.awaitProgress()
		w.during(m.Kill)
		c.restart(m)
	}
	w.awaitProgress()
	w.end(c.dial())
}

// This test repeatedly kills all nodes at once and restarts them.
func TestQueuesAfterAPowerCut(t *testing.T) {
	c := threeNodes(t)
	w := c.consume(c.nodes[0], "key")
	for range 3 {
		w.awaitProgress()
		c.killAll()
		c.start(c.nodes...)
	}
	w.awaitProgress()
	w.end(c.dial())
}

// A coordinator that resumes after a pause must neither deliver records that are now leased elsewhere nor
// accept acks that its successor does not see.
func TestQueuesSurviveCoordinatorPause(t *testing.T) {
	c := threeNodes(t)
	w := c.consume(c.nodes[0], "none")
	for _, m := range c.nodes {
		w.awaitProgress()
		w.during(m.pause)
		m.resume()
		w.awaitProgress()
		c.status("three nodes again", allAlive(3))
	}
	w.awaitProgress()
	w.end(c.dial())
}

// The coordinator is partitioned from the other nodes, but consumers can still reach it.
func TestQueuesSurviveCoordinatorPartition(t *testing.T) {
	c := threeNodes(t)
	w := c.consume(c.nodes[0], "none")
	w.awaitProgress()
	w.during(func() {
		for _, m := range c.nodes[1:] {
			c.cut(c.nodes[0], m)
			c.cut(m, c.nodes[0])
		}
	})
	c.heal()
	c.status("three nodes again", allAlive(3))
	w.awaitProgress()
	w.end(c.dial())
}

// The queue's topic is split and merged while coordinators are killed. The records of each key must be
// delivered one at a time, in order.
func TestQueuesAmongSplits(t *testing.T) {
	c := threeNodes(t)
	w := c.consume(c.nodes[0], "key")
	cl := c.dial()
	for _, m := range c.nodes {
		w.awaitProgress()
		c.reshape(cl.Admin().SplitTopic)
		c.reshape(cl.Admin().SplitTopic)
		w.awaitProgress()
		w.during(m.Kill)
		c.reshape(func(ctx context.Context, topic string, _ []byte) error { return cl.Admin().MergeTopic(ctx, topic) })
		w.awaitProgress()
		c.restart(m)
	}
	w.awaitProgress()
	w.end(cl)
}

// reshape applies a split or merge to the shared topic. It retries, because a kill may interrupt the change.
func (c *cluster) reshape(change func(context.Context, string, []byte) error) {
	c.t.Helper()
	eventually(c.t, "a split or merge", func() bool {
		err := change(c.t.Context(), sharedTopic, nil)
		return err == nil || status.CodeOf(err) == status.InvalidArgument
	})
}

// While coordinators are killed, records that exhaust their attempts must be dead-lettered exactly once and
// redriven exactly once.
func TestDeadLettersAmongKills(t *testing.T) {
	c := threeNodes(t)
	cl := c.dial()
	if _, err := c.dial(c.nodes[0]).Admin().CreateTopic(t.Context(), sharedTopic, client.TopicConfig{}); err != nil {
		t.Fatal(err)
	}
	queue := cl.Queue(sharedTopic, "q")
	const attempts, each = 3, 20
	if _, err := c.dial(c.nodes[0]).Queue(sharedTopic, "q").Alter(t.Context(), map[string]string{"max-attempts": fmt.Sprint(attempts)}); err != nil {
		t.Fatal(err)
	}
	for round, m := range c.nodes[:2] {
		want := map[string]int{}
		for i := range each {
			r := record.Record{Key: fmt.Append(nil, "k", i), Value: fmt.Append(nil, round, "-", i)}
			if i%4 == 0 {
				r.Key = nil
			}
			if _, err := cl.Produce(t.Context(), sharedTopic, r); err != nil {
				t.Fatal(err)
			}
			want[string(r.Value)] = 1
		}
		last := map[string]int{}
		spoil := func(until func() bool) {
			t.Helper()
			eventually(t, "records are given back", func() bool {
				jobs, err := queue.Claim(t.Context(), 5, client.ClaimLease(time.Second), client.ClaimMaxWait(10*time.Millisecond))
				if err != nil {
					t.Fatal(err)
				}
				for _, j := range jobs {
					err := queue.Nack(t.Context(), 0, j.Receipt)
					if status.CodeOf(err) == status.StaleReceipt {
						continue
					}
					if err != nil {
						t.Fatal(err)
					}
					if value := string(j.Value); j.Attempt <= last[value] {
						t.Errorf("%s has attempt %d after %d", value, j.Attempt, last[value])
					}
					last[string(j.Value)] = j.Attempt
				}
				return until()
			})
		}
		spoil(func() bool { return len(last) == each })
		var killed sync.WaitGroup
		killed.Go(m.Kill)
		spoil(func() bool {
			info, err := queue.Describe(t.Context())
			return err == nil && info.Depth == 0
		})
		killed.Wait()
		c.restart(m)
		next := c.nodes[round+1] // the current coordinator
		c.checkRedrive(queue, want, next)
		if round == 0 {
			if err := cl.Admin().SplitTopic(t.Context(), sharedTopic, nil); err != nil {
				t.Fatal(err)
			}
		}
		c.restart(next)
	}
}

// checkRedrive verifies the queue's dead letters, and redrives them while a node is killed.
func (c *cluster) checkRedrive(queue *client.Queue, want map[string]int, kill *machine) {
	t := c.t
	t.Helper()
	got := map[string]int{}
	var ids []string
	for letter, err := range queue.DeadLetters(t.Context()) {
		if err != nil {
			t.Fatal(err)
		}
		got[string(letter.Value)]++
		ids = append(ids, letter.ID)
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("dead letters:\n%s", diff)
	}
	var killed sync.WaitGroup
	killed.Go(kill.Kill)
	// If a response is lost, the outcome is unknown. A second call then redrives the rest, or finds none left.
	err := queue.Redrive(t.Context(), ids...)
	if status.CodeOf(err) == status.Unknown {
		if err = queue.Redrive(t.Context(), ids...); status.CodeOf(err) == status.DeadLetterNotFound {
			err = nil
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	killed.Wait()
	again := map[string]int{}
	eventually(t, "what was appended again", func() bool {
		jobs, err := queue.Claim(t.Context(), 100, client.ClaimMaxWait(10*time.Millisecond))
		if err != nil {
			t.Fatal(err)
		}
		for _, j := range jobs {
			again[string(j.Value)]++
			if err := queue.Ack(t.Context(), j.Receipt); err != nil {
				t.Fatal(err)
			}
		}
		info, err := queue.Describe(t.Context())
		return err == nil && info.Depth == 0
	})
	if diff := cmp.Diff(want, again); diff != "" {
		t.Errorf("appended again:\n%s", diff)
	}
}

// A record nacked with a short delay must be redelivered soon, even if the next coordinator's clock is an hour
// behind.
func TestNackDelayToleratesClockSkew(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3)
	c.nodes[1].fault("clock -1h")
	c.status("three nodes", allAlive(3))
	c.create(sharedTopic, c.nodes[0])
	queue := c.dial().Queue(sharedTopic, "q")
	if _, err := queue.Alter(t.Context(), map[string]string{"max-attempts": "0"}); err != nil {
		t.Fatal(err)
	}
	if _, err := c.dial().Produce(t.Context(), sharedTopic, record.Record{Value: []byte("v")}); err != nil {
		t.Fatal(err)
	}
	claim := func() client.Job {
		t.Helper()
		jobs, err := queue.Claim(t.Context(), 1, client.ClaimMaxWait(5*time.Second))
		if err != nil || len(jobs) != 1 {
			info, _ := queue.Describe(t.Context())
			t.Fatalf("%d records, %v; %+v", len(jobs), err, info)
		}
		return jobs[0]
	}
	for _, m := range c.nodes {
		if err := queue.Nack(t.Context(), 2*time.Second, claim().Receipt); err != nil {
			t.Fatal(err)
		}
		m.Kill()
		if err := queue.Nack(t.Context(), 0, claim().Receipt); err != nil {
			t.Fatal(err)
		}
		c.restart(m)
	}
}

// A claim on an empty queue may wait longer than the timeout between nodes. On any node, it must return no
// records and no error.
func TestLongClaimOnEmptyQueueSucceeds(t *testing.T) {
	c := threeNodes(t)
	c.create(sharedTopic, c.nodes[0])
	var waiting sync.WaitGroup
	for _, m := range c.nodes {
		queue := c.dial(m).Queue(sharedTopic, "q")
		waiting.Go(func() {
			began := time.Now()
			jobs, err := queue.Claim(t.Context(), 1, client.ClaimMaxWait(11*time.Second))
			if took := time.Since(began); err != nil || len(jobs) > 0 || took < 11*time.Second || took > 20*time.Second {
				t.Errorf("at %s after %v: %d records, %v", m.name, took, len(jobs), err)
			}
		})
	}
	waiting.Wait()
}

// A consumer that cancelled its claim or disconnected must not be assigned records. The next record goes to an
// active consumer as its first attempt.
func TestCancelledClaimsReceiveNoRecords(t *testing.T) {
	c := threeNodes(t)
	c.create(sharedTopic, c.nodes[0])
	for i, m := range c.nodes {
		for _, ends := range []bool{false, true} {
			cl := c.dial(m)
			soon, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			_, err := cl.Queue(sharedTopic, "q").Claim(soon, 1, client.ClaimMaxWait(time.Minute))
			cancel()
			if err == nil {
				t.Fatal("claim returned a record, want none")
			}
			if ends {
				_ = cl.Close()
			}
		}
		if _, err := c.dial(m).Produce(t.Context(), sharedTopic, record.Record{Value: fmt.Append(nil, i)}); err != nil {
			t.Fatal(err)
		}
		queue := c.dial(m).Queue(sharedTopic, "q")
		jobs, err := queue.Claim(t.Context(), 1, client.ClaimMaxWait(3*time.Second))
		if err != nil || len(jobs) != 1 || jobs[0].Attempt != 1 {
			t.Fatalf("at %s: %+v, %v", m.name, jobs, err)
		}
		if err := queue.Ack(t.Context(), jobs[0].Receipt); err != nil {
			t.Fatal(err)
		}
	}
}

// A discarded dead letter must not reappear after a failover, even if the new coordinator has to finish writing
// the other dead letters.
func TestDiscardedDeadLettersStayDeleted(t *testing.T) {
	c := threeNodes(t)
	c.create(sharedTopic, c.nodes[0])
	const records = 300
	var recs []record.Record
	for i := range records {
		recs = append(recs, record.Record{Value: fmt.Append(nil, i)})
	}
	if _, err := c.dial().Produce(t.Context(), sharedTopic, recs...); err != nil {
		t.Fatal(err)
	}
	queue := c.dial().Queue(sharedTopic, "q")
	var receipts []string
	eventually(t, "records", func() bool {
		jobs, err := queue.Claim(t.Context(), records)
		if err != nil {
			t.Fatal(err)
		}
		for _, j := range jobs {
			receipts = append(receipts, j.Receipt)
		}
		return len(receipts) == records
	})
	letters := func() (ids []string) {
		t.Helper()
		for letter, err := range queue.DeadLetters(t.Context()) {
			if err != nil {
				t.Fatal(err)
			}
			ids = append(ids, letter.ID)
		}
		return ids
	}
	if err := queue.Reject(t.Context(), receipts...); err != nil {
		t.Fatal(err)
	}
	var thrown []string
	eventually(t, "some dead letters", func() bool { thrown = letters(); return len(thrown) > 10 })
	thrown = thrown[:10]
	if err := queue.Discard(t.Context(), thrown...); err != nil {
		t.Fatal(err)
	}
	c.nodes[0].Kill()
	eventually(t, "all dead letters", func() bool {
		info, err := queue.Describe(t.Context())
		return err == nil && info.Depth == 0
	})
	left := letters()
	for _, id := range thrown {
		if slices.Contains(left, id) {
			t.Errorf("removed dead letter %s reappeared", id)
		}
	}
	if len(left) != records-len(thrown) {
		t.Errorf("%d dead letters", len(left))
	}
}

// An ack of a scheduled record fails for lack of a quorum and is retried. The retry must complete the record
// durably, so that the next coordinator does not redeliver it.
func TestScheduledRecordAckCanBeRetried(t *testing.T) {
	c := threeNodes(t)
	c.create(sharedTopic, c.nodes[0])
	queue := c.dial().Queue(sharedTopic, "q")
	recs := []record.Record{
		{Value: []byte("settled"), NotBefore: time.Now().Add(time.Hour)},
		{Value: []byte("stays"), NotBefore: time.Now().Add(24 * time.Hour)},
	}
	if _, err := c.dial().Produce(t.Context(), sharedTopic, recs...); err != nil {
		t.Fatal(err)
	}
	eventually(t, "both are in the schedule", func() bool {
		jobs, err := queue.Claim(t.Context(), 1)
		info, _ := queue.Describe(t.Context())
		return err == nil && len(jobs) == 0 && info.Delayed == 2
	})
	for _, m := range c.nodes {
		m.fault("clock 2h")
	}
	jobs, err := queue.Claim(t.Context(), 1, client.ClaimMaxWait(10*time.Second))
	if err != nil || len(jobs) != 1 {
		t.Fatalf("%d records, %v", len(jobs), err)
	}
	for _, m := range c.nodes[1:] {
		m.pause()
	}
	soon, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	if err := queue.Ack(soon, jobs[0].Receipt); err == nil {
		t.Error("ack succeeded without a quorum")
	}
	for _, m := range c.nodes[1:] {
		m.resume()
	}
	if err := queue.Ack(t.Context(), jobs[0].Receipt); err != nil {
		t.Fatal(err)
	}
	c.nodes[0].Kill()
	if jobs, err = queue.Claim(t.Context(), 1, client.ClaimMaxWait(2*time.Second)); err != nil || len(jobs) > 0 {
		t.Errorf("%+v, %v", jobs, err)
	}
}
