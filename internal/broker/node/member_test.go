//go:build ci

package node_test

import (
	"strings"
	"testing"

	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/status"
)

// Opening a cluster member's directory as a single node fails with a clear error. Such a broker could not
// accept any write.
func TestMemberDirectoryRequiresClusterConfig(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		eventually(t, "three members", func() bool {
			s, err := c.nodes[2].Health.ClusterStatus(t.Context())
			return err == nil && len(s.Nodes) == 3
		})
		create(t, c.nodes[2].Broker, "t", nil)
		m := c.nodes[2]
		if err := m.Close(); err != nil {
			t.Fatal(err)
		}
		b, err := node.Open(node.Config{Dir: "d", FS: m.fs})
		if err == nil {
			_ = b.Close()
		}
		if status.CodeOf(err) != status.InvalidArgument || !strings.Contains(err.Error(), "secret-file") {
			t.Fatalf("opened without its cluster: %v", err)
		}
		c.start(2) // the failed open released the directory unchanged
	})
}
