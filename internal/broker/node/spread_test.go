//go:build ci

package node_test

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/testing/testscale"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

// readerSite is a site whose nodes have coordinators, with queues that each have one leased record.
type readerSite struct {
	*site
	coordinators map[string]*coordinator.Coordinator
	queues       []*leasedQueue
}

// leasedQueue is a queue whose first record is acknowledged and whose second record is leased.
type leasedQueue struct{ topic, name, receipt string }

func inReaderSite(t *testing.T, f func(t *testing.T, s *readerSite)) {
	inSite(t, func(t *testing.T, s *site) {
		f(t, &readerSite{site: s, coordinators: map[string]*coordinator.Coordinator{}})
	})
}

// add starts nodes. The first node of the site founds the cluster.
func (s *readerSite) add(names ...string) {
	for _, name := range names {
		s.start(name)
		s.coordinators[name] = s.brokers[name].Coordinator
		if s.join == nil {
			s.join = peers("n1", "n2", "n3")
		}
	}
	s.joined(names...)
}

// kill stops nodes without a handover.
func (s *readerSite) kill(names ...string) {
	for _, name := range names {
		s.stop(name)
		delete(s.coordinators, name)
	}
}

func (s *readerSite) live() []string { return slices.Sorted(maps.Keys(s.coordinators)) }

func (s *readerSite) pause(d time.Duration) { virtual.Sleep(d) }

// handle sends a request through a live node, which the number selects, and fails the test on an error.
func handle[R wire.Message](s *readerSite, via int, t wire.Type, m wire.Message) R {
	s.t.Helper()
	live := s.live()
	answer, err := s.coordinators[live[via%len(live)]].Handle(s.t.Context(), t, m)
	if err != nil {
		s.t.Fatalf("%T %v: %v", m, m, err)
	}
	return answer.(R)
}

func (s *readerSite) claim(via int, q *leasedQueue, n uint32) []*quirev1.QueueRecord {
	s.t.Helper()
	m := &quirev1.ClaimRequest{Topic: q.topic, Queue: q.name, Max: n, LeaseMs: 3_600_000}
	return handle[*quirev1.ClaimResponse](s, via, wire.TypeClaimRequest, m).Records
}

// openQueues creates the topics t0, t1 and so on with two records each, and divides the queues among them.
func (s *readerSite) openQueues(topics, queues int) {
	for i := range topics {
		create(s.t, s.brokers["n1"], fmt.Sprint("t", i), nil)
		produceAll(s.t, s.brokers["n1"], fmt.Sprint("t", i), numbers(0, 2))
	}
	for i := range queues {
		q := &leasedQueue{topic: fmt.Sprint("t", i%topics), name: fmt.Sprint("q", i)}
		records := s.claim(i, q, 2)
		handle[*quirev1.SettleResponse](s, i, wire.TypeSettleRequest, &quirev1.SettleRequest{
			Topic: q.topic, Queue: q.name, Verdict: quirev1.SettleRequest_VERDICT_ACK, Receipts: []string{records[0].Receipt},
		})
		q.receipt, s.queues = records[1].Receipt, append(s.queues, q)
	}
}

// hasLease extends the queue's lease, and reports whether it was still valid.
func (s *readerSite) hasLease(via int, q *leasedQueue) bool {
	s.t.Helper()
	return len(handle[*quirev1.SettleResponse](s, via, wire.TypeSettleRequest, &quirev1.SettleRequest{
		Topic: q.topic, Queue: q.name, Verdict: quirev1.SettleRequest_VERDICT_EXTEND, LeaseMs: 3_600_000, Receipts: []string{q.receipt},
	}).Refused) == 0
}

// expectSpread checks that all leases are valid and that no node coordinates more than the given number of queues. It
// returns the coordinator of each queue.
func (s *readerSite) expectSpread(most int) map[*leasedQueue]string {
	s.t.Helper()
	coordinators, load := map[*leasedQueue]string{}, map[string]int{}
	for i, q := range s.queues {
		if !s.hasLease(i, q) {
			s.t.Fatalf("queue %s lost its lease", q.name)
		}
		m := &quirev1.DescribeQueueRequest{Topic: q.topic, Queue: q.name}
		name := handle[*quirev1.DescribeQueueResponse](s, i+1, wire.TypeDescribeQueueRequest, m).Brokers[0]
		coordinators[q] = name
		load[name]++
	}
	s.t.Logf("queues per node: %v", load)
	if got := slices.Max(slices.Collect(maps.Values(load))); got > most {
		s.t.Fatalf("a node coordinates %d queues, want at most %d", got, most)
	}
	return coordinators
}

// expectLeasesLostOnlyAt checks that exactly the queues of the given nodes have lost their leases, and that those
// redeliver only the unacknowledged record. It takes a new lease on it.
func (s *readerSite) expectLeasesLostOnlyAt(coordinators map[*leasedQueue]string, killed ...string) {
	s.t.Helper()
	for i, q := range s.queues {
		kept := s.hasLease(i, q)
		if kept == slices.Contains(killed, coordinators[q]) {
			s.t.Fatalf("queue %s of %s after killing %v: lease is valid = %v", q.name, coordinators[q], killed, kept)
		}
		if !kept {
			records := s.claim(i, q, 2)
			if len(records) != 1 || string(records[0].Value) != "v1" {
				s.t.Fatalf("queue %s redelivered %v, want only v1", q.name, records)
			}
			q.receipt = records[0].Receipt
		}
	}
}

// Queues that were created on one node are spread when four more join, and keep their leases. A crash then ends only
// the leases of that node's queues, and the node gets its share back when it returns.
func TestQueuesSpreadOverJoiningNodes(t *testing.T) {
	t.Parallel()
	for _, topics := range testscale.Pick([]int{1}, []int{1, 100}) {
		inReaderSite(t, func(t *testing.T, s *readerSite) {
			s.add("n1")
			s.openQueues(topics, 100)
			s.pause(3 * time.Second)
			if s.brokers["n1"].Host.KnowsStateStore(statestore.StateTopics()[1]) {
				t.Error("a single node has created a second state store")
			}
			s.add("n2", "n3", "n4", "n5")
			s.pause(8 * time.Second)
			for _, killed := range testscale.Pick([]string{"n1"}, []string{"n1", "n4"}) { // n1 leads the directory
				coordinators := s.expectSpread(30)
				s.kill(killed)
				s.expectLeasesLostOnlyAt(coordinators, killed)
				s.add(killed)
				s.pause(6 * time.Second)
			}
			s.expectSpread(30)
			names := handle[*quirev1.ListReadersResponse](s, 1, wire.TypeListReadersRequest, &quirev1.ListReadersRequest{Topic: "t0", Queues: true}).Names
			if len(names) != 100/topics {
				t.Errorf("listed %d queues, want %d", len(names), 100/topics)
			}
		})
	}
}

// When a topic's replicas are raised to five, its existing queues and their dead letters survive two failures.
func TestQueuesSurviveAsManyFailuresAsTheirTopic(t *testing.T) {
	t.Parallel()
	for _, killed := range testscale.Pick([][]string{{"n1", "n2"}}, [][]string{{"n1", "n2"}, {"n1", "n5"}, {"n3", "n4"}}) {
		inReaderSite(t, func(t *testing.T, s *readerSite) {
			s.add("n1", "n2", "n3")
			s.openQueues(1, 10)
			rejected := &leasedQueue{topic: "t0", name: "rejecting"}
			handle[*quirev1.SettleResponse](s, 0, wire.TypeSettleRequest, &quirev1.SettleRequest{
				Topic: "t0", Queue: rejected.name, Verdict: quirev1.SettleRequest_VERDICT_REJECT, Receipts: []string{s.claim(0, rejected, 1)[0].Receipt},
			})
			s.add("n4", "n5")
			if _, err := s.brokers["n2"].Topics.Admin().AlterTopic(t.Context(), "t0", map[string]string{"replicas": "5"}); err != nil {
				t.Fatal(err)
			}
			s.pause(10 * time.Second)
			coordinators := s.expectSpread(3)
			s.kill(killed...)
			s.expectLeasesLostOnlyAt(coordinators, killed...)
			m := &quirev1.ListDeadLettersRequest{Topic: "t0", Queue: rejected.name}
			if letters := handle[*quirev1.ListDeadLettersResponse](s, 0, wire.TypeListDeadLettersRequest, m).Letters; len(letters) != 1 {
				t.Errorf("found %d dead letters, want 1", len(letters))
			}
		})
	}
}

// Leases that are extended all the time survive while nodes are added, restarted with a handover, drained and
// removed.
func TestLeasesSurviveJoiningAndLeavingNodes(t *testing.T) {
	t.Parallel()
	inReaderSite(t, func(t *testing.T, s *readerSite) {
		s.add("n1", "n2", "n3")
		s.openQueues(1, 12)
		var extending sync.WaitGroup
		stop, via := make(chan struct{}), s.coordinators["n2"]
		extending.Go(func() {
			for i := 0; ; i++ {
				select {
				case <-stop:
					return
				case <-time.After(50 * time.Millisecond):
				}
				q := s.queues[i%len(s.queues)]
				answer, err := via.Handle(t.Context(), wire.TypeSettleRequest, &quirev1.SettleRequest{
					Topic: q.topic, Queue: q.name, Verdict: quirev1.SettleRequest_VERDICT_EXTEND, LeaseMs: 3_600_000, Receipts: []string{q.receipt},
				})
				if err != nil && status.CodeOf(err) != status.Unknown || err == nil && len(answer.(*quirev1.SettleResponse).Refused) > 0 {
					t.Errorf("extending the lease of %s: %v, %v", q.name, answer, err)
					return
				}
			}
		})
		defer extending.Wait()
		defer close(stop)
		leaving := []string{"n1", "n3"}
		for round := range testscale.Pick(1, 6) {
			joining := fmt.Sprint("n", 4+round)
			s.add(joining)
			s.pause(time.Duration(round) * 700 * time.Millisecond) // leave at different points of the moves
			s.brokers[joining].HandOver(t.Context())
			s.kill(joining)
			s.add(joining)
			if err := s.brokers["n2"].Nodes.DrainNode(t.Context(), leaving[0], true); err != nil {
				t.Fatal(err)
			}
			s.pause(8 * time.Second)
			s.kill(leaving[0])
			s.pause(3 * time.Second)
			if err := s.brokers["n2"].Nodes.RemoveNode(t.Context(), leaving[0]); err != nil {
				t.Fatal(err)
			}
			leaving = append(leaving[1:], joining)
			s.pause(5 * time.Second)
			s.expectSpread(5)
		}
	})
}

// While the directory has no leader, a node finds the coordinator of a queue that it has never routed to.
func TestQueuesAreFoundDuringDirectoryFailover(t *testing.T) {
	t.Parallel()
	inReaderSite(t, func(t *testing.T, s *readerSite) {
		s.add("n1", "n2", "n3")
		s.openQueues(1, 9)
		s.pause(5 * time.Second)
		coordinators := s.expectSpread(4)
		s.kill("n1")
		var extending sync.WaitGroup
		for via := range s.live() {
			for q, at := range coordinators {
				if at == "n1" {
					continue
				}
				extending.Go(func() {
					began := time.Now()
					if kept, took := s.hasLease(via, q), time.Since(began); !kept || took > 200*time.Millisecond {
						t.Errorf("queue %s of %s through %s: lease is valid = %v after %v", q.name, at, s.live()[via], kept, took)
					}
				})
			}
		}
		extending.Wait()
	})
}
