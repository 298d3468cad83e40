// Command catalogscale measures the memory and time that a large catalog costs. It creates nodes, topics, ranges
// and segments with the same commands that brokers propose, and then runs the planners over the result.
// docs/reference/performance.md reports the figures.
package main

import (
	"encoding/binary"
	"flag"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/planner"
)

// cluster is a catalog and its planners, without any brokers.
type cluster struct {
	state  *catalog.Catalog
	nodes  []*catalog.Node
	topics []ident.TopicID
	drawn  uint64
	// splits holds the duration of each vnode split.
	splits []time.Duration
}

func main() {
	topics := flag.Int("topics", catalog.MaxTopics, "how many topics")
	ranges := flag.Int("ranges", 10, "into how many ranges each is split")
	segments := flag.Int("segments", 1, "how many sealed segments each range has")
	nodes := flag.Int("nodes", catalog.MaxNodes, "how many nodes")
	flag.Parse()
	debug.SetGCPercent(40) // the live heap is 7 GiB with the default flags
	c := &cluster{state: catalog.NewCatalog(catalog.New())}
	if err := c.run(*topics, *ranges, *segments, *nodes); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func (c *cluster) run(topics, ranges, segments, nodes int) error {
	fmt.Printf("%d nodes, %d topics of %d ranges, each with %d sealed segments and one that is open\n\n", nodes, topics, ranges, segments)
	fmt.Printf("%-44s %12s %14s\n", "each", "memory", "time")
	if _, err := c.apply(catalog.FoundCluster{ID: c.id()}); err != nil {
		return err
	}
	for _, step := range []struct {
		what  string
		times int
		do    func(int) error
	}{
		{"node", nodes, c.node},
		{"topic with a range, placed on the nodes", topics, c.topic},
		{"further range, by a split", topics * (ranges - 1), func(i int) error { return c.split(i % topics) }},
		{"sealed segment, by a roll", topics * ranges * segments, func(i int) error { return c.roll(i%topics, i/topics%ranges) }},
	} {
		if step.times == 0 {
			continue
		}
		before, began := heap(), time.Now()
		for i := range step.times {
			err := step.do(i)
			if err == nil && i%1000 == 0 {
				err = c.grow()
			}
			if err != nil {
				return fmt.Errorf("%s %d: %w", step.what, i, err)
			}
		}
		took := time.Since(began)
		fmt.Printf("%-44s %10d B %14v\n", step.what, (heap()-before)/int64(step.times), took/time.Duration(step.times))
	}
	fmt.Println()
	return c.plans()
}

// apply applies cmd to the vnode that owns it.
func (c *cluster) apply(cmd catalog.Command) (catalog.Result, error) {
	return c.state.Apply(c.state.Route(cmd), cmd)
}

// grow splits oversized vnodes, as the leader of the root vnode would.
func (c *cluster) grow() error {
	for _, v := range planner.Outgrown(c.state, planner.VnodeTopics) {
		began := time.Now()
		for _, cmd := range []catalog.Command{catalog.AddVnodes{Vnodes: []catalog.Vnode{v}}, catalog.SplitVnode{Child: v}} {
			if _, err := c.apply(cmd); err != nil {
				return err
			}
		}
		c.splits = append(c.splits, time.Since(began))
	}
	return nil
}

// heap runs a garbage collection and returns the live heap size in bytes.
func heap() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

func (c *cluster) id() (id ident.Incarnation) {
	c.drawn++
	binary.BigEndian.PutUint64(id[:], c.drawn*0x9e3779b97f4a7c15)
	binary.BigEndian.PutUint64(id[8:], c.drawn)
	return id
}

func (c *cluster) node(i int) error {
	n := catalog.Node{Store: c.id(), Process: c.id(), Name: fmt.Sprint("n", i), Peer: fmt.Sprintf("10.0.%d.%d:4601", i/250, i%250), Joined: 1}
	n.Attrs = catalog.WithLevel(map[string]string{"zone": fmt.Sprint("z", i%3)}, feature.Latest)
	_, err := c.apply(catalog.PutNode{Node: n})
	if got, ok := c.state.Root().Node(n.Store); ok {
		c.nodes = append(c.nodes, got)
	}
	return err
}

func always(ident.StoreID) bool { return true }

// place chooses the replicas of a segment.
func (c *cluster) place(key uint64, first ident.StoreID) []ident.StoreID {
	return planner.Place(c.nodes, always, planner.LayoutOf(catalog.DefaultSettings(), len(c.nodes)), key, first)
}

func (c *cluster) topic(i int) error {
	owner := c.nodes[i%len(c.nodes)]
	cmd := catalog.CreateTopic{
		ID: c.id(), Name: catalog.Name{Tenant: "default", Namespace: "default", Topic: fmt.Sprintf("topic-%06d", i)}, Type: catalog.Log,
		Settings: catalog.DefaultSettings(), Created: 1, Owner: catalog.Owner{Store: owner.Store, Process: owner.Process}, OwnEpochs: true,
		Replicas: c.place(uint64(i), owner.Store),
	}
	c.topics = append(c.topics, cmd.ID)
	_, err := c.apply(cmd)
	return err
}

// open returns a topic and its unsealed ranges.
func (c *cluster) open(topic int) (t *catalog.Topic, open []*catalog.Range) {
	t, _ = c.state.Topic(c.topics[topic])
	for _, r := range t.Ranges {
		if !r.Sealed() {
			open = append(open, r)
		}
	}
	return t, open
}

// full returns the metadata for sealing a segment as if it held 1000 records.
func full(open *catalog.OpenSegment) catalog.Seal {
	return catalog.Seal{End: open.Base + 1000, Digest: 1, Users: 1000, Bytes: 1 << 30, LastTime: 1}
}

func (c *cluster) split(topic int) error {
	t, open := c.open(topic)
	r := open[0]
	for _, other := range open {
		if other.KeyRange.Last-other.KeyRange.First > r.KeyRange.Last-r.KeyRange.First {
			r = other
		}
	}
	at, _ := r.KeyRange.Middle()
	res, err := c.apply(catalog.Split{
		Topic: t.ID, At: at, Below: r.Open.Replicas, Above: r.Open.Replicas,
		Ending: catalog.Ending{Range: r.ID, Epoch: r.Epoch, Version: r.Version, Open: r.Open.ID, Seal: catalog.EmptySeal(*r.Open)},
	})
	if err != nil {
		return err
	}
	_, err = c.apply(catalog.ConfirmRetired{Retired: res.Retired})
	return err
}

func (c *cluster) roll(topic, which int) error {
	t, open := c.open(topic)
	r := open[which]
	_, err := c.apply(catalog.Roll{
		Topic: t.ID, Range: r.ID, Epoch: r.Epoch, Version: r.Version, Open: r.Open.ID, Seal: full(r.Open), Replicas: r.Open.Replicas,
	})
	return err
}

// plans times snapshots and the planners' scans of the whole catalog, and prints the results.
func (c *cluster) plans() error {
	led, missing, bytes := 0, 0, 0
	took := func(what string, f func()) {
		began := time.Now()
		f()
		fmt.Printf("%-58s %14v\n", what, time.Since(began).Round(time.Microsecond))
	}
	if slices.Sort(c.splits); len(c.splits) > 0 {
		fmt.Printf("%-58s %14v\n", "a vnode is split, median", c.splits[len(c.splits)/2].Round(time.Microsecond))
	}
	took("a snapshot of one vnode is written", func() {
		for chunk := range c.state.Root().Snapshot() {
			bytes += len(chunk)
		}
	})
	loader := catalog.NewLoader()
	var err error
	took("and read, as at a start", func() {
		for chunk := range c.state.Root().Snapshot() {
			if err == nil {
				err = loader.Add(chunk)
			}
		}
	})
	if err != nil {
		return err
	}
	gone := c.nodes[0]
	took("the ranges that a dead node led are given to others", func() {
		live := func(s ident.StoreID) bool { return s != gone.Store }
		for _, t := range c.state.Topics() {
			for _, r := range t.Ranges {
				if r.Open != nil && r.Owner.Store == gone.Store {
					if _, ok := planner.TransferTarget(c.nodes, live, r); ok {
						led++
					}
				}
			}
		}
	})
	took("it is looked which segments lack a replica", func() {
		for _, t := range c.state.Topics() {
			for _, r := range t.Ranges {
				for i := range r.Segments {
					if r.Segments[i].On(gone.Store) {
						missing++
					}
				}
			}
		}
	})
	fmt.Printf("\nThe catalog takes %d MiB in %d vnodes; that snapshot has %d MiB. The dead node led %d ranges and had %d sealed segments.\n",
		heap()>>20, len(c.state.Vnodes()), bytes>>20, led, missing)
	return nil
}
