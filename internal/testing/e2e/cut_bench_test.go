//go:build ci

package e2e

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/record"
)

// BenchmarkCut takes cuts of three nodes with 1,000 ranges, each of which gets a write every second. It reports how long a
// cut holds the writes of the node that it holds longest, and fails if a write does. Run it with -benchtime 100x.
func BenchmarkCut(b *testing.B) {
	const ranges = 1000
	c := newCluster(b, 3)
	c.status("three nodes", allAlive(3))
	writing, stop := context.WithCancel(b.Context())
	var writers errgroup.Group
	for i, m := range c.nodes {
		via := c.dial(m)
		for n := i; n < ranges; n += len(c.nodes) {
			topic := fmt.Sprint("t", n)
			if _, err := via.Admin().CreateTopic(b.Context(), topic, client.TopicConfig{}); err != nil {
				b.Fatal(err)
			}
			writers.Go(func() (err error) {
				for ; writing.Err() == nil && err == nil; tasks.Pause(writing, time.Second) {
					_, err = via.Produce(b.Context(), topic, record.Record{Value: make([]byte, 256)})
				}
				return err
			})
		}
	}
	admin := c.dial().Admin()
	var holds []float64
	for before := c.secondsHeld(); b.Loop(); {
		if page, err := admin.BackupCut(b.Context(), nil); err != nil || len(page.Ends) < ranges {
			b.Fatalf("a cut has %d ranges: %v", len(page.Ends), err)
		}
		after, longest := c.secondsHeld(), 0.0
		for i := range after {
			longest = max(longest, after[i]-before[i])
		}
		holds, before = append(holds, 1000*longest), after
	}
	if stop(); writers.Wait() != nil {
		b.Fatal(writers.Wait())
	}
	slices.Sort(holds)
	b.ReportMetric(holds[len(holds)/2], "median-ms/hold")
	b.ReportMetric(holds[len(holds)-1], "max-ms/hold")
}

var heldSeconds = regexp.MustCompile(`(?m)^quire_cut_hold_seconds_sum (\S+)$`)

// secondsHeld returns the total time for which each node has held its writes.
func (c *cluster) secondsHeld() (totals []float64) {
	for _, m := range c.nodes {
		res, err := http.Get("http://" + m.http + "/metrics")
		if err != nil {
			c.t.Fatal(err)
		}
		body, err := io.ReadAll(res.Body)
		_ = res.Body.Close()
		match := heldSeconds.FindSubmatch(body)
		if err != nil || match == nil {
			c.t.Fatalf("the metrics of %s lack the time of holds: %v", m.name, err)
		}
		total, _ := strconv.ParseFloat(string(match[1]), 64)
		totals = append(totals, total)
	}
	return totals
}
