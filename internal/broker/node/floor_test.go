//go:build ci

package node_test

import (
	"context"
	"encoding/hex"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/peer"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/state/outbox"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/internal/testing/pipenet"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

const belowFloor = feature.Floor - 2

// oldProcess is a node of a release below the floor, as other nodes see it. It announces no level, and knows none of their requests.
type oldProcess struct {
	cfg  peer.Config
	mesh *peer.Mesh
	// received counts the messages and requests apart from the question about its level.
	received atomic.Int32
	// refusal is the last reason why it could not connect.
	refusal atomic.Value
}

func (p *oldProcess) Up(peer.Remote)                    {}
func (p *oldProcess) Down(ident.StoreID)                {}
func (p *oldProcess) Message(peer.Remote, peer.Message) { p.received.Add(1) }

func (p *oldProcess) Request(_ peer.Remote, m peer.Message, answer func(peer.Message, error)) {
	if m.Type != rpc.HoldAppends.Number {
		p.received.Add(1)
	}
	answer(peer.Message{}, status.New(status.ProtocolViolation, "unexpected peer request type %d", m.Type))
}

// startOld runs an oldProcess with a node's identity and address, which dials the given nodes.
func (c *testCluster) startOld(as *catalog.Node, dials ...*catalog.Node) *oldProcess {
	c.t.Helper()
	p := new(oldProcess)
	id, err := hex.DecodeString(c.nodes[2].Roster.Directory().ID)
	if err != nil {
		c.t.Fatal(err)
	}
	p.cfg = peer.Config{
		Self: peer.Remote{Store: as.Store, Process: ident.NewIncarnation(), Name: as.Name}, Secret: []byte("a secret of the tests"),
		Cluster: func() ident.Incarnation { return ident.Incarnation(id) },
		Handler: p, Dial: c.pipes.Dial, Refused: func(err error) { p.refusal.Store(err.Error()) },
	}
	if p.mesh, err = peer.New(p.cfg); err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { p.mesh.Close() })
	ln := c.pipes.Listen(as.Peer)
	go func() { _ = p.mesh.Serve(ln) }()
	var peers []peer.Peer
	for _, n := range dials {
		peers = append(peers, peer.Peer{Store: n.Store, Addr: n.Peer})
	}
	p.mesh.SetPeers(peers)
	return p
}

func (p *oldProcess) wantNothingReceived(t *testing.T) {
	t.Helper()
	if n := p.received.Load(); n > 0 {
		t.Errorf("the old node has received %d messages", n)
	}
}

// withStoppedCluster runs f with three stopped nodes that have registered at a level and stored a record. listed has their entries.
func withStoppedCluster(t *testing.T, level feature.Level, f func(t *testing.T, c *testCluster, listed []*catalog.Node)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &testCluster{t: t, pipes: pipenet.New(), configure: func(cfg *node.Config) { cfg.Cluster.Level = level }}
		c.grow(3)
		create(t, c.nodes[0].Broker, "t", nil)
		produceAll(t, c.nodes[0].Broker, "t", numbers(0, 1))
		virtual.Sleep(5 * time.Second) // until all are voters
		listed := make([]*catalog.Node, len(c.nodes))
		for _, n := range c.nodes[0].Topics.Nodes() {
			listed[n.Name[1]-'0'] = n
		}
		for _, m := range c.nodes {
			_ = m.Close()
		}
		c.configure = nil
		f(t, c, listed)
	})
}

func wantFloorError(t *testing.T, what string, err error) {
	t.Helper()
	if status.CodeOf(err) != status.NotSupported || !strings.Contains(err.Error(), "release "+feature.Floor.Release()+" first") {
		t.Errorf("%s: got %v, want not_supported with the release to install", what, err)
	}
}

func TestUpgradeThatSkipsFloorIsRefused(t *testing.T) {
	withStoppedCluster(t, belowFloor, func(t *testing.T, c *testCluster, listed []*catalog.Node) {
		old := c.startOld(listed[1], listed[0])
		wantFloorError(t, "beside a running node", c.open(0))
		old.mesh.Close()

		c.begin(0)
		old = c.startOld(listed[1], listed[0])
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		wantFloorError(t, "when an old node starts later", c.nodes[0].Joined(ctx))
		old.wantNothingReceived(t)
	})
}

func TestEmptyNodeDoesNotJoinClusterBelowFloor(t *testing.T) {
	withStoppedCluster(t, belowFloor, func(t *testing.T, c *testCluster, listed []*catalog.Node) {
		old := c.startOld(listed[0])
		c.nodes = append(c.nodes, &member{fs: faultfs.New(faultfs.Config{})})
		c.begin(3)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		wantFloorError(t, "joining", c.nodes[3].Joined(ctx))
		old.wantNothingReceived(t)
	})
}

// The third node stays dead, and listed below the floor.
func TestStoppedClusterBelowFloorOpensDirectly(t *testing.T) {
	withStoppedCluster(t, belowFloor, func(t *testing.T, c *testCluster, _ []*catalog.Node) {
		c.begin(0)
		c.start(1)
		c.joined(0)
		b := c.nodes[0].Broker
		if b.Level() != feature.Floor {
			t.Errorf("the level is %d, want the floor", b.Level())
		}
		eventually(t, "an append", func() bool { return produce(b, "t", "v1") == nil })
		if err := b.Topics.Effects().Bind([]outbox.Effect{{Kind: outbox.Append, Topic: outbox.Target{Name: "t"}}}); err != nil {
			t.Errorf("a transaction: %v", err)
		}
		create(t, b, "p", map[string]string{"partitions": "1"})
		c.start(2)
		eventually(t, "the latest level", func() bool { return b.Level() == feature.Latest })
		got, _ := readAll(t, c.nodes[2].Broker, "t", logreader.Start{}, 0)
		same(t, got[:1], numbers(0, 1))
	})
}

func TestOldNodeIsKeptOut(t *testing.T) {
	for name, level := range map[string]feature.Level{"never upgraded": belowFloor, "downgraded": feature.Latest} {
		t.Run(name, func(t *testing.T) {
			withStoppedCluster(t, level, func(t *testing.T, c *testCluster, listed []*catalog.Node) {
				c.begin(0)
				c.start(1)
				c.joined(0)
				virtual.Sleep(2 * time.Second)
				old := c.startOld(listed[2], listed[0], listed[1])
				virtual.Sleep(5 * time.Second)
				if why, _ := old.refusal.Load().(string); !strings.Contains(why, "no longer admits") {
					t.Errorf("the old node was told %q", why)
				}
				request := &peerpb.JoinRequest{Node: &peerpb.Node{
					Store: listed[2].Store[:], Process: old.cfg.Self.Process[:], Name: "n2", Peer: listed[2].Peer, Listen: listed[2].Listen,
				}}
				if _, _, err := rpc.Join.CallAddress(t.Context(), old.cfg, listed[0].Peer, request); status.CodeOf(err) != status.NotSupported {
					t.Errorf("its request to join: got %v, want not_supported", err)
				}
				_ = c.nodes[1].Close()
				c.start(1) // the old node does not keep the others from restarting
				eventually(t, "an append", func() bool { return produce(c.nodes[1].Broker, "t", "v1") == nil })
				select {
				case err := <-c.nodes[0].Refused():
					t.Errorf("a new node has stopped: %v", err)
				default:
				}
				old.wantNothingReceived(t)
			})
		})
	}
}

// The others have reached the floor while this node was down, so its catalog still lists them below it.
func TestNodeThatMissedFloorJoinsClusterAtFloor(t *testing.T) {
	withStoppedCluster(t, belowFloor, func(t *testing.T, c *testCluster, _ []*catalog.Node) {
		c.nodes[0].level, c.nodes[1].level = feature.Floor, feature.Floor
		c.begin(0)
		c.start(1)
		c.start(2)
		_ = c.nodes[0].Close()
		c.start(0) // a process that announces no level, and has not registered yet
		_ = c.nodes[1].Close()
		eventually(t, "an append", func() bool { return produce(c.nodes[2].Broker, "t", "v1") == nil })
	})
}
