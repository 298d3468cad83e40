package coordinator_test

import (
	"cmp"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/broker/coordhost"
	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/topics"
)

// host is a real broker as its coordinator sees it. Tests embed it to replace some of its methods.
type host struct {
	*coordhost.Host
	Topics *topics.Manager
	Keys   *kv.Store
	node   *node.Broker
	// level, if not zero, replaces the feature level.
	level feature.Level
}

func hostOf(b *node.Broker) *host {
	return &host{Host: b.Host, Topics: b.Topics, Keys: b.Keys, node: b}
}

func (h *host) Level() feature.Level { return cmp.Or(h.level, h.Host.Level()) }

// startCoordinator starts a coordinator beside the broker's own.
func startCoordinator(b coordinator.Broker, cfg coordinator.Config) *coordinator.Coordinator {
	c := coordinator.New(b, cfg)
	c.Start()
	return c
}
