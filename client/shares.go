package client

import (
	"context"
	"iter"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// TopicShare is a rule by which a tenant lets another tenant read its topics. An identity in the reading tenant
// also needs a permission rule for those topics, such as "read:acme/default/orders", and must use their full
// names.
type TopicShare struct {
	// Topic is a topic name, or a prefix that ends in *. A short name refers to the client's own tenant.
	Topic string
	// Reader is the tenant that may read the topics.
	Reader string
}

// ShareTopic adds a share. It requires an administrator of the cluster or of the tenant that owns the topics.
func (a *Admin) ShareTopic(ctx context.Context, s TopicShare) error {
	_, err := a.access(ctx, &quirev1.AccessRequest{Action: quirev1.AccessRequest_ACTION_SHARE, Topic: s.Topic, Tenant: s.Reader}, "sharing "+s.Topic)
	return err
}

// UnshareTopic removes a share. The reader's affected clients are disconnected within a second.
func (a *Admin) UnshareTopic(ctx context.Context, s TopicShare) error {
	_, err := a.access(ctx, &quirev1.AccessRequest{Action: quirev1.AccessRequest_ACTION_UNSHARE, Topic: s.Topic, Tenant: s.Reader}, "unsharing "+s.Topic)
	return err
}

// TopicShares returns an iterator over all shares, with full topic names. A tenant's administrator gets only those
// from and to its tenant. The iteration stops after an error.
func (a *Admin) TopicShares(ctx context.Context) iter.Seq2[TopicShare, error] {
	return onePage(ctx, func(ctx context.Context) ([]TopicShare, error) {
		m, err := a.access(ctx, &quirev1.AccessRequest{Action: quirev1.AccessRequest_ACTION_LIST_SHARES}, "listing shared topics")
		var list []TopicShare
		for _, s := range m.GetShares() {
			list = append(list, TopicShare{Topic: s.Topic, Reader: s.Reader})
		}
		return list, err
	})
}
