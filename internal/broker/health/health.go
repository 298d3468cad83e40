// Package health tells operators how a cluster is doing. It changes nothing, and works without a leader of the control plane,
// because that is when it is needed most.
//
// A [Reporter] combines the catalog, the liveness of the nodes and each node's [UsageMeter] into a [ClusterStatus].
// [ClusterStatus.Problems] is a pure function of that value, and gives each problem a cause and a remedy. To report a new
// problem, add its facts to the status, or to the usage if only the affected node knows them.
package health

import (
	"context"
	"log/slog"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/clusterops"
	"github.com/quirelog/quire/internal/broker/kafkatxns"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/broker/repair"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/storage"
)

// Config holds the dependencies of a Reporter.
type Config struct {
	Self    ident.StoreID
	Control *controlplane.Control
	Topics  *topics.Manager
	Members *membership.Members
	Clock   *membership.Clock
	Store   *storage.Store
	Log     *slog.Logger
	// Name is the name of the node, or empty on a single-node broker.
	Name string
	// Cluster and Repairer are nil on a single-node broker.
	Cluster  *membership.Cluster
	Repairer *repair.Repairer
	Vnodes   *clusterops.Vnodes
	Usage    *UsageMeter
	// AskRelays returns the responses of the relays of all state stores. The Reporter never passes a pause.
	AskRelays func(ctx context.Context, pauseMs *uint32) ([]*peerpb.RelayResponse, error)
	KafkaTxns *kafkatxns.Service
	// PartitionedName returns the name of a topic, and reports whether it exists and has partitions.
	PartitionedName func(ident.TopicID) (catalog.Name, bool)
	// Exposed is set if other hosts can reach the broker without TLS or authentication.
	Exposed bool
}

// Reporter reports the state of the cluster as one broker sees it. It is safe for concurrent use.
type Reporter struct {
	cfg     Config
	summary replicationSummary
}

// New returns a Reporter.
func New(cfg Config) *Reporter { return &Reporter{cfg: cfg} }
