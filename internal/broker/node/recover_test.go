//go:build ci

package node_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/quirelog/quire/internal/broker/clusterops"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/status"
)

// After the permanent loss of a majority, Recover restores service from a surviving node. New nodes can join,
// and readers get gaps for the lost records.
func TestClusterRecoversFromMajorityLoss(t *testing.T) {
	t.Parallel()
	for _, vnodes := range []int{1, 8} {
		t.Run(fmt.Sprint(vnodes, " vnodes"), func(t *testing.T) { loseMostNodes(t, vnodes) })
	}
}

func loseMostNodes(t *testing.T, vnodes int) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		b := c.nodes[0].Broker
		growVnodes(t, b, vnodes)
		create(t, b, "t", map[string]string{"segment-bytes": "64KiB"})
		createKeyed(t, b, "c", catalog.Cache)
		create(t, b, "three", map[string]string{"replicas": "3"})
		create(t, c.nodes[1].Broker, "gone", map[string]string{"replicas": "1"})
		create(t, c.nodes[1].Broker, "half", map[string]string{"replicas": "1", "segment-bytes": "64KiB"})
		want := big(30)
		produceAll(t, b, "t", want)
		produceAll(t, c.nodes[1].Broker, "gone", numbers(0, 10))
		produceAll(t, c.nodes[1].Broker, "half", want)
		put(t, b, "c", "k", "v")
		eventually(t, "all copies", func() bool {
			s, err := c.nodes[2].Health.ClusterStatus(t.Context())
			return err == nil && len(s.Nodes) == 3 && s.UnhealthyTopics == 0 && !slices.ContainsFunc(s.Vnodes, func(v clusterops.VnodeStatus) bool { return !v.Led })
		})
		sealed := uint64(0) // only sealed segments have a known record count after the loss
		eventually(t, "a sealed segment", func() bool {
			produceAll(t, c.nodes[1].Broker, "half", want[:1])
			for _, g := range describe(t, c.nodes[1].Broker, "half").Segments {
				if g.Sealed {
					sealed = uint64(g.End)
				}
			}
			return sealed > 0
		})
		last := c.nodes[2]
		for _, m := range c.nodes {
			if err := m.Close(); err != nil {
				t.Fatal(err)
			}
		}
		for _, lost := range [][]string{{"n1"}, {"n1", "n9"}, {"n1", "n2"}} {
			if _, err := clusterops.Recover(last.fs, "d", lost); status.CodeOf(err) != status.InvalidArgument {
				t.Errorf("without %v: %v", lost, err)
			}
		}
		out, err := clusterops.Recover(last.fs, "d", []string{"n0", "n1"})
		if err != nil {
			t.Fatal(err)
		}
		if out.Node != "n2" || fmt.Sprint(out.Lost) != "[n0 n1]" || len(out.Topics) < 4 {
			t.Errorf("%+v", out)
		}
		c.start(2)
		eventually(t, "an append", func() bool { return produce(last.Broker, "t", "new") == nil })
		eventually(t, "an append to a topic with more replicas than nodes", func() bool { return produce(last.Broker, "three", "new") == nil })
		got, _ := readAll(t, last.Broker, "t", logreader.Start{}, len(want)+1)
		same(t, got[:len(want)], want)
		eventually(t, "a value of a cache", func() bool {
			v, err := last.Keys.ReadKey(t.Context(), kv.KeyRead{Topic: "c", Key: []byte("k")})
			return err == nil && string(v.Value) == "v"
		})
		for _, topic := range []string{"gone", "half"} {
			eventually(t, "an append to "+topic, func() bool { return produce(last.Broker, topic, "new") == nil })
			told, start := uint64(0), logreader.Start{}
			for records := 0; records == 0; {
				d, err := last.Logs.Fetch(t.Context(), logreader.FetchRequest{Topic: topic, Start: start})
				if err != nil {
					t.Fatal(err)
				}
				if d.Gap != nil {
					told += d.Gap.Records
				}
				records, start = len(values(t, d)), logreader.Start{Kind: logreader.StartCursor, Cursor: d.Cursor}
			}
			if topic == "half" && (told == 0 || told < sealed) {
				t.Errorf("readers saw %d lost records, want at least the %d in sealed segments", told, sealed)
			}
		}
		for i := range 2 { // replace the lost nodes under the same names
			c.nodes[i].fs, c.nodes[i].join = faultfs.New(faultfs.Config{}), last.peer
			c.start(i)
		}
		eventually(t, "all copies on three nodes", func() bool {
			s, err := last.Health.ClusterStatus(t.Context())
			return err == nil && s.Led && len(s.Nodes) == 3 && s.UnhealthyTopics == 0
		})
	})
}
