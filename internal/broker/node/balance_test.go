//go:build ci

package node_test

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/internal/testing/pipenet"
	"github.com/quirelog/quire/internal/testing/virtual"
)

// produceLarge appends a record of 10 kB.
func produceLarge(b *node.Broker, topic string, key int) error {
	build := batch.NewBuilder(batch.Options{})
	if err := build.Add(&batch.Record{Key: fmt.Append(nil, "k", key), Value: make([]byte, 10_000), Time: 1}); err != nil {
		return err
	}
	done := make(chan error, 1)
	b.Topics.Produce(topics.ProduceRequest{Topic: topic, Batch: build.Finish()}, func(_ leader.Result, err error) { done <- err })
	return <-done
}

// load writes 10 kB records to a topic, cycling through the given number of keys, until stop is called.
func load(t *testing.T, b *node.Broker, topic string, keys int) (stop func() (records int)) {
	var over atomic.Bool
	var writing sync.WaitGroup
	n := 0
	writing.Go(func() {
		for !over.Load() {
			if err := produceLarge(b, topic, n%keys); err != nil {
				t.Errorf("produce: %v", err)
				return
			}
			n++
			tasks.Pause(t.Context(), 2*time.Millisecond) // lets the simulated clock advance
		}
	})
	return func() int {
		over.Store(true)
		writing.Wait()
		return n
	}
}

// active returns the ranges of a topic that accept appends.
func active(t *testing.T, b *node.Broker, topic string) (ranges []topics.RangeDescription) {
	t.Helper()
	d, err := b.Health.DescribeTopic(t.Context(), topic)
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range d.Ranges {
		if len(r.Children) == 0 {
			ranges = append(ranges, r)
		}
	}
	return ranges
}

// A busy topic is split automatically and its leaders spread over several nodes, without errors for the
// producer. When the load drops, automatic splits are merged again but a manual split stays.
func TestRangesSplitAndMergeWithLoad(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &testCluster{t: t, pipes: pipenet.New(), balance: 20 * time.Millisecond}
		c.startInZones("", "", "")
		b := c.nodes[0].Broker
		create(t, b, "t", map[string]string{"split-rate": "64KiB"})
		if err := b.Topics.Admin().SplitTopic(t.Context(), "t", nil); err != nil {
			t.Fatal(err)
		}
		stop := load(t, b, "t", 100)
		eventually(t, "the topic is split, and several nodes lead its ranges", func() bool {
			byLoad, leaders := 0, map[ident.StoreID]bool{}
			for _, r := range active(t, b, "t") {
				if r.ByLoad {
					byLoad++
				}
			}
			topic, err := b.Topics.Lookup("t")
			if err != nil {
				t.Fatal(err)
			}
			for _, r := range topic.ActiveRanges() {
				leaders[r.Catalog().Owner.Store] = true
			}
			return byLoad >= 2 && len(leaders) >= 2
		})
		written := stop()
		eventually(t, "the ranges are merged again", func() bool { return len(active(t, b, "t")) == 2 })
		for _, r := range active(t, b, "t") {
			if r.ByLoad {
				t.Errorf("range is still marked as split by load: %+v", r)
			}
		}
		if got, _ := readAll(t, b, "t", logreader.Start{}, written); len(got) != written {
			t.Errorf("read %d records, want %d", len(got), written)
		}
	})
}

// A range whose load comes from one key is not split, and reports that key.
func TestHotKeyIsReportedNotSplit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &testCluster{t: t, pipes: pipenet.New(), balance: 20 * time.Millisecond}
		c.startInZones("", "")
		b := c.nodes[0].Broker
		create(t, b, "t", map[string]string{"split-rate": "64KiB"})
		stop := load(t, b, "t", 1)
		eventually(t, "the other broker names the key", func() bool {
			ranges := active(t, c.nodes[1].Broker, "t")
			return len(ranges) == 1 && string(ranges[0].HotKey) == "k0" && ranges[0].HotPercent == 100 && ranges[0].Rate > 0
		})
		for _, n := range c.nodes {
			eventually(t, "the cluster status ranks the topic", func() bool {
				s, err := n.Health.ClusterStatus(t.Context())
				return err == nil && len(s.Busiest) == 1 && s.Busiest[0].Topic == "t" && s.Busiest[0].HotKey && s.Busiest[0].Rate > 0
			})
		}
		stop()
		eventually(t, "it is over", func() bool {
			ranges := active(t, b, "t")
			return len(ranges) == 1 && ranges[0].HotKey == nil && ranges[0].Rate == 0
		})
		eventually(t, "the cluster status omits the idle topic", func() bool {
			s, err := b.Health.ClusterStatus(t.Context())
			return err == nil && len(s.Busiest) == 0
		})
	})
}

func TestLargeRangeStaysSplitUntilTrimmed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := open(t, faultfs.New(faultfs.Config{}))
		create(t, b, "t", map[string]string{"split-bytes": "1MiB", "segment-bytes": "64KiB"})
		has := func(when string, ranges int) {
			t.Helper()
			if n := len(active(t, b, "t")); n != ranges {
				t.Fatalf("%s: got %d ranges", when, n)
			}
		}
		for i := range 200 { // 10 kB a second, far below the split-rate
			if err := produceLarge(b, "t", i); err != nil {
				t.Fatal(err)
			}
			if i == 90 {
				has("below the size", 1)
			}
			virtual.Sleep(time.Second)
		}
		virtual.Sleep(15 * time.Minute)
		has("above the size, and idle for long,", 2)
		if _, err := b.Topics.Admin().AlterTopic(t.Context(), "t", map[string]string{"retention-bytes": "128KiB"}); err != nil {
			t.Fatal(err)
		}
		virtual.Sleep(time.Minute)
		has("after retention", 1)
	})
}

func TestManualSplitSurvivesLightLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := open(t, faultfs.New(faultfs.Config{}))
		create(t, b, "t", map[string]string{"split-bytes": "0"}) // so that its size does not keep it split
		if err := b.Topics.Admin().SplitTopic(t.Context(), "t", nil); err != nil {
			t.Fatal(err)
		}
		for i := range 600 { // keep writing, because the balancer skips idle topics
			if err := produceLarge(b, "t", i); err != nil {
				t.Fatal(err)
			}
			virtual.Sleep(time.Second)
		}
		if n := len(active(t, b, "t")); n != 2 {
			t.Errorf("there are %d ranges, want 2", n)
		}
	})
}
