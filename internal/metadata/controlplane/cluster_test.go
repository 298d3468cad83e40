package controlplane_test

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
	"github.com/quirelog/quire/internal/metadata/multiraft"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/status"
)

// cluster is three stores on a simulated network, inside a synctest bubble.
type cluster struct {
	rng   *rand.Rand
	met   *tally
	nodes []*clusterNode
	stop  chan struct{}
	tasks sync.WaitGroup

	mu     sync.Mutex
	net    *rand.Rand
	blocks map[ident.StoreID]bool     // partitioned stores
	held   map[ident.StoreID][]packet // packets delayed until release, by recipient
	calm   bool

	groups map[multiraft.GroupID]*past
	next   uint64
	keep   int // Config.KeepBytes; random if zero
	// onForward is called for each command forwarded to the leader.
	onForward func(*controlplane.Control)
	// catalogs selects the catalog as the state machine instead of a ledger.
	catalogs bool
}

// clusterNode is one disk and the process running on it.
type clusterNode struct {
	c        *cluster
	disk     *faultfs.FS
	id       ident.StoreID
	store    *storage.Store // nil while it is down
	driver   *controlplane.Driver
	machines map[multiraft.GroupID]*ledger
	catalog  *controlplane.Control // instead of machines
	life     *life
	lost     bool
	frames   chan packet
}

// life is one process of a node, with its network access.
type life struct {
	*clusterNode
	over    bool
	changes []controlplane.Change // changes reported by its catalog
}

// Send implements controlplane.Transport. It drops frames once the process has ended.
func (l *life) Send(to ident.StoreID, frame []byte) {
	l.c.mu.Lock()
	over := l.over
	l.c.mu.Unlock()
	if !over {
		l.clusterNode.Send(to, frame)
	}
}

type packet struct {
	from  ident.StoreID
	frame []byte
}

// Send delivers a frame over a network that occasionally drops or duplicates frames, and drops them when the
// recipient's queue is full.
func (n *clusterNode) Send(to ident.StoreID, frame []byte) {
	c := n.c
	c.mu.Lock()
	defer c.mu.Unlock()
	copies := 1
	if !c.calm {
		copies = []int{0, 1, 1, 1, 1, 1, 1, 2}[c.net.IntN(8)]
	}
	if c.blocks[n.id] || c.blocks[to] {
		copies = 0
	}
	for _, other := range c.nodes {
		for range copies {
			if other.id == to {
				other.arrive(packet{n.id, slices.Clone(frame)})
			}
		}
	}
}

// arrive delivers a packet to the node, unless its packets are being held.
func (n *clusterNode) arrive(p packet) {
	if held, ok := n.c.held[n.id]; ok {
		n.c.held[n.id] = append(held, p)
		return
	}
	select {
	case n.frames <- p:
	default:
	}
}

// hold delays packets to a node until release is called.
func (c *cluster) hold(n *clusterNode) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.held[n.id] = nil
}

func (c *cluster) release(n *clusterNode) {
	c.mu.Lock()
	defer c.mu.Unlock()
	held := c.held[n.id]
	delete(c.held, n.id)
	for _, p := range held {
		n.arrive(p)
	}
}

// newCluster returns three running stores that have bootstrapped the groups.
func newCluster(t testing.TB, seed uint64, met *tally, groups int, catalogs bool) *cluster {
	c := newStores(t, seed, met, groups, catalogs)
	for _, n := range c.nodes {
		c.must(t, n.start(c.stores()))
	}
	return c
}

// newStores returns three empty stores that are not running.
func newStores(t testing.TB, seed uint64, met *tally, groups int, catalogs bool) *cluster {
	c := &cluster{
		catalogs: catalogs,
		rng:      rand.New(rand.NewPCG(seed, 5)), net: rand.New(rand.NewPCG(seed, 6)), met: met, stop: make(chan struct{}),
		blocks: map[ident.StoreID]bool{}, held: map[ident.StoreID][]packet{}, groups: map[multiraft.GroupID]*past{},
	}
	for g := range groups {
		c.groups[multiraft.GroupID(g+1)] = &past{perhaps: map[string]bool{}, never: map[string]bool{}}
	}
	for range 3 {
		c.newNode(t)
	}
	// Store IDs are random, so sort the nodes to keep the test deterministic.
	slices.SortFunc(c.nodes, func(a, b *clusterNode) int { return slices.Compare(a.id[:], b.id[:]) })
	return c
}

func (c *cluster) must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newNode creates a disk and opens a store on it once, to assign its ID.
func (c *cluster) newNode(t testing.TB) *clusterNode {
	n := &clusterNode{c: c, disk: faultfs.New(faultfs.Config{Seed: c.rng.Uint64()}), frames: make(chan packet, 1000)}
	store, err := storage.Open(n.disk, "d", storeConfig)
	c.must(t, err)
	n.id = store.Identity()
	c.must(t, store.Close())
	c.mu.Lock()
	c.nodes = append(c.nodes, n)
	c.mu.Unlock()
	c.tasks.Go(func() {
		for {
			select {
			case <-c.stop:
				return
			case p := <-n.frames:
				c.mu.Lock()
				d := n.driver
				c.mu.Unlock()
				if d != nil {
					c.must(t, d.Receive(p.from, p.frame))
				}
			}
		}
	})
	return n
}

var storeConfig = storage.Config{JournalFileBytes: 64 << 10, OpenFiles: 16, MinFreeBytes: -1, BallastReserve: -1, SyncWorkers: 1}

func (c *cluster) stores() (all []ident.StoreID) {
	for _, n := range c.nodes {
		all = append(all, n.id)
	}
	return all
}

// start starts a process on the node. Without voters, the store waits to be added to a group.
func (n *clusterNode) start(voters []ident.StoreID) error {
	store, err := storage.Open(n.disk, "d", storeConfig)
	if err != nil {
		return err
	}
	machines := map[multiraft.GroupID]*ledger{}
	now := &life{clusterNode: n}
	cfg := controlplane.Config{
		Clock: time.Now, Groups: slices.Sorted(maps.Keys(n.c.groups)), Voters: voters, Transport: now,
		Forward: now.forward, Changed: func(c controlplane.Change) {
			n.c.mu.Lock()
			defer n.c.mu.Unlock()
			now.changes = append(now.changes, c)
		},
		Machine: func(id multiraft.GroupID) controlplane.Machine {
			m := &ledger{}
			n.c.mu.Lock()
			defer n.c.mu.Unlock()
			machines[id] = m
			return m
		},
		Admit:     func(multiraft.UnknownPeer) bool { return true },
		RollBytes: 2000 + n.c.rng.Int64N(8000), KeepBytes: cmp.Or(n.c.keep, 300+n.c.rng.IntN(5000)),
		Host: multiraft.Config{Random: rand.NewPCG(n.c.rng.Uint64(), 1), MaxChunkBytes: 1000},
	}
	var d *controlplane.Driver
	var catalog *controlplane.Control
	if !n.c.catalogs {
		d, err = controlplane.OpenDriver(store, cfg)
	} else if catalog, err = controlplane.Open(store, cfg); err == nil {
		d = catalog.Driver()
	}
	if err != nil {
		return errors.Join(err, store.Close())
	}
	n.store, n.machines = store, machines
	n.c.mu.Lock()
	n.driver, n.catalog, n.life = d, catalog, now
	n.c.mu.Unlock()
	return nil
}

// crash simulates a power failure.
func (n *clusterNode) crash() {
	old := n.disk
	n.disk = old.Crash(faultfs.CrashOptions{Seed: n.c.rng.Uint64(), Survive: []int{0, 50, 100}[n.c.rng.IntN(3)]})
	old.Freeze()
	n.c.mu.Lock()
	if n.life != nil {
		n.life.over = true // so that it cannot transfer leadership
	}
	n.c.mu.Unlock()
	n.c.tasks.Go(n.depart())
}

// leave shuts the node down gracefully.
func (n *clusterNode) leave() {
	if n.driver != nil {
		n.driver.Close()
	}
	n.depart()()
}

// depart detaches the process from the node and returns a function that stops it.
func (n *clusterNode) depart() func() {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	d, store, machines := n.driver, n.store, n.machines
	n.driver, n.store, n.life = nil, nil, nil
	if d == nil {
		return func() {}
	}
	return func() {
		d.Close()
		for _, m := range machines {
			if m.restored > 1 { // the first restore happens at startup
				n.c.met.add("snapshot")
			}
		}
		store.Close() //nolint:errcheck // that it returns is what matters
	}
}

func (c *cluster) end() {
	for _, n := range c.nodes {
		n.leave()
	}
	close(c.stop)
	c.tasks.Wait()
}

// up returns a random running node.
func (c *cluster) up() *clusterNode {
	var all []*clusterNode
	for _, n := range c.nodes {
		if n.driver != nil {
			all = append(all, n)
		}
	}
	if len(all) == 0 {
		return nil
	}
	return all[c.rng.IntN(len(all))]
}

// leader waits for a leader that is not partitioned, and returns it.
func (c *cluster) leader(id multiraft.GroupID) *clusterNode {
	for range 600 {
		for _, n := range c.nodes {
			if n.driver == nil || c.blocks[n.id] {
				continue
			}
			if s, ok := n.driver.Status(id); ok && s.Leading {
				return n
			}
		}
		<-time.After(50 * time.Millisecond)
	}
	return nil
}

// propose proposes several commands concurrently at the current or a stale leader.
func (c *cluster) propose(some int) {
	var wg sync.WaitGroup
	type attempt struct {
		p    *past
		line string
		err  error
	}
	var all []*attempt
	for range some {
		id := multiraft.GroupID(1 + c.rng.IntN(len(c.groups)))
		n := c.up()
		if c.rng.IntN(8) > 0 {
			n = c.leader(id)
		}
		if n == nil {
			continue
		}
		c.next++
		a := &attempt{p: c.groups[id], line: fmt.Sprint("c", c.next, strings.Repeat(".", c.rng.IntN(100)))}
		all = append(all, a)
		token, d := tokenOf(c.next), n.driver
		wg.Go(func() { _, a.err = d.Propose(id, token, []byte(a.line)) })
	}
	wg.Wait()
	for _, a := range all {
		switch code := status.CodeOf(a.err); {
		case a.err == nil:
			c.met.add("acknowledged")
			a.p.sure = append(a.p.sure, a.line)
		case code == status.Unknown || code == status.StoreFailed:
			c.met.add("unknown")
			a.p.perhaps[a.line] = true
		default:
			c.met.add("refused")
			a.p.never[a.line] = true
		}
	}
}

// settle stops the faults, waits for all members to converge, and checks their states against each other and
// against the acknowledged results.
func (c *cluster) settle() error {
	c.mu.Lock()
	c.calm = true
	clear(c.blocks)
	c.mu.Unlock()
	for _, n := range c.nodes {
		n.disk.SetInjector(nil)
		if n.driver == nil && !n.lost {
			if err := n.start(nil); err != nil {
				return err
			}
		}
	}
	for id, p := range c.groups {
		n := c.leader(id)
		if n == nil {
			return fmt.Errorf("%s has no leader", id)
		}
		if err := c.together(id, n); err != nil {
			return err
		}
		if c.catalogs {
			continue
		}
		if err := p.holds(n.lines(id)); err != nil {
			return fmt.Errorf("%s: %w", id, err)
		}
	}
	return nil
}

// lines returns the contents of a group's ledger on the node.
func (n *clusterNode) lines(id multiraft.GroupID) []string {
	n.c.mu.Lock()
	m := n.machines[id]
	n.c.mu.Unlock()
	return m.all()
}

// state returns the state of a group's machine on the node.
func (n *clusterNode) state(id multiraft.GroupID) string {
	if n.catalog == nil {
		return strings.Join(n.lines(id), "\n")
	}
	var b strings.Builder
	n.catalog.View(func(s *catalog.Catalog) {
		for c := range s.State(controlplane.VnodeOf(id)).Snapshot() {
			b.Write(c)
		}
	})
	return b.String()
}

// together waits until all members of a group have caught up with its leader.
func (c *cluster) together(id multiraft.GroupID, leader *clusterNode) error {
	why := ""
	for range 1200 {
		<-time.After(50 * time.Millisecond)
		s, _ := leader.driver.Status(id)
		why = ""
		if !s.Leading {
			if leader = c.leader(id); leader == nil {
				return fmt.Errorf("%s has no leader any more", id)
			}
			why = "the leader changed"
			continue
		}
		for _, m := range s.Members.Members {
			for _, n := range c.nodes {
				if n.id != m.Store {
					continue
				}
				if n.driver == nil {
					return fmt.Errorf("%s: a member that is down", id)
				}
				o, _ := n.driver.Status(id)
				if o.Applied != s.Applied || n.state(id) != leader.state(id) {
					why = fmt.Sprintf("%s is at %d, the leader at %d", n.id, o.Applied, s.Applied)
				}
			}
		}
		if why == "" {
			return nil
		}
	}
	return fmt.Errorf("%s does not come together: %s", id, why)
}

// holds checks a ledger's lines against the recorded command outcomes.
func (p *past) holds(lines []string) error {
	at := map[string]bool{}
	for _, l := range lines {
		if at[l] || p.never[l] {
			return fmt.Errorf("%s is there twice, or was refused: %v", l, p.never[l])
		}
		at[l] = true
	}
	for _, l := range p.sure {
		if !at[l] {
			return fmt.Errorf("%s was acknowledged, and is lost", l)
		}
	}
	if len(lines) > len(p.sure)+len(p.perhaps) {
		return fmt.Errorf("%d commands are there, %d were proposed", len(lines), len(p.sure)+len(p.perhaps))
	}
	return nil
}

const clusterSeed = "QUIRE_CLUSTER_SEED"

// Runs seeded random histories of three stores with crashes, full disks, packet loss and partitions.
func TestHistoriesOfThreeStores(t *testing.T) {
	first, last := seeds(t, clusterSeed, 40)
	met := newTally()
	for seed := first; seed <= last; seed++ {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, seed, met, 3, false)
			defer c.end()
			for range 40 {
				if err := c.step(); err != nil {
					t.Errorf("seed %d: %v", seed, err)
					return
				}
			}
			if err := c.settle(); err != nil {
				t.Errorf("seed %d: %v\n\treplay it: %s=%d go test ./internal/metadata/controlplane -run %s", seed, err, clusterSeed, seed, t.Name())
			}
		})
	}
	t.Log(met.counts)
	for _, what := range []string{"acknowledged", "refused", "unknown", "crash", "cut off", "full", "leader crash", "snapshot"} {
		if last-first+1 == 40 && met.counts[what] < 5 {
			t.Errorf("only %d times: %s", met.counts[what], what)
		}
	}
}

// step performs one random action.
func (c *cluster) step() error {
	if c.rng.IntN(5) < 2 {
		c.propose(1 + c.rng.IntN(20))
		return nil
	}
	return c.trouble()
}

// trouble advances time, injects a fault or repairs one.
func (c *cluster) trouble() error {
	switch r := 8 + c.rng.IntN(12); {
	case r < 12:
		<-time.After(time.Duration(c.rng.IntN(2000)) * time.Millisecond)
	case r < 14:
		n := c.up()
		if c.rng.IntN(2) == 0 {
			n = c.leader(1)
		}
		if n == nil {
			return nil
		}
		if s, _ := n.driver.Status(1); s.Leading {
			c.met.add("leader crash")
		}
		c.met.add("crash")
		n.crash()
	case r < 17:
		for _, n := range c.nodes {
			if n.driver == nil {
				return n.start(nil)
			}
		}
	case r < 18:
		if n := c.up(); n != nil {
			c.met.add("cut off")
			c.mu.Lock()
			c.blocks[n.id] = true
			c.mu.Unlock()
		}
	case r < 19:
		c.mu.Lock()
		clear(c.blocks)
		c.mu.Unlock()
	default:
		if n := c.up(); n != nil {
			c.fill(n)
		}
	}
	return nil
}

// fill makes a node's disk full for the next few writes.
func (c *cluster) fill(n *clusterNode) {
	left := 1 + c.rng.IntN(10)
	n.disk.SetInjector(func(op faultfs.Op) faultfs.Fault {
		if op.Kind != faultfs.Write || !strings.Contains(op.Path, "/segments") || left == 0 {
			return faultfs.Fault{}
		}
		left--
		c.met.add("full")
		return faultfs.Fault{Err: syscall.ENOSPC}
	})
}

// inCluster runs f with three stores in a synctest bubble.
func inCluster(t *testing.T, catalogs bool, f func(t *testing.T, c *cluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, newTally(), 1, catalogs)
		c.calm = true
		defer c.end()
		f(t, c)
	})
}

func (c *cluster) mustHave(t *testing.T, n *clusterNode, from, to int) {
	t.Helper()
	for i := from; i < to; i++ {
		if _, err := n.driver.Propose(1, tokenOf(uint64(i+1)), []byte(fmt.Sprint("line ", i))); err != nil {
			t.Fatalf("line %d: %v", i, err)
		}
		c.groups[1].sure = append(c.groups[1].sure, fmt.Sprint("line ", i))
	}
}

// The leader crashes with unreplicated entries. The others continue, and its entries are overwritten when it
// returns.
func TestUncommittedSuffixIsOverwritten(t *testing.T) {
	inCluster(t, false, func(t *testing.T, c *cluster) {
		old := c.leader(1)
		c.mustHave(t, old, 0, 10)
		c.mu.Lock()
		c.blocks[old.id] = true
		c.mu.Unlock()
		var wg sync.WaitGroup
		for i := range 5 {
			wg.Go(func() {
				_, err := old.driver.Propose(1, tokenOf(uint64(100+i)), []byte(fmt.Sprint("alone ", i)))
				if status.CodeOf(err) != status.Unknown {
					t.Errorf("proposal on a partitioned leader = %v, want an unknown outcome", err)
				}
			})
		}
		wg.Wait() // the leader eventually steps down
		old.crash()
		next := c.leader(1)
		c.mustHave(t, next, 10, 20)
		c.must(t, c.settle())
		if lines := old.lines(1); len(lines) != 20 || lines[10] != "line 10" {
			t.Errorf("the old leader has %q", lines)
		}
	})
}

// A member that needs compacted entries catches up from a snapshot, and so does a new store that replaces a
// lost disk.
func TestLaggingMembersGetSnapshot(t *testing.T) {
	inCluster(t, false, func(t *testing.T, c *cluster) {
		leader := c.leader(1)
		away := c.nodes[0]
		if away == leader {
			away = c.nodes[1]
		}
		away.leave()
		long := strings.Repeat("x", 4000)
		for i := range 200 {
			line := fmt.Sprint(i, long)
			if _, err := leader.driver.Propose(1, tokenOf(uint64(1000+i)), []byte(line)); err != nil {
				t.Fatal(err)
			}
			c.groups[1].sure = append(c.groups[1].sure, line)
		}
		c.must(t, c.settle())

		away.crash()
		away.lost = true
		fresh := c.newNode(t)
		c.must(t, fresh.start(nil))
		leader = c.leader(1)
		c.must(t, leader.driver.ChangeMembers(1, multiraft.Change{Voters: []ident.StoreID{fresh.id}, Remove: []ident.StoreID{away.id}}))
		c.mustHave(t, leader, 0, 5)
		c.must(t, c.settle())
		if got := len(fresh.lines(1)); got != 205 {
			t.Errorf("the new member has %d lines", got)
		}
		// The snapshot survives a crash.
		fresh.crash()
		c.must(t, c.settle())
		if got := len(fresh.lines(1)); got != 205 {
			t.Errorf("the new member has %d lines after a crash", got)
		}
	})
}

// Topics created under one leader exist under the next, and all members have a byte-identical catalog.
func TestCatalogIsIdenticalOnThreeStores(t *testing.T) {
	inCluster(t, true, func(t *testing.T, c *cluster) {
		for round := range 4 {
			n := c.leader(controlplane.Root)
			for i := range 20 {
				if _, err := n.catalog.Propose(t.Context(), create(n.store, fmt.Sprintf("t%d-%d", round, i))); err != nil {
					t.Fatal(err)
				}
			}
			if _, err := n.catalog.Propose(t.Context(), create(n.store, fmt.Sprintf("t%d-0", round))); status.CodeOf(err) != status.TopicExists {
				t.Errorf("creating a duplicate topic = %v, want topic_exists", err)
			}
			n.crash()
			c.must(t, c.settle())
		}
		c.nodes[0].catalog.ViewRoot(func(s *catalog.State) {
			if err := s.Check(); err != nil || s.Len() != 80 {
				t.Errorf("%d topics, %v", s.Len(), err)
			}
		})
	})
}
