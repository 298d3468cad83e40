package redisstreams

import (
	"context"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/logs"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/controlplane"
	"github.com/quirelog/quire/internal/replication/leader"
)

// LocalBroker implements Broker with the components of this node.
type LocalBroker struct {
	Topics  *topics.Manager
	Logs    *logs.Reader
	Keys    *kv.Store
	Control *controlplane.Control
	Members *membership.Members
	Clock   *membership.Clock
}

// Now implements Broker.
func (b *LocalBroker) Now() ident.Timestamp { return b.Clock.Timestamp() }

// Degraded implements Broker.
func (b *LocalBroker) Degraded() bool { return b.Members.Degraded() }

// Lookup implements Broker.
func (b *LocalBroker) Lookup(name string) (*topics.Topic, error) { return b.Topics.Lookup(name) }

// ChangesSince implements Broker.
func (b *LocalBroker) ChangesSince(v controlplane.Version) controlplane.Delta {
	return b.Control.ChangesSince(v)
}

// Served implements Broker.
func (b *LocalBroker) Served(id ident.TopicID) *topics.Topic { return b.Topics.Served(id) }

// BatchWrites implements Broker.
func (b *LocalBroker) BatchWrites(f func()) { b.Topics.BatchWrites(f) }

// Produce implements Broker.
func (b *LocalBroker) Produce(req topics.ProduceRequest, done func(leader.Result, error)) {
	b.Topics.Produce(req, done)
}

// Fetch implements Broker.
func (b *LocalBroker) Fetch(ctx context.Context, req logreader.FetchRequest) (logreader.Delivery, error) {
	return b.Logs.Fetch(ctx, req)
}

// ReadKey implements Broker.
func (b *LocalBroker) ReadKey(ctx context.Context, q kv.KeyRead) (kv.KeyValue, error) {
	return b.Keys.ReadKey(ctx, q)
}

// TryVersion implements Broker.
func (b *LocalBroker) TryVersion(topic string, key []byte) (version string, ok bool) {
	return b.Keys.TryVersion(topic, key)
}
