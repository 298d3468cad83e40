//go:build ci

package node_test

import (
	"testing"

	"github.com/quirelog/quire/internal/broker/clusterops"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// Ranges skip the effects of transactions whose versions are below those that they have applied.
func TestStateStoreVersionsIncreaseAfterRecoveryFromStaleCatalog(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		write := func(m *member) (version keyindex.Version) {
			eventually(t, "a write to the state store", func() bool {
				store, err := m.Host.StateStore(t.Context(), statestore.Readers)
				if err != nil {
					return false
				}
				out := store.WriteInOrder([]leader.KeyWrite{{Key: []byte("key"), Value: []byte("value")}})[0]
				version = out.Version
				return out.Err == nil && !out.Duplicate
			})
			return version
		}
		stop := func(nodes ...*member) {
			for _, m := range nodes {
				if err := m.Close(); err != nil {
					t.Fatal(err)
				}
			}
		}
		survivor := c.nodes[2]
		write(survivor)
		stop(survivor, c.nodes[0], c.nodes[1])
		c.begin(0)
		c.start(1)
		var lost keyindex.Version
		for range 10 {
			lost = write(c.nodes[1])
		}
		stop(c.nodes[0], c.nodes[1])

		if _, err := clusterops.Recover(survivor.fs, "d", []string{"n0", "n1"}); err != nil {
			t.Fatal(err)
		}
		c.start(2)
		if got := write(survivor); got.Epoch <= lost.Epoch {
			t.Errorf("the recovered state store writes in epoch %d, but the lost nodes had reached %d", got.Epoch, lost.Epoch)
		}
	})
}
