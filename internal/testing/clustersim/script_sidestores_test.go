//go:build simruntime

package clustersim

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/record"
)

// spreadQueues creates queues on topic t, and waits until they are spread over the nodes. Each then has one dead letter.
func (w *world) spreadQueues(c *client.Client, n int) (queues []*client.Queue) {
	for i := range n {
		queues = append(queues, c.Queue("t", fmt.Sprint("q", i)))
	}
	w.must(produce(c, "t", 1)(w.ctx))
	for _, q := range queues {
		job, err := claimOne(w.ctx, q)
		w.must(err)
		w.must(job.Reject(w.ctx, "old"))
	}
	time.Sleep(15 * time.Second)
	return queues
}

func claimOne(ctx context.Context, q *client.Queue) (client.Job, error) {
	jobs, err := q.Claim(ctx, 1, client.ClaimMaxWait(10*time.Second))
	if err != nil || len(jobs) == 0 {
		return client.Job{}, fmt.Errorf("claimed nothing: %v", err)
	}
	return jobs[0], nil
}

// rejectAndRedrive takes a queue's next job, and one old dead letter, through a redrive to an ack.
func rejectAndRedrive(ctx context.Context, q *client.Queue) error {
	job, err := claimOne(ctx, q)
	if err == nil {
		err = job.Reject(ctx, "new")
	}
	if err != nil {
		return err
	}
	if n, err := q.RedriveAll(ctx); n != 2 || err != nil {
		return fmt.Errorf("redrove %d dead letters, want 2: %v", n, err)
	}
	for i := 0; i < 2 && err == nil; i++ {
		if job, err = claimOne(ctx, q); err == nil {
			err = job.Ack(ctx)
		}
	}
	return err
}

// The first node that is asked for a queue leads the directory, and n1 leads the control plane too.
func TestHungDirectoryNodeDelaysOnlyItsOwnQueues(t *testing.T) {
	scenario(t, func(w *world, n1, n2, _ *machine) { w.expectOtherQueuesOnTime("pause", n1, n1, n2) })
}

func TestStoppedDirectoryNodeDelaysOnlyItsOwnQueues(t *testing.T) {
	scenario(t, func(w *world, _, n2, n3 *machine) { w.expectOtherQueuesOnTime("power", n2, n2, n3) })
}

func TestHungNodeDelaysOnlyItsOwnQueues(t *testing.T) {
	scenario(t, func(w *world, n1, n2, n3 *machine) { w.expectOtherQueuesOnTime("pause", n3, n1, n2) })
}

// expectOtherQueuesOnTime injects a fault at one node. The queues of the other nodes must then dead-letter, redrive and deliver a
// delayed job in much less time than a failover takes. directory creates the queues, and entry leads their topic and serves the client.
func (w *world) expectOtherQueuesOnTime(fault string, failed, directory, entry *machine) {
	const total, onTime = 9, 300 * time.Millisecond
	w.createAt(entry, "t", client.TopicLog)
	w.spreadQueues(w.via(directory), total)
	due := time.Now().Add(20 * time.Second)
	_, err := w.admin.Produce(w.ctx, "t", record.Record{Value: []byte("delayed"), NotBefore: due})
	w.must(err)
	var queues []*client.Queue
	for i := range total {
		q := w.admin.Queue("t", fmt.Sprint("q", i))
		_, err := q.Claim(w.ctx, 1, client.ClaimMaxWait(0)) // moves the delayed job to the schedule
		w.must(err)
		d, err := q.Describe(w.ctx)
		if w.must(err); !slices.Contains(d.Brokers, failed.name) {
			queues = append(queues, q)
		}
	}
	if len(queues) < total/2 || len(queues) == total {
		w.failf("spread", "%d of %d queues are on the other nodes", len(queues), total)
	}
	time.Sleep(time.Until(due) - onTime)

	defer faults[fault](w, failed)()
	began := time.Now()
	w.must(produce(w.admin, "t", 1)(w.ctx))
	var workers sync.WaitGroup
	for i, q := range queues {
		workers.Go(func() {
			if err := rejectAndRedrive(w.ctx, q); err != nil || time.Since(began) > onTime {
				w.failf("redrive", "queue %d took %v: %v", i, time.Since(began), err)
			} else if job, err := claimOne(w.ctx, q); string(job.Value) != "delayed" || time.Since(due) > onTime {
				w.failf("delayed", "queue %d delivered %q %v after it was due: %v", i, job.Value, time.Since(due), err)
			}
		})
	}
	w.await("workers", &workers)
}

// sideStoresAreWithStateStores returns an error unless each side store has the leader of its state store.
func (w *world) sideStoresAreWithStateStores(context.Context) error {
	ranges := map[string]*catalog.Range{}
	for _, t := range w.catalog() {
		ranges[t.Name.Short()] = t.Ranges[0]
	}
	for number := range w.machines {
		side, state := ranges[statestore.SideStore(number)], ranges[statestore.StateTopics()[number]]
		if side == nil || state == nil {
			return fmt.Errorf("state store %d or its side store does not exist", number)
		}
		if side.Owner.Store != state.Owner.Store {
			return fmt.Errorf("side store %d is led by %v, and its state store by %v", number, side.Owner.Store, state.Owner.Store)
		}
	}
	return nil
}

func TestSideStoresFollowTheirStateStores(t *testing.T) {
	p := plan{nodes: 5, latency: time.Millisecond, syncTime: time.Millisecond, segmentAge: time.Hour, pace: 200 * time.Millisecond}
	simulate(t, p, func(w *world) {
		w.createAt(w.machines[0], "t", client.TopicLog)
		queues := w.spreadQueues(w.admin, 13) // at most three per store, so that all five stores exist
		check := func(after string, limit time.Duration) {
			for _, q := range queues {
				if d, err := q.Describe(w.ctx); err != nil || d.Dead != 1 {
					w.failf(after, "%d dead letters: %v", d.Dead, err)
				}
			}
			w.within(limit, after, w.sideStoresAreWithStateStores)
		}
		check("spreading", 0)

		for _, m := range w.machines[:2] { // at least one of them takes the side store from its state store
			side, err := m.proc.broker.Topics.LookupName(statestore.CatalogName(statestore.SideStore(1)))
			w.must(err)
			w.must(side.ActiveRange(0).EnsureLeader(w.ctx))
			time.Sleep(100 * time.Millisecond)
			check("separation", 3*time.Second)
		}

		heal := faults["kill"](w, w.machines[3])
		time.Sleep(5 * time.Second)
		check("failover", 3*time.Second)
		heal()
		time.Sleep(30 * time.Second)
		check("rebalancing", 0)

		faults["restart"](w, w.machines[2])()
		time.Sleep(100 * time.Millisecond)
		w.within(0, "handover", w.sideStoresAreWithStateStores)
		time.Sleep(30 * time.Second)
		w.drainFully(w.machines[4])
		check("drain", 0)
	})
}

// A failover can leave a state store on a node that leads too many, and its side store on another.
func TestSideStoreWaitsUntilStateStoreIsBalanced(t *testing.T) {
	scenario(t, func(w *world, n1, _, _ *machine) {
		w.createAt(n1, "t", client.TopicLog)
		queues := w.spreadQueues(w.via(n1), 9)
		sideEpoch := func() uint64 {
			side, err := n1.proc.broker.Topics.LookupName(statestore.CatalogName(statestore.SideStore(1)))
			w.must(err)
			side.Refresh()
			return uint64(side.ActiveRange(0).Catalog().Epoch)
		}
		before := sideEpoch()
		state, err := n1.proc.broker.Topics.LookupName(statestore.CatalogName(statestore.StateTopics()[1]))
		w.must(err)
		w.must(state.ActiveRange(0).EnsureLeader(w.ctx)) // n1 leads the directory too
		for range 20 {
			time.Sleep(500 * time.Millisecond)
			for _, q := range queues {
				_, err := q.Describe(w.ctx)
				w.must(err)
			}
		}
		w.within(0, "balance", w.sideStoresAreWithStateStores)
		if now := sideEpoch(); now != before {
			w.failf("flapping", "the epoch of the side store went from %d to %d", before, now)
		}
	})
}
