//go:build ci

package e2e

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
)

// All nodes are repeatedly killed while the catalog is adding vnodes. Producers must continue, and each topic
// must exist exactly once.
func TestVnodesGrowThroughKillsOfAllNodes(t *testing.T) {
	c := threeNodes(t)
	c.create("t", c.nodes[1])
	cl, ctx := c.dial(), t.Context()
	l := write(t, cl, "t", "k")
	want := []string{"t"}
	for to := 4; to <= 16; to *= 2 {
		for range 10 {
			name := fmt.Sprintf("u%02d", len(want))
			if _, err := c.dial(c.nodes[len(want)%3]).Admin().CreateTopic(ctx, name, client.TopicConfig{}); err != nil {
				t.Fatal(err)
			}
			want = append(want, name)
		}
		var growing sync.WaitGroup
		growing.Go(func() { _ = cl.Admin().GrowVnodes(ctx, to) }) // the result is checked below
		for began, deadline := false, time.Now().Add(waitTimeout); !began && time.Now().Before(deadline); {
			s, _ := cl.Admin().ClusterStatus(ctx)
			began = len(s.Vnodes) > to/2
		}
		c.killAll()
		c.start(c.nodes...)
		l.awaitProgress()
		growing.Wait()
		eventually(t, "all vnodes", func() bool {
			s, _ := cl.Admin().ClusterStatus(ctx)
			return len(s.Vnodes) == to && !slices.ContainsFunc(s.Vnodes, func(v client.Vnode) bool { return !v.Led })
		})
	}
	l.end()
	for _, m := range c.nodes {
		one := c.dial(m)
		l.check(one)
		eventually(t, "each topic once at "+m.name, func() bool {
			var got []string
			for topic := range one.Admin().Topics(ctx) {
				got = append(got, topic.Name)
			}
			return slices.Equal(got, want)
		})
	}
}
