package node

import (
	"context"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/replication/leader"
)

// This file has the Broker methods that only delegate to topics.Manager, for the coordinator and package authz.

// Level returns the cluster's feature level.
func (b *Broker) Level() feature.Level { return b.Topics.Level() }

// RequireFeature returns an error unless all nodes support the given feature level. The string argument
// names the feature in the error message.
func (b *Broker) RequireFeature(f feature.Feature, what string) error {
	return b.Topics.RequireFeature(f, what)
}

// Produce appends a batch; see topics.Manager.Produce.
func (b *Broker) Produce(req topics.ProduceRequest, done func(leader.Result, error)) {
	b.Topics.Produce(req, done)
}

// MergeTopic merges two ranges of a topic; see topics.Manager.MergeTopic.
func (b *Broker) MergeTopic(ctx context.Context, name string) error {
	return b.Topics.MergeTopic(ctx, name)
}
