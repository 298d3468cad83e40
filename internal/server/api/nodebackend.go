package api

import (
	"context"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/clusterops"
	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/broker/coordinator/directory"
	"github.com/quirelog/quire/internal/broker/health"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/roster"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/server/authz"
)

// NodeBackend returns the Backend of a node.
func NodeBackend(b *node.Broker) Backend {
	return Backend{
		State:        b,
		Roster:       b.Roster,
		Routes:       nodeRoutesOf(b),
		Kafka:        b.Roster,
		KafkaGroups:  b.Coordinator,
		KafkaTxns:    b.KafkaTxns,
		Reader:       nodeReader{b},
		Writer:       b.Topics,
		Producers:    b.Topics.Sessions(),
		Keys:         b.Keys,
		Coordinator:  writableCoordinator{b.Coordinator, b.Topics.ReadOnly},
		Tenants:      b.Tenants,
		Topics:       b.Topics.Admin(),
		Health:       b.Health,
		Nodes:        b.Nodes,
		Vnodes:       b.Vnodes,
		Backups:      func() BackupBackend { return b.Backups.NewSession() },
		Bucket:       b.Bucket,
		Site:         b.Switch,
		RedisStreams: b.Streams,
	}
}

// nodeReader implements ReadBackend.
type nodeReader struct{ b *node.Broker }

func (r nodeReader) Topic(name string) (*catalog.Topic, error) {
	t, err := r.b.Topics.Lookup(name)
	if err != nil {
		return nil, err
	}
	return t.Info(), nil
}

func (r nodeReader) Lookup(name string) (*topics.Topic, error) { return r.b.Topics.Lookup(name) }

func (r nodeReader) PartitionedName(id ident.TopicID) (catalog.Name, bool) {
	return r.b.Logs.PartitionedName(id)
}

func (r nodeReader) AuditTopic(ctx context.Context) (*topics.Topic, error) {
	return authz.OpenAuditTopic(ctx, r.b)
}

func (r nodeReader) Fetch(ctx context.Context, req FetchRequest) (Delivery, error) {
	return r.b.Logs.Fetch(ctx, req)
}

func (r nodeReader) Subscribe(ctx context.Context, req SubscribeRequest) (Subscription, error) {
	return asSubscription(r.b.Logs.Subscribe(ctx, req))
}

// asSubscription avoids a non-nil interface that holds a nil pointer.
func asSubscription(s *logreader.Subscription, err error) (Subscription, error) {
	if err != nil {
		return nil, err
	}
	return s, nil
}

// nodeRoutes implements RouteBackend.
type nodeRoutes struct {
	*roster.Roster
	coordinator *coordinator.Coordinator
}

func nodeRoutesOf(b *node.Broker) RouteBackend {
	if b.Roster.Self().IsZero() {
		return nil
	}
	return nodeRoutes{b.Roster, b.Coordinator}
}

func (r nodeRoutes) Locate(s wire.Subject) ([]RouteSpan, bool) {
	t := r.Topic(s.Topic)
	if t == nil {
		return nil, false
	}
	kind := directory.Queue
	switch s.Kind {
	case quirev1.Route_KIND_LEADER:
		return r.Leaders(t), true
	case quirev1.Route_KIND_REPLICA:
		return []RouteSpan{{Node: r.Replica(t)}}, true
	case quirev1.Route_KIND_GROUP:
		kind = directory.Group
	}
	home, ok := r.coordinator.HomeOf(kind, t.ID, s.Name)
	if !ok || home.Sharded {
		return nil, ok
	}
	return []RouteSpan{{Node: r.Node(home.Remote)}}, true
}

// NodeSecrets returns the Secrets of a node.
func NodeSecrets(b *node.Broker) Secrets { return nodeSecrets{b.Usage, b.Nodes} }

type nodeSecrets struct {
	*health.UsageMeter
	*clusterops.Nodes
}
