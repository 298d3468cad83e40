//go:build ci

package e2e

import (
	"fmt"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/client"
)

// BenchmarkFailover kills the leader of a counter, and reports the time until the next add is
// acknowledged. Each earlier add has a message ID and a batch of its own, which is the slowest log to
// replay. Run it with -benchtime 1x.
func BenchmarkFailover(b *testing.B) {
	for _, adds := range []int{1000, 1_100_000} {
		b.Run(fmt.Sprint("ids=", adds), func(b *testing.B) {
			var total time.Duration
			for range b.N {
				total += failoverAfterAdds(b, adds)
			}
			b.ReportMetric(total.Seconds()/float64(b.N), "s/failover")
		})
	}
}

func failoverAfterAdds(b *testing.B, adds int) time.Duration {
	c := newCluster(b, 3)
	c.status("three nodes", allAlive(3))
	first, other := c.dial(c.nodes[0]), c.dial(c.nodes[1])
	if _, err := first.Admin().CreateTopic(b.Context(), "n", client.TopicConfig{Type: "counter", Settings: map[string]string{"max-ranges": "1"}}); err != nil {
		b.Fatal(err)
	}
	add := func(by *client.Client, id int) (int64, error) {
		return by.Counter("n").Add(b.Context(), []byte("total"), 1, client.MessageID(fmt.Sprint("job-", id)))
	}
	const writers = 500
	var g errgroup.Group
	for w := range writers {
		g.Go(func() (err error) {
			for id := w; id < adds && err == nil; id += writers {
				_, err = add(first, id)
			}
			return err
		})
	}
	if err := g.Wait(); err != nil {
		b.Fatal(err)
	}
	c.nodes[0].Kill()
	killed := time.Now()
	sum, err := add(other, adds)
	took := time.Since(killed)
	if again, _ := add(other, adds-1); err != nil || sum != int64(adds)+1 || again > int64(adds) {
		b.Fatalf("after the failover a new add returns %d, %v, and a retry %d", sum, err, again)
	}
	return took
}
