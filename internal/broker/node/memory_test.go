//go:build ci

package node_test

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/membudget"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/status"
)

func TestBrokerOpensKeysThatExceedTheirShare(t *testing.T) {
	fs := vfs.NewMem()
	b := open(t, fs)
	createKeyed(t, b, "c", catalog.Cache)
	for i := range 100 {
		put(t, b, "c", fmt.Sprint(i), "old")
	}
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	b = open(t, fs, func(c *node.Config) {
		c.Memory, c.MaintenanceInterval = membudget.Shares{KeyIndex: 1000}, time.Millisecond
	})
	put(t, b, "c", "0", "new")
	eventually(t, "a new key is rejected", func() bool {
		_, err := write(b, leader.KeyWrite{Topic: "c", Key: fmt.Append(nil, time.Now().UnixNano())})
		return status.CodeOf(err) == status.LimitReached
	})
	if v, err := b.Keys.ReadKey(t.Context(), kv.KeyRead{Topic: "c", Key: []byte("99")}); err != nil || string(v.Value) != "old" {
		t.Errorf("an existing key: got %q, %v", v.Value, err)
	}
}

// A follower with less memory than the leader drops its index, and sends stale reads to the leader.
func TestFollowerIndexObeysKeyIndexLimit(t *testing.T) {
	const limit = 2000
	first := newTestCluster(t, 1).nodes[0]
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	small, err := node.Open(node.Config{
		Dir: "d", FS: vfs.NewMem(), KeyIndexBytes: limit, MaintenanceInterval: 10 * time.Millisecond,
		Store: storage.Config{JournalFileBytes: 256 << 10, BallastReserve: -1, MinFreeBytes: -1},
		Cluster: &node.ClusterConfig{
			Name: "small", Listener: ln, Peer: ln.Addr().String(), Client: "127.0.0.1:2",
			Secret: []byte("a secret of the tests"), Join: []string{first.peer},
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer small.Close()
	if err := small.Joined(t.Context()); err != nil {
		t.Fatal(err)
	}
	createKeyed(t, first.Broker, "c", catalog.Cache)
	putAndReadStale := func(key string) {
		put(t, first.Broker, "c", key, "v")
		eventually(t, "a stale read finds the key", func() bool {
			v, err := small.Keys.ReadKey(t.Context(), kv.KeyRead{Topic: "c", Key: []byte(key), By: topics.Stale})
			return err == nil && v.Found
		})
	}
	putAndReadStale("first")
	eventually(t, "the follower has an index", func() bool { return small.Topics.KeyIndexBytes() > 0 })
	for i := range 100 {
		put(t, first.Broker, "c", fmt.Sprint(i), "v")
	}
	putAndReadStale("last")
	eventually(t, "the follower drops its index", func() bool { return small.Topics.KeyIndexBytes() == 0 })
	if putAndReadStale("after"); small.Topics.KeyIndexBytes() > limit {
		t.Errorf("a stale read rebuilt an index of %d bytes, above the limit of %d", small.Topics.KeyIndexBytes(), limit)
	}
}

// contendedMemory is a logreader.Reserver that always makes its caller wait.
type contendedMemory struct{ held, waits int }

func (m *contendedMemory) TryReserve(int) bool { return false }
func (m *contendedMemory) Release(n int)       { m.held -= n }

func (m *contendedMemory) Reserve(_ context.Context, n int) error {
	m.held, m.waits = m.held+n, m.waits+1
	return nil
}

func TestSubscriptionLosesNothingWhileWaitingForMemory(t *testing.T) {
	b := open(t, vfs.NewMem())
	create(t, b, "t", nil)
	var want, got []string
	for i := range 5 {
		want = append(want, strings.Repeat(fmt.Sprint(i), 600_000))
	}
	produceAll(t, b, "t", want)
	memory := &contendedMemory{}
	s, err := b.Logs.Subscribe(t.Context(), logreader.SubscribeRequest{Topic: "t", Memory: memory})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	s.Grant(100, 100<<20)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for deliveries := 1; len(got) < len(want); deliveries++ {
		d, err := s.Next(ctx)
		if err != nil {
			t.Fatalf("after %d records: %v", len(got), err)
		}
		if d.Reserved < 600_000 || d.Reserved != memory.held || memory.waits != deliveries {
			t.Fatalf("delivery %d reports %d reserved bytes, and the budget has %+v", deliveries, d.Reserved, *memory)
		}
		if err := d.Each(new(batch.Reader), func(v *batch.View, _ int) error {
			got = append(got, string(v.Value))
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		memory.Release(d.Reserved)
	}
	if !slices.Equal(got, want) {
		t.Error("the delivered records differ from the written ones")
	}
}
