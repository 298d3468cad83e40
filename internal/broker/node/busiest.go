package node

import (
	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/broker/balancer"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// addBusiestTopics adds the load of the ranges that this node leads to its usage.
func (b *Broker) addBusiestTopics(u *quirev1.NodeUsage) {
	if !b.Level().Has(feature.BusiestTopics) {
		return
	}
	for _, l := range b.balancer.Busiest() {
		u.BusiestTopics = append(u.BusiestTopics, &quirev1.TopicLoad{Topic: l.Topic, BytesPerSecond: l.Rate, HotKey: l.HotKey})
	}
}

// busiestTopics merges the rankings of the nodes. It returns nil only if the feature level is too low.
func (b *Broker) busiestTopics(nodes []*quirev1.NodeUsage) []balancer.TopicLoad {
	if !b.Level().Has(feature.BusiestTopics) {
		return nil
	}
	var loads []balancer.TopicLoad
	for _, n := range nodes {
		for _, l := range n.BusiestTopics {
			loads = append(loads, balancer.TopicLoad{Topic: l.Topic, Rate: l.BytesPerSecond, HotKey: l.HotKey})
		}
	}
	return append([]balancer.TopicLoad{}, balancer.Rank(loads)...)
}
