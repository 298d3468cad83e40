package bench

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/internal/cli/devcluster"
	"github.com/quirelog/quire/status"
)

// failover kills a cluster node under write load. For each topic it measures the time until the first record
// sent after the kill is acknowledged.
//
// The victim is the leader of the first topic, and only the topics that it leads count. If Follower is set, the victim is
// another node, and only the topics that it does not lead count.
func (r *run) failover(ctx context.Context) error {
	if _, err := r.warm(ctx); err != nil {
		return err
	}
	leaders, err := r.topicLeaders(ctx)
	if err != nil {
		return err
	}
	victim, role := leaders[0], "primary"
	if r.Follower {
		victim, role = (victim+1)%len(r.cluster.nodes), "follower"
	}
	r.progressf("writing; the %s is killed after %s", role, r.Duration/2)
	o := newOutage(r.content.plan.Workers)
	times := NewLatencies()
	killed := make(chan error, 1)
	l := &load{run: r, times: times, outage: o}
	timer := time.AfterFunc(r.Duration/2, func() {
		o.begin()
		killed <- r.cluster.kill(victim)
	})
	defer timer.Stop()
	took, err := l.write(ctx)
	if err != nil {
		return err
	}
	if err := <-killed; err != nil {
		return status.New(status.Internal, "the benchmark could not kill a node of its cluster to simulate a crash: %w", err)
	}
	first := NewLatencies()
	for i := range o.first {
		d := time.Duration(o.first[i].Load())
		if d == 0 {
			return status.New(status.Unavailable, "benchmark topic %d accepted no writes after a node was killed to test failover", i)
		}
		if led := leaders[r.content.plan.Topic(i, 0)] == victim; led != r.Follower {
			first.Add(i, d)
		}
	}
	q := first.Quantiles()
	r.result.Errors, _ = r.ledger.Errors()
	r.result.FailoverTimes = &FailoverTimes{Killed: role, FirstP50: q.P50, FirstP99: q.P99, FirstMax: q.Max}
	r.count(r.ledger.Acked(), took)
	r.result.Latency = "from sending a record to its acknowledgement"
	r.result.Quantiles = times.Quantiles()
	_, err = r.verify(ctx)
	return err
}

// topicLeaders returns for each topic the index of the node that leads it.
func (r *run) topicLeaders(ctx context.Context) ([]int, error) {
	leaders := make([]int, len(r.names))
	for i, name := range r.names {
		d, err := r.clients[0].Admin().DescribeTopic(ctx, name)
		if err != nil {
			return nil, err
		}
		leaders[i] = slices.IndexFunc(r.cluster.nodes, func(n devcluster.Node) bool { return n.Name == d.Ranges[0].Leader })
		if leaders[i] < 0 {
			return nil, status.New(status.Unavailable, "benchmark topic %s has no leader", name)
		}
	}
	return leaders, nil
}

// FailoverTimes reports how long writers were blocked by the loss of a node.
type FailoverTimes struct {
	Killed string `json:"killed"`
	// FirstP50, FirstP99 and FirstMax are quantiles, over the topics in which the killed node had that role, of the time
	// from the kill to the first acknowledgement of a record sent after it.
	FirstP50 float64 `json:"first_ack_p50_us"`
	FirstP99 float64 `json:"first_ack_p99_us"`
	FirstMax float64 `json:"first_ack_max_us"`
}

// outage measures how long each writer takes to get an acknowledgement again after a node is killed. A nil
// outage ignores acknowledgements.
type outage struct {
	created time.Time
	// began is the time at which the node was killed, as a duration since this struct was created. It is 0
	// before the kill.
	began atomic.Int64
	// first holds, for each worker, the time from the kill to its first new acknowledgement.
	first []atomic.Int64
}

func newOutage(workers int) *outage {
	return &outage{created: time.Now(), first: make([]atomic.Int64, workers)}
}

func (o *outage) begin() { o.began.Store(int64(time.Since(o.created))) }

// overtime returns how long a worker may run past the configured duration. It is 0 once the worker has
// recovered.
func (o *outage) overtime(worker int) time.Duration {
	if o == nil || o.first[worker].Load() != 0 {
		return 0
	}
	return stallTimeout
}

// acked records the acknowledgement of a record that was sent at the given time.
func (o *outage) acked(worker int, sent time.Time) {
	if o == nil || o.first[worker].Load() != 0 {
		return
	}
	if began := o.began.Load(); began != 0 && int64(sent.Sub(o.created)) >= began {
		o.first[worker].Store(int64(time.Since(o.created)) - began)
	}
}
