package controlplane_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
)

// grow splits vnodes until their number reaches to.
func grow(ctx context.Context, c *controlplane.Control, to int) error {
	var add catalog.AddVnodes
	c.View(func(all *catalog.Catalog) { add.Vnodes = all.Table().Lacking(to) })
	if _, err := c.Propose(ctx, add); err != nil {
		return err
	}
	return c.Follow(ctx)
}

// settleVnodes completes pending splits and compares all vnodes across all members.
func (c *cluster) settleVnodes() error {
	first := c.nodes[0].catalog
	if err := errors.Join(first.Barrier(context.Background()), first.Follow(context.Background())); err != nil {
		return err
	}
	for _, v := range first.Vnodes() {
		c.met.add("vnode")
		c.groups[controlplane.GroupOf(v.Number)] = &past{}
	}
	return c.settle()
}

func (c *cluster) createMany(t *testing.T, at *clusterNode, prefix string, n int) {
	t.Helper()
	for i := range n {
		c.must(t, at.create(t.Context(), fmt.Sprint(prefix, i)))
	}
}

// Commands in flight during a vnode split continue on the child without waiting for an election timeout.
func TestVnodeSplitDoesNotStallCommands(t *testing.T) {
	inCluster(t, true, func(t *testing.T, c *cluster) {
		leader := c.leader(controlplane.Root)
		late := c.others(leader)[0]
		c.must(t, late.catalog.Barrier(t.Context()))
		c.hold(late)
		began := time.Now()
		for v := catalog.Vnode(1); v < 4; v++ {
			for _, cmd := range []catalog.Command{catalog.AddVnodes{Vnodes: []catalog.Vnode{v}}, catalog.SplitVnode{Child: v}} {
				_, err := leader.catalog.Propose(t.Context(), cmd)
				c.must(t, err)
			}
		}
		c.createMany(t, leader, "early", 20)
		var wg sync.WaitGroup
		for i := range 20 {
			wg.Go(func() {
				if err := late.create(t.Context(), fmt.Sprint("late", i)); err != nil {
					t.Error(err)
				}
			})
			wg.Go(func() {
				name := catalog.Name{Tenant: "default", Namespace: "default", Topic: fmt.Sprint("early", i)}
				if err := late.catalog.BarrierOf(t.Context(), name); err != nil || !late.has(name.Topic) {
					t.Errorf("%s is missing after a barrier: %v", name, err)
				}
			})
		}
		synctest.Wait()
		c.release(late)
		wg.Wait()
		if took := time.Since(began); took >= 500*time.Millisecond {
			t.Errorf("took %v, want less than 500ms", took)
		}
		c.must(t, c.settleVnodes())
		if n := len(late.catalog.Topics()); n != 40 {
			t.Errorf("%d topics", n)
		}
	})
}

// A member that was offline during vnode splits receives a snapshot of every vnode.
func TestMemberCatchesUpAfterMissedSplits(t *testing.T) {
	inCluster(t, true, func(t *testing.T, c *cluster) {
		leader := c.leader(controlplane.Root)
		c.createMany(t, leader, "before", 20)
		away := c.others(leader)[0]
		away.crash()
		c.must(t, grow(t.Context(), leader.catalog, 3))
		c.createMany(t, leader, "after", 400)
		for _, n := range c.others(away) { // a restart drops the entries before their snapshots
			n.leave()
			c.must(t, n.start(nil))
		}
		c.must(t, away.start(nil))
		c.must(t, away.catalog.Barrier(t.Context()))
		if topics, vnodes := len(away.catalog.Topics()), len(away.catalog.Vnodes()); topics != 420 || vnodes != 3 {
			t.Errorf("%d topics in %d vnodes", topics, vnodes)
		}
	})
}
