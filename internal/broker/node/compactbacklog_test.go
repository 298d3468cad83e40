//go:build ci

package node_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/testing/virtual"
)

func TestCompactionWaitsForFullBacklog(t *testing.T) {
	inCluster(t, 0, func(t *testing.T, c *testCluster) {
		c.configure = func(cfg *node.Config) { cfg.BacklogBytes = 4 << 10 }
		c.grow(3)
		b := c.nodes[0].Broker
		createKeyed(t, b, "c", catalog.Cache)
		const keys, size = 50, 20_000 // too little for an automatic compaction
		for i := range 2 * keys {
			put(t, b, "c", fmt.Sprint(i%keys), strings.Repeat("v", size))
		}
		if err := b.Topics.Admin().CompactTopic(t.Context(), "c"); err != nil {
			t.Fatal(err)
		}
		virtual.Sleep(10 * time.Second)
		if got := bytesOf(t, b, "c"); got > keys*size*11/10 {
			t.Errorf("the cache has %d bytes after a compaction, want about %d", got, keys*size)
		}
	})
}
