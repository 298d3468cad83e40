package coordinator_test

import (
	"cmp"
	"sync"
	"testing"
	"testing/synctest"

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

// beforeRuns is the feature level of the last release that stored each delayed record under a key of its own.
const beforeRuns = 7

// testsBeforeRuns holds the tests that have called withoutRuns.
var testsBeforeRuns sync.Map

// withoutRuns gives the level beforeRuns to all brokers that openAs opens for t.
func withoutRuns(t testing.TB) {
	testsBeforeRuns.Store(t, true)
	t.Cleanup(func() { testsBeforeRuns.Delete(t) })
}

func hostFor(t testing.TB, b *node.Broker) *host {
	h := hostOf(b)
	if _, old := testsBeforeRuns.Load(t); old {
		h.level = beforeRuns
	}
	return h
}

// startCoordinator starts a coordinator beside the broker's own.
func startCoordinator(b coordinator.Broker, cfg coordinator.Config) *coordinator.Coordinator {
	c := coordinator.New(b, cfg)
	c.Start()
	return c
}

// withAndWithoutRuns runs f in simulated time, once at the latest feature level and once after withoutRuns.
func withAndWithoutRuns(t *testing.T, f func(*testing.T)) {
	t.Run("with runs", func(t *testing.T) { synctest.Test(t, f) })
	t.Run("without runs", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			withoutRuns(t)
			f(t)
		})
	})
}
