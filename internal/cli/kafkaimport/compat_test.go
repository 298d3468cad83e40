package kafkaimport_test

import (
	"context"
	"net"
	"testing"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/internal/server/native"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/status"
)

// olderCluster reports the feature level of a cluster that cannot skip offsets.
type olderCluster struct{ api.Cluster }

func (olderCluster) Directory() api.Directory {
	return api.Directory{Level: feature.Partitions.Level()}
}

func TestOlderClusterNeedsRenumber(t *testing.T) {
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
		_, err = w.try(config{})
		w.wantError(err, status.NotSupported, "--renumber")
		_, err = w.quire.Admin().DescribeTopic(w.Context(), "orders")
		w.wantError(err, status.TopicNotFound, "")
		w.run(config{Renumber: true})
		w.wantCopy("orders")
	})
}
