package coordinator_test

import (
	"bytes"
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/storage"
)

const clusterSize = 3

// cluster runs three coordinators on one real broker, in a synctest bubble. The broker stands in for the replicated
// topics and state stores. The test decides which node leads each store, when nodes crash, and what happens to each of
// their reads and writes.
//
// The embedded session is the client. It belongs to a fourth node, which leads nothing and never fails. The broker has
// the log "t".
type cluster struct {
	*session
	cfg coordinator.Config
	// level, if not zero, replaces the feature level. While busy is set, queues that deliver records are sharded.
	level atomic.Int32
	busy  atomic.Bool
	// leader is the node that leads the directory, and the following nodes lead the following state stores. Requests are
	// routed as if believedLeader led the directory.
	leader, believedLeader atomic.Int32
	epoch                  atomic.Uint64
	// plannedMove, if set, makes the leader of state store 1 hand it over, and then transfers the leadership.
	plannedMove atomic.Pointer[func(context.Context)]

	nodes       [clusterSize]atomic.Pointer[clusterNode]
	interceptor atomic.Pointer[func(operation) error]
	background  sync.WaitGroup
}

// operation is a node's read or write of a topic or state store.
type operation struct {
	topic string
	write bool
	// key is the first key, or the prefix of a scan.
	key []byte
	// ops holds the operations of atomic groups.
	ops []leader.KeyWrite
	// apply executes the operation.
	apply func()
}

func (op operation) writesTo(topic string) bool { return op.write && op.topic == topic }

func (op operation) writesQueueState() bool {
	return op.writesTo(statestore.Readers) && op.key[0] == statestore.QueueKind
}

func withCluster(t *testing.T, f func(*testing.T, *cluster)) {
	withConfiguredCluster(t, coordinator.Config{}, f)
}

func withConfiguredCluster(t *testing.T, cfg coordinator.Config, f func(*testing.T, *cluster)) {
	synctest.Test(t, func(t *testing.T) {
		b, err := node.Open(node.Config{
			Dir: "d", FS: vfs.NewMem(), Store: storage.Config{JournalFileBytes: 256 << 10, BallastReserve: -1, MinFreeBytes: -1},
		})
		if err != nil {
			t.Fatal(err)
		}
		b.Coordinator.Close() // the nodes' coordinators replace it
		cfg.BusyFor = 1
		c := &cluster{session: &session{t: t, host: hostOf(b)}, cfg: cfg}
		c.epoch.Store(1)
		for i := range c.nodes {
			c.nodes[i].Store(c.startNode(i))
		}
		c.Coordinator = c.startNode(clusterSize).coordinator
		t.Cleanup(c.stop)
		c.create("t")
		f(t, c)
	})
}

func (c *cluster) startNode(index int) *clusterNode {
	n := &clusterNode{host: c.host, cluster: c, index: index}
	n.coordinator = startCoordinator(n, c.cfg)
	return n
}

func (c *cluster) stop() {
	c.heal()
	c.Coordinator.Close()
	for i := range c.nodes {
		c.nodes[i].Load().coordinator.Close()
	}
	c.background.Wait()
	c.close()
}

// crash replaces all three nodes with new processes. The old ones can neither write nor respond any more.
func (c *cluster) crash() {
	c.epoch.Add(1)
	for i := range c.nodes {
		old := c.nodes[i].Swap(c.startNode(i))
		old.crashed.Store(true)
		c.background.Go(old.coordinator.Close)
	}
}

// elect makes a node the leader of the directory. The previous leader keeps its groups and queues in memory.
func (c *cluster) elect(index int32) {
	c.epoch.Add(1)
	c.leader.Store(index)
	c.believedLeader.Store(index)
}

// intercept passes all further operations to f. If f returns nil, it must have applied the operation. Otherwise the
// node receives the error, and f may apply the operation at any time or never.
func (c *cluster) intercept(f func(operation) error) { c.interceptor.Store(&f) }

// drop makes the matching operations fail with an unknown outcome, without applying them.
func (c *cluster) drop(matches func(operation) bool) {
	c.intercept(func(op operation) error {
		if matches(op) {
			return errLost
		}
		op.apply()
		return nil
	})
}

func (c *cluster) heal() { c.interceptor.Store(nil) }

// store returns direct access to a state store.
func (c *cluster) store(name string) *statestore.Store {
	s, err := c.StateStore(context.Background(), name)
	if err != nil {
		panic(err)
	}
	return s
}

// contents returns the keys and values of a small state store.
func (c *cluster) contents(name string) map[string][]byte {
	page, err := c.store(name).Scan(context.Background(), nil, nil, 1000)
	if err != nil || page.Next != nil {
		c.t.Errorf("scan of %s ended at %q: %v", name, page.Next, err)
	}
	values := map[string][]byte{}
	for _, v := range page.Items {
		values[string(v.Key)] = bytes.Clone(v.Value)
	}
	return values
}

func settleRequest(verdict quirev1.SettleRequest_Verdict, r *quirev1.QueueRecord) *quirev1.SettleRequest {
	return &quirev1.SettleRequest{Topic: "t", Queue: "q", Verdict: verdict, LeaseMs: 3_600_000, Receipts: []string{r.Receipt}}
}

// confirms sends a verdict once, and reports whether it was confirmed.
func (c *cluster) confirms(verdict quirev1.SettleRequest_Verdict, r *quirev1.QueueRecord) bool {
	res, err := c.Handle(c.t.Context(), wire.TypeSettleRequest, settleRequest(verdict, r))
	return err == nil && len(res.(*quirev1.SettleResponse).Refused) == 0
}
