package kafkaimport_test

import (
	"context"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/internal/server/native"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/testing/faultfs"
)

// olderCluster reports the feature level of a cluster that cannot skip offsets.
type olderCluster struct{ api.Cluster }

func (olderCluster) Directory() api.Directory {
	return api.Directory{Level: feature.Partitions.Level()}
}

func TestOlderClusterGetsRenumberedCopy(t *testing.T) {
	inWorld(t, func(w *world) {
		n, err := node.Open(node.Config{Dir: "data", FS: faultfs.New(faultfs.Config{}), Store: storage.Config{JournalFileBytes: 1 << 20}})
		w.check(err)
		backend := api.NodeBackend(n)
		server, err := native.New(api.New(api.Config{Backend: backend, Cluster: olderCluster{}}), native.Config{})
		w.check(err)
		ln := w.network.Listen("older:1")
		go func() { _ = server.Serve(ln) }()
		w.Cleanup(func() { _, _ = server.Shutdown(context.Background()), n.Close() })
		w.quire = w.dial(func(ctx context.Context, network, _ string) (net.Conn, error) {
			return w.network.Dial(ctx, network, "older:1")
		})

		w.produce(6)
		w.run(config{})
		if !slices.ContainsFunc(w.warnings, func(s string) bool { return strings.Contains(s, "is renumbered") }) {
			w.Errorf("got the warnings %q", w.warnings)
		}
		w.wantCopy("orders")
	})
}
