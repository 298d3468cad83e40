package coordinator_test

import (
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
}

func hostOf(b *node.Broker) *host { return &host{b.Host, b.Topics, b.Keys, b} }

// startCoordinator starts a coordinator beside the broker's own.
func startCoordinator(b coordinator.Broker, cfg coordinator.Config) *coordinator.Coordinator {
	c := coordinator.New(b, cfg)
	c.Start()
	return c
}
