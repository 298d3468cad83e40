//go:build ci

package node_test

import (
	"context"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/testing/virtual"
)

// peerMeter counts the bytes that a broker receives from one peer, and can delay the large responses.
type peerMeter struct{ bytes, delay atomic.Int64 }

type meteredConn struct {
	net.Conn
	meter *peerMeter
}

func (c meteredConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.meter.bytes.Add(int64(n)); n > 2<<10 {
		<-time.After(time.Duration(c.meter.delay.Swap(0)))
	}
	return n, err
}

// nearReader is a fourth broker, in the zone of the second. It holds no replica of topic t, which has sealed segments.
type nearReader struct {
	t      *testing.T
	broker *node.Broker
	from   [3]peerMeter
}

const nearRecords, nearRecordBytes = 24, 32 << 10

func startNearReader(t *testing.T, c *testCluster) *nearReader {
	c.startInZones("a", "b", "c")
	create(t, c.nodes[0].Broker, "t", map[string]string{"segment-bytes": "64KiB"})
	for range nearRecords {
		if err := produce(c.nodes[0].Broker, "t", strings.Repeat("x", nearRecordBytes)); err != nil {
			t.Fatal(err)
		}
	}
	virtual.Sleep(time.Second)
	r, meters := &nearReader{t: t}, map[string]*peerMeter{}
	for i := range r.from {
		meters[c.nodes[i].peer] = &r.from[i]
	}
	c.configure = func(cfg *node.Config) {
		dial := cfg.Cluster.Dial
		cfg.Cluster.Dial = func(ctx context.Context, network, to string) (net.Conn, error) {
			nc, err := dial(ctx, network, to)
			if err != nil || meters[to] == nil {
				return nc, err
			}
			return meteredConn{nc, meters[to]}, nil
		}
	}
	c.startInZones("b")
	virtual.Sleep(time.Second)
	r.broker = c.nodes[3].Broker
	return r
}

// read reads the whole topic, and returns the time that this took and the percentage of it that came from the same zone.
func (r *nearReader) read() (took time.Duration, nearPercent int64) {
	r.t.Helper()
	began, before := time.Now(), r.from[1].bytes.Load()
	if got, _ := readAll(r.t, r.broker, "t", logreader.Start{}, nearRecords); len(got) != nearRecords {
		r.t.Fatalf("read %d records, want %d", len(got), nearRecords)
	}
	return time.Since(began), 100 * (r.from[1].bytes.Load() - before) / (nearRecords * nearRecordBytes)
}

func TestRemoteReadsPreferSameZoneUnlessItIsSlow(t *testing.T) {
	inCluster(t, 0, func(t *testing.T, c *testCluster) {
		r := startNearReader(t, c)
		if _, near := r.read(); near < 100 {
			t.Errorf("%d%% came from the same zone", near)
		}
		r.from[1].delay.Store(int64(2 * time.Second))
		if took, near := r.read(); took > time.Second || near > 20 {
			t.Errorf("with a slow replica, the read took %v, and %d%% came from it", took, near)
		}
		virtual.Sleep(15 * time.Second)
		if _, near := r.read(); near < 100 {
			t.Errorf("after the replica recovered, %d%% came from it", near)
		}
		c.partition(c.nodes[1])
		if took, _ := r.read(); took > time.Second {
			t.Errorf("with a dead replica, the read took %v", took)
		}
	})
}

func TestSlowReplicaInSameZoneIsUsedIfNoOtherResponds(t *testing.T) {
	inCluster(t, 0, func(t *testing.T, c *testCluster) {
		r := startNearReader(t, c)
		topic, err := r.broker.Topics.Lookup("t")
		if err != nil {
			t.Fatal(err)
		}
		cr := topic.Info().Ranges[0]
		only := cr.Segments[0].OpenSegment
		only.Replicas = slices.DeleteFunc(slices.Clone(only.Replicas), func(s ident.StoreID) bool {
			return r.broker.Topics.Host().Distance(s) != logreader.Near
		})
		r.from[1].delay.Store(int64(2 * time.Second))
		if got, err := topic.Log().Segments().Segment(cr, &only).Read(only.Base, storage.Limit{Bytes: 1 << 20}); err != nil || len(got.List) == 0 {
			t.Errorf("read %d batches: %v", len(got.List), err)
		}
	})
}
