package coordinator_test

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/planner"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/outbox"
	rq "github.com/quirelog/quire/internal/state/queue"
)

const (
	// latency is the duration of an operation or a forwarded request.
	latency = time.Millisecond
	// forwardTimeout is how long a node waits for another's response, beyond the request's own wait.
	forwardTimeout = 2500 * time.Millisecond
)

// clusterNode is one process of a cluster. It implements coordinator.Broker.
type clusterNode struct {
	*host
	cluster     *cluster
	index       int
	coordinator *coordinator.Coordinator
	crashed     atomic.Bool
}

func (n *clusterNode) Registry() prometheus.Registerer { return prometheus.NewRegistry() }
func (n *clusterNode) NodeCount() int                  { return clusterSize }
func (n *clusterNode) NodeName() string                { return fmt.Sprint("n", n.index) }

func (n *clusterNode) PlanStoreMoves() []planner.StoreMove {
	if n.cluster.plannedMove.Load() == nil || n.index != (nodeKeys{number: 1}).leaderIf(n.cluster.leader.Load()) {
		return nil
	}
	return []planner.StoreMove{{Number: 1, State: true}}
}

func (n *clusterNode) TransferStore(ctx context.Context, _ planner.StoreMove) {
	(*n.cluster.plannedMove.Load())(ctx)
}

func (n *clusterNode) Level() feature.Level {
	return cmp.Or(feature.Level(n.cluster.level.Load()), n.host.Level())
}

func (n *clusterNode) BusyQueueRate() int {
	if n.cluster.busy.Load() {
		return 0
	}
	return math.MaxInt
}

func (n *clusterNode) Forward(ctx context.Context, to ident.StoreID, part rq.Part, _ wire.Type, m wire.Message) (wire.Message, error) {
	if <-time.After(latency); n.crashed.Load() {
		return nil, errLost
	}
	timeout := forwardTimeout
	if poll, ok := m.(interface{ GetWaitMs() uint32 }); ok {
		timeout += time.Duration(poll.GetWaitMs()) * time.Millisecond
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	peer := n.cluster.nodes[to[0]-1].Load()
	res, err := peer.coordinator.HandleForwarded(ctx, part, m)
	if peer.crashed.Load() || ctx.Err() != nil {
		return nil, errLost
	}
	return res, err
}

func (n *clusterNode) EndRemoteClaims(_ context.Context, m *quirev1.EndClaimsRequest) {
	<-time.After(latency)
	n.cluster.EndLocalClaims(m)
	for i := range n.cluster.nodes {
		n.cluster.nodes[i].Load().coordinator.EndLocalClaims(m)
	}
}

// execute passes an operation through the cluster's interceptor. start begins the operation on the real broker.
func execute[R any](n *clusterNode, op operation, start func(done func(R, error))) (none R, _ error) {
	var res R
	var err error
	op.apply = func() {
		applied := make(chan struct{})
		start(func(r R, e error) {
			res, err = r, e
			close(applied)
		})
		<-applied
	}
	if <-time.After(latency); n.crashed.Load() {
		return none, errLost
	}
	if intercept := n.cluster.interceptor.Load(); intercept == nil {
		op.apply()
	} else if fault := (*intercept)(op); fault != nil {
		return none, fault
	}
	return res, err
}

// startWrite executes a write in the background.
func startWrite[R any](n *clusterNode, topic string, key []byte, done func(R, error), start func(done func(R, error))) {
	n.cluster.background.Go(func() { done(execute(n, operation{topic: topic, write: true, key: key}, start)) })
}

func (n *clusterNode) Fetch(ctx context.Context, req logreader.FetchRequest) (logreader.Delivery, error) {
	return execute(n, operation{topic: req.Topic}, func(done func(logreader.Delivery, error)) { done(n.host.Fetch(ctx, req)) })
}

func (n *clusterNode) RecordsAt(ctx context.Context, topic string, places []keyindex.Place, f func(int, *batch.Header, *batch.View)) error {
	_, err := execute(n, operation{topic: topic}, func(done func(any, error)) { done(nil, n.host.RecordsAt(ctx, topic, places, f)) })
	return err
}

func (n *clusterNode) Produce(req topics.ProduceRequest, done func(leader.Result, error)) {
	startWrite(n, req.Topic, nil, done, func(done func(leader.Result, error)) { n.host.Produce(req, done) })
}

func (n *clusterNode) Deliver(d *outbox.Delivery, done func(outbox.Receipt, error)) {
	startWrite(n, d.Topic.Name, nil, done, func(done func(outbox.Receipt, error)) { n.host.Deliver(d, done) })
}

func (n *clusterNode) StateStore(ctx context.Context, name string) (*statestore.Store, error) {
	keys, err := n.Keys.OpenInternalCache(ctx, name)
	return statestore.New(nodeKeys{keys, n, name, max(slices.Index(statestore.StateTopics(), name), 0)}), err
}

// nodeKeys is one node's view of a state store. It implements statestore.Keys.
type nodeKeys struct {
	cache  *kv.InternalCache
	node   *clusterNode
	name   string
	number int
}

func (k nodeKeys) ID() ident.TopicID { return k.cache.ID() }

// leaderIf returns the node that leads this store if the given node leads the directory.
func (k nodeKeys) leaderIf(directory int32) int { return (int(directory) + k.number) % clusterSize }

func (k nodeKeys) Home([]byte) (remote ident.StoreID) {
	if home := k.leaderIf(k.node.cluster.believedLeader.Load()); home != k.node.index {
		remote[0] = byte(home + 1)
	}
	return remote
}

func (k nodeKeys) LeaderEpoch([]byte) ident.Epoch {
	if k.node.crashed.Load() || k.leaderIf(k.node.cluster.leader.Load()) != k.node.index {
		return 0
	}
	return ident.Epoch(k.node.cluster.epoch.Load())
}

func (k nodeKeys) Value(ctx context.Context, key []byte) (kv.KeyValue, error) {
	return execute(k.node, operation{topic: k.name, key: key}, func(done func(kv.KeyValue, error)) { done(k.cache.Value(ctx, key)) })
}

// Page returns at most two keys, so that short scans have several pages too.
func (k nodeKeys) Page(ctx context.Context, q kv.KeyScan) (kv.KeyPage, error) {
	q.Limit = min(cmp.Or(q.Limit, 2), 2)
	return execute(k.node, operation{topic: k.name, key: q.Prefix}, func(done func(kv.KeyPage, error)) { done(k.cache.Page(ctx, q)) })
}

func (k nodeKeys) Change(w leader.KeyWrite, done func(kv.KeyResult, error)) {
	startWrite(k.node, k.name, w.Key, done, func(done func(kv.KeyResult, error)) { k.cache.Change(w, done) })
}

func (k nodeKeys) ChangeEach(writes []leader.KeyWrite, done func(int, kv.KeyResult, error)) {
	for i, w := range writes {
		k.Change(w, func(res kv.KeyResult, err error) { done(i, res, err) })
	}
}

func (k nodeKeys) ChangeAll(changes []kv.Change, done func(error)) {
	startWrite(k.node, k.name, changes[0].Key, func(_ any, err error) { done(err) }, func(done func(any, error)) {
		k.cache.ChangeAll(changes, func(err error) { done(nil, err) })
	})
}

func (k nodeKeys) ChangeInOrder(ops []leader.KeyWrite, done func([]leader.KeyOutcome)) {
	ops = slices.Clone(ops) // they may be applied after done has returned
	finish := func(outcomes []leader.KeyOutcome, err error) {
		if err != nil {
			outcomes = slices.Repeat([]leader.KeyOutcome{{Err: err}}, len(ops))
		}
		done(outcomes)
	}
	op := operation{topic: k.name, key: ops[0].Key, ops: ops}
	// A group that changes nothing counts as a read. One that starts with checks is named for its first change.
	if i := slices.IndexFunc(ops, func(w leader.KeyWrite) bool { return w.Change != leader.KeyCheck }); i >= 0 {
		if op.write = true; slices.Contains(statestore.RecordStores(), k.name) {
			op.key = ops[i].Key
		}
	}
	k.node.cluster.background.Go(func() {
		finish(execute(k.node, op, func(done func([]leader.KeyOutcome, error)) {
			k.cache.ChangeInOrder(ops, func(outcomes []leader.KeyOutcome) { done(outcomes, nil) })
		}))
	})
}
