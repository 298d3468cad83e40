// Package membership connects a broker to its cluster. It joins or bootstraps the cluster, registers the
// broker's process, tracks which nodes are alive and which disks are full, renews read leases, and keeps the
// connections between nodes. It also places new segments based on that information.
package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/auth/rotation"
	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
	"github.com/quirelog/quire/internal/metadata/liveness"
	"github.com/quirelog/quire/internal/metadata/multiraft"
	"github.com/quirelog/quire/internal/metadata/planner"
	"github.com/quirelog/quire/internal/network/eventloop"
	"github.com/quirelog/quire/internal/network/peer"
	"github.com/quirelog/quire/internal/replication/replica"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/status"
)

// Config configures a broker as a member of a cluster.
type Config struct {
	// Name is the node's name, which must be unique in the cluster.
	Name string
	// Listener accepts connections from other brokers. Cluster.Close closes it.
	Listener net.Listener
	// Peer, Client and HTTP are the advertised HOST:PORT addresses for other brokers, native clients and HTTP
	// clients. HTTP may be empty.
	Peer, Client, HTTP string
	// Attributes are the node's labels. Replicas are spread over the values of the attribute that a topic's
	// settings name, "zone" by default.
	Attributes map[string]string
	// Secret is the cluster's shared secret.
	Secret []byte
	// ReadSecrets returns the current contents of the node's secret files, through which the operator replaces Secret
	// while the node runs. Default: there is only Secret.
	ReadSecrets func() (rotation.Files, error)
	// Secure requires TLS on all connections between brokers.
	Secure bool
	// Join lists the peer addresses that a node with an empty store contacts to join its cluster. The list may
	// include the node itself. If no cluster exists yet, the first node in the list founds one. A node with an
	// empty list founds its own cluster.
	Join []string
	// FoundWith is how many of the nodes listed in Join must have an empty data directory before the first of
	// them creates a new cluster. Default: all.
	FoundWith int
	// FoundAfter is how long a node with an empty data directory waits to be dialed by an existing cluster
	// before it creates a new one. Servers use DefaultFoundAfter. Zero does not wait.
	FoundAfter time.Duration
	// ForgetAfter is the minimum time for which the catalog keeps the entry of a lost node. Default 10 minutes.
	ForgetAfter time.Duration
	// SendQueueBytes limits the batches that are queued for one other broker. Default 64 MiB.
	SendQueueBytes int
	// Level is the feature level that the node advertises and keeps to. Tests lower it to feature.Floor. Default feature.Latest.
	Level feature.Level
	// Dial opens connections to other brokers. Default: TCP.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
}

// Broker holds the parts of a broker that a Cluster depends on.
type Broker struct {
	Owner    catalog.Owner
	Store    *storage.Store
	Members  *Members
	Clock    *Clock
	Log      *slog.Logger
	Registry prometheus.Registerer
	// Context is canceled when the broker closes. Go runs f in a goroutine that the broker waits for when it
	// closes.
	Context context.Context
	Go      func(f func())
	// Propose commits a catalog command.
	Propose func(context.Context, catalog.Command) (catalog.Result, error)
	// RPC sends and serves the requests between brokers. New connects it to the other nodes.
	RPC *rpc.Endpoint
	// Coalesce must call dispatch, which delivers several requests that arrived together. Work that they share,
	// such as a disk sync, can be deferred until dispatch returns.
	Coalesce func(dispatch func())
	// Loops serves the connections from other brokers that carry many small writes.
	Loops *eventloop.Loops
	// WakeReaders wakes the reads that are waiting for records. It is called periodically while the node is degraded.
	WakeReaders func()
}

// Cluster is a broker's link to the other nodes: membership, liveness, leases and connections. A standalone broker
// has a nil Cluster.
type Cluster struct {
	Broker
	cfg      Config
	mesh     *peer.Mesh
	control  *controlplane.Control
	replicas *replica.Host
	// serving tracks the mesh's accept loop, which keeps running while the broker shuts down.
	serving sync.WaitGroup
	// id is the cluster ID, from the catalog or from the node that admitted this one. It is zero until known.
	id atomic.Pointer[ident.Incarnation]
	// nodes wakes the membership maintenance loop when the catalog's node list changes.
	nodes chan struct{}
	// renewNow makes the next lease renewal go out at once.
	renewNow chan struct{}
	// followed is the catalog's node list at the last call of Follow.
	followed atomic.Pointer[[]*catalog.Node]
	// changed is called when the catalog's node list or the result of Members.Degraded changes.
	changed func()
	// joined is closed once this node has the catalog and is registered in it.
	joined chan struct{}
	// rejected holds the error that permanently excludes this node from the cluster.
	rejected  chan error
	progress  writeProgress
	leavers   leavers
	sightings sightings
	monitor   monitor
	secrets   secrets
	// probed maps a store ID to its *probedStore.
	probed sync.Map
	// changingMembers is set while a membership change of the root vnode is in flight.
	changingMembers atomic.Bool
	// inviting holds the store IDs of the members for which an invitation is in flight. An invitation asks an
	// empty node found at a member's address to join the cluster.
	inviting   sync.Map
	cofounders atomic.Pointer[[]string]
	// locked tracks the peers' reports that another process is using this node's store.
	locked rejectionStreak
}

// New returns the Cluster for a broker. changed is called whenever the catalog's node list changes, and when this
// node becomes degraded or recovers.
func New(b Broker, cfg Config, changed func()) (*Cluster, error) {
	cfg.Level = cmp.Or(cfg.Level, feature.Latest)
	c := &Cluster{
		Broker: b, cfg: cfg, changed: changed, nodes: make(chan struct{}, 1), joined: make(chan struct{}), rejected: make(chan error, 1),
		renewNow: make(chan struct{}, 1), progress: writeProgress{stores: map[ident.StoreID]*storeProgress{}},
	}
	c.id.Store(&ident.Incarnation{})
	c.secrets.keyring, c.secrets.files.Secret = peer.NewKeyring(cfg.Secret), cfg.Secret
	c.monitor = monitor{c: c, reports: map[ident.StoreID]received[liveness.Report]{}}
	if len(cfg.Attributes) >= catalog.MaxAttributes {
		b.Log.Warn("too many node attributes to advertise the feature level; newer features stay disabled until one is removed",
			"attributes", len(cfg.Attributes), "most", catalog.MaxAttributes-1)
	}
	meshConfig := c.peerConfig()
	meshConfig.Admit = c.admitPeer
	var err error
	if c.mesh, err = peer.New(meshConfig); err != nil {
		return nil, err
	}
	c.RPC.Connect(c.mesh)
	c.registerHandlers()
	return c, nil
}

func (c *Cluster) peerConfig() peer.Config {
	return peer.Config{
		Self:    peer.Remote{Store: c.Owner.Store, Process: c.Owner.Process, Name: c.cfg.Name, Level: c.announcedLevel()},
		Cluster: func() ident.Incarnation { return *c.id.Load() },
		Written: c.Store.Written, Admit: c.progress.admit, Refused: c.onConnectError,
		Vacant: c.empty, Sought: c.sightings.dialed, FoundVacant: c.invite, BulkBytes: c.cfg.SendQueueBytes,
		Secret: c.cfg.Secret, Keyring: c.secrets.keyring, Secure: c.cfg.Secure, Handler: handler{c}, Dial: c.cfg.Dial, Log: c.Log, Registerer: c.Registry,
		Coalesce: c.Coalesce, Loops: c.Loops,
	}
}

// Connect configures the control plane to communicate through this Cluster.
func (c *Cluster) Connect(cfg *controlplane.Config) {
	cfg.Transport, cfg.Forward = raftTransport{c}, c.forward
	cfg.Admit = func(multiraft.UnknownPeer) bool { return true } // the peer handshake has already checked the cluster secret
	cfg.FoundLater = true
}

// Close closes all connections and the listener. It is a no-op on a nil Cluster.
func (c *Cluster) Close() error {
	if c == nil {
		return nil
	}
	c.mesh.Close()
	err := c.cfg.Listener.Close()
	c.serving.Wait()
	if errors.Is(err, net.ErrClosed) {
		return nil // the mesh already closed the listener
	}
	return err
}

// self returns the catalog entry for this node.
func (c *Cluster) self() catalog.Node {
	return catalog.Node{
		Store: c.Owner.Store, Process: c.Owner.Process, Name: c.cfg.Name,
		Peer: c.cfg.Peer, Listen: c.cfg.Client, HTTP: c.cfg.HTTP, Attrs: catalog.WithLevel(c.cfg.Attributes, c.cfg.Level),
	}
}

// Attach supplies the control plane and the replica host. It must be called before Run and before any method
// that uses them. It is a no-op on a nil Cluster.
func (c *Cluster) Attach(plane *controlplane.Control, replicas *replica.Host) {
	if c == nil {
		return
	}
	c.control, c.replicas = plane, replicas
	plane.ViewRoot(func(s *catalog.State) {
		c.Members.level.Store(int32(min(s.Level(), c.cfg.Level)))
		c.id.Store(ptr(s.Cluster()))
	})
	c.progress.mergeCatalog(plane.Nodes())
	c.readSecrets()
	c.updateKeyring()
}

// Run starts accepting connections and starts the background loops that join the cluster, maintain membership
// and renew leases. It does not block.
func (c *Cluster) Run() {
	c.sightings.last = time.Now()
	c.serving.Go(func() {
		if err := c.mesh.Serve(c.cfg.Listener); err != nil {
			c.Log.Error("stopped accepting peer connections", "err", err)
		}
	})
	c.Go(c.joinLoop)
	c.Go(c.maintain)
	c.Go(c.maintainVnodes)
	c.Go(c.renew)
	c.Go(c.forgetLoop)
	if c.cfg.ReadSecrets != nil {
		c.Go(c.pollSecrets)
	}
}

// Joined blocks until the broker is registered in its cluster. It returns an error if the cluster rejects it,
// the store fails, the broker closes or ctx is done.
func (c *Cluster) Joined(ctx context.Context) error {
	select {
	case <-c.joined:
		return nil
	case err := <-c.rejected:
		c.setRejected(err) // put the error back for the next caller
		return err
	case <-c.Store.Done():
		return c.Store.Err()
	case <-ctx.Done():
		return ctx.Err()
	case <-c.Context.Done():
		return rpc.ErrClosed
	}
}

// rejectionTimeout is how long a node keeps retrying while it is being rejected. A dead node's name becomes
// available only after a delay.
const rejectionTimeout = 6 * time.Second

// notJoinedLogInterval is how often a node logs why it has not joined yet.
const notJoinedLogInterval = 5 * time.Second

// joinLoop joins or bootstraps the cluster and registers this process in the catalog. It retries until it
// succeeds or is permanently rejected.
func (c *Cluster) joinLoop() {
	ctx, lastAppend := c.Context, c.lastAppendTime()
	var since time.Time // time of the first of the consecutive rejections
	var warned time.Time
	for attempt := 0; ctx.Err() == nil; attempt++ {
		err := c.tryJoin(ctx)
		if err == nil {
			c.finishJoining(lastAppend)
			return
		}
		if watching := errors.Is(err, errWatching); watching && attempt == 0 {
			c.Log.Info(err.Error(), "wait", c.cfg.FoundAfter)
		} else if !watching && time.Since(warned) >= notJoinedLogInterval {
			warned = time.Now()
			c.Log.Warn("node has not joined the cluster yet", "err", err)
		}
		switch code := status.CodeOf(err); {
		case code == status.NodeLost, errors.Is(err, errForeign), errors.Is(err, errClusterExists), errors.Is(err, errSkippedFloor):
			c.setRejected(err)
			return
		case code != status.Unauthorized && code != status.NodeExists:
			since = time.Time{}
		case since.IsZero():
			since = time.Now()
		case time.Since(since) > rejectionTimeout:
			c.setRejected(err)
			return
		}
		tasks.Pause(ctx, 250*time.Millisecond)
	}
}

// finishJoining brings the catalog and the clock of a registered process up to date. A vnode without a majority keeps the
// node from taking work, but not from serving clients.
func (c *Cluster) finishJoining(lastAppend ident.Timestamp) {
	err := c.catchUp()
	c.awaitClusterTime(lastAppend)
	close(c.joined)
	for ; err != nil && c.Context.Err() == nil; err = c.catchUp() {
		c.Log.Warn("node takes no leaders and runs no background jobs until its catalog is current", "err", err)
		tasks.Pause(c.Context, time.Second)
	}
}

func (c *Cluster) tryJoin(ctx context.Context) error {
	if !c.hasCatalog() {
		if err := c.joinOrFound(ctx); err != nil {
			return err
		}
	}
	var known *catalog.Node
	var id ident.Incarnation
	c.control.ViewRoot(func(s *catalog.State) {
		known, _ = s.Node(c.Owner.Store)
		id = s.Cluster()
	})
	if err := c.checkSameCluster(ctx, id); err != nil {
		return err
	}
	if id.IsZero() {
		id = ident.NewIncarnation()
		if _, err := c.Propose(ctx, catalog.FoundCluster{ID: id}); err == nil {
			c.Log.Info("founded a new cluster", "cluster", id.String(), "peer", c.cfg.Peer)
		} else if !errors.Is(err, catalog.ErrConflict) {
			return err
		}
		c.Follow()
	}
	if known != nil && known.Process == c.Owner.Process {
		return nil
	}
	put := catalog.PutNode{Node: c.self()}
	if put.Node.Joined = c.Clock.Timestamp(); known != nil {
		put.Before, put.Node.Joined = known.Process, known.Joined
	}
	once, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	if _, err := c.Propose(once, put); err != nil {
		return cmp.Or(c.replaced(ctx), err)
	}
	return nil
}

// join asks to be added to the cluster, and waits for the catalog. It contacts the nodes in the join list and
// in the last invitation. If they all fail, it returns the most informative error, so that one node with a
// wrong secret does not stop a node that the others would accept.
func (c *Cluster) join(ctx context.Context) error {
	last := error(status.New(status.Unavailable, "this node is not in a cluster and has no address to join"))
	var fromMember, fromEmpty, wrongSecret error
	for _, addr := range slices.Concat(c.cfg.Join, c.sightings.invitations()) {
		res, id, err := c.callJoin(ctx, addr)
		if !id.IsZero() {
			c.sightings.saw(addr)
		}
		if err != nil {
			switch err = fmt.Errorf("join via %s: %w", addr, err); {
			case !id.IsZero(), errors.Is(err, errSkippedFloor):
				fromMember = err
			case status.CodeOf(err) == status.Unauthorized:
				wrongSecret = err
			case errors.Is(err, peer.ErrNoResponse):
				last = err
			case !errors.Is(err, peer.ErrSelf):
				fromEmpty = err
			}
			continue
		}
		var peers []peer.Peer
		var nodes []*catalog.Node
		for _, n := range res.Nodes {
			peers, nodes = append(peers, peer.Peer{Store: StoreOf(n.Store), Addr: n.Peer}), append(nodes, ptr(nodeFromPB(n)))
		}
		if err := c.checkNoneBelowFloor(nodes); err != nil {
			return err
		}
		c.id.Store(&id)
		c.mesh.SetPeers(peers)
		return c.awaitCatalog(ctx)
	}
	return cmp.Or(fromMember, fromEmpty, wrongSecret, last)
}

// awaitCatalog waits until the leader has sent the catalog to this node.
func (c *Cluster) awaitCatalog(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	for ctx.Err() == nil {
		if c.hasCatalog() {
			return nil
		}
		tasks.Pause(ctx, 20*time.Millisecond)
	}
	return status.New(status.Unavailable, "this node has not received the cluster's metadata from the control plane's leader yet")
}

// Follow updates the cluster ID, feature level, secrets, peer connections and write progress from the catalog. Call it
// whenever the catalog's nodes change.
func (c *Cluster) Follow() {
	var id ident.Incarnation
	c.control.ViewRoot(func(s *catalog.State) {
		id = s.Cluster()
		c.Members.level.Store(int32(min(s.Level(), c.cfg.Level)))
	})
	if !id.IsZero() {
		c.id.Store(&id)
	}
	c.updateKeyring()
	c.connect()
	nodes := c.Nodes()
	c.progress.mergeCatalog(nodes)
	// A new generation makes the background loops visit every topic, so changes that do not affect placement, such as
	// write progress and access entries, must not start one.
	if before := c.followed.Swap(&nodes); before == nil {
		c.Members.generation.Add(1)
	} else if !slices.EqualFunc(*before, nodes, (*catalog.Node).SameRegistration) {
		c.Members.generation.Add(1)
		c.dropForgotten(*before, nodes)
	}
	select {
	case c.nodes <- struct{}{}:
	default:
	}
	c.changed()
}

// Intervals of the membership maintenance loop.
const (
	maintainInterval = 100 * time.Millisecond
	// noteWrittenInterval is how often each store's count of completed group commits is recorded in the
	// catalog.
	noteWrittenInterval = time.Minute
	// removalCheckInterval is how often a node without contact to a leader checks whether it was removed.
	removalCheckInterval = 5 * time.Second
)

// maintain is the membership maintenance loop. On the root vnode's leader it records write progress and adjusts the
// Raft membership. On every node it runs failure detection, disconnects departed nodes and checks for its own removal.
// It must not block, or a hung disk would go unnoticed.
func (c *Cluster) maintain() {
	ticker := time.NewTicker(maintainInterval)
	defer ticker.Stop()
	var noted, asked time.Time
	for {
		select {
		case <-c.Context.Done():
			return
		case <-c.nodes:
		case <-ticker.C:
		}
		if c.Members.CutOff() && time.Since(asked) >= removalCheckInterval {
			asked = time.Now()
			c.Go(c.checkRemoved)
		}
		if c.leavers.expire(c.mesh.Silence) {
			c.connect()
		}
		leading := c.control.Root().Leading()
		if c.monitor.tick(leading); !leading || c.Members.Degraded() {
			continue
		}
		if time.Since(noted) >= noteWrittenInterval {
			noted = time.Now()
			c.Go(c.noteWritten)
		}
		c.adjustMembers()
	}
}

// adjustMembers starts the next membership change of the root vnode, if one is due and none is in flight.
func (c *Cluster) adjustMembers() {
	if c.changingMembers.Load() {
		return
	}
	root, nodes := c.control.Root(), c.members()
	change, due := planner.Voters(root.Membership(), nodes, c.Members.Alive)
	if !due {
		change, due = planner.Learners(root.Membership(), nodes, c.Members.Running)
	}
	if due {
		c.changingMembers.Store(true)
		c.Go(func() {
			defer c.changingMembers.Store(false)
			c.change(root, change)
		})
	}
}

// noteWritten records in the catalog how many group commits each store has completed, so that a data directory
// rolled back to an older copy can be detected.
func (c *Cluster) noteWritten() {
	c.progress.observe(c.Owner.Store, c.Owner.Process, c.Store.Written())
	if news := c.progress.unrecorded(c.Nodes()); len(news) > 0 {
		_, _ = c.Propose(c.Context, catalog.NoteWritten{Stores: news}) // a failure is retried at the next interval
	}
}

func (c *Cluster) change(v controlplane.Vnode, change multiraft.Change) {
	ctx, cancel := context.WithTimeout(c.Context, 2*time.Second)
	defer cancel()
	err := v.ChangeMembers(ctx, change)
	if err != nil && status.CodeOf(err) != status.ConditionFailed {
		c.Log.Warn("failed to change control plane membership", "vnode", v.Number, "err", err)
		return
	}
	if err == nil {
		c.Log.Info("changing control plane membership", "vnode", v.Number,
			"voters", len(change.Voters), "learners", len(change.Learners), "removed", len(change.Remove))
	}
}

// Present returns this store and the stores from which it has recently received anything.
func (c *Cluster) Present(nodes []*catalog.Node) []ident.StoreID {
	var live []ident.StoreID
	for _, n := range nodes {
		if n.Store == c.Owner.Store || !n.Lost && c.hears(n.Store) {
			live = append(live, n.Store)
		}
	}
	return live
}

func (c *Cluster) hears(s ident.StoreID) bool { return c.mesh.Silence(s) < deadAfter }
