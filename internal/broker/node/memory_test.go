package node_test

import (
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/membudget"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/topics"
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
	if v, err := b.ReadKey(t.Context(), kv.KeyRead{Topic: "c", Key: []byte("99")}); err != nil || string(v.Value) != "old" {
		t.Errorf("an existing key: got %q, %v", v.Value, err)
	}
}

// A follower with less memory than the leader drops its index, and sends stale reads to the leader.
func TestFollowerIndexObeysKeyIndexLimit(t *testing.T) {
	t.Parallel()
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
			v, err := small.ReadKey(t.Context(), kv.KeyRead{Topic: "c", Key: []byte(key), By: topics.Stale})
			return err == nil && v.Found
		})
	}
	putAndReadStale("first")
	eventually(t, "the follower has an index", func() bool { return small.KeyIndexBytes() > 0 })
	for i := range 100 {
		put(t, first.Broker, "c", fmt.Sprint(i), "v")
	}
	putAndReadStale("last")
	eventually(t, "the follower drops its index", func() bool { return small.KeyIndexBytes() == 0 })
	if putAndReadStale("after"); small.KeyIndexBytes() > limit {
		t.Errorf("a stale read rebuilt an index of %d bytes, above the limit of %d", small.KeyIndexBytes(), limit)
	}
}
