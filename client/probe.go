package client

import (
	"context"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

const (
	// probeTimeout limits how long the client asks another broker whether the current one is dead. It allows
	// time for the other brokers to elect a leader.
	probeTimeout = 5 * time.Second
	// probeInterval is the delay between status requests while the cluster has no leader.
	probeInterval = 200 * time.Millisecond
)

// probe asks another broker whether the cluster considers the broker behind cn dead. If so, it closes cn and
// switches to the broker that it asked.
//
// A partitioned broker still responds to pings and may take a long time to notice that it cannot serve
// requests, so only its peers can tell. A broker that is merely slow, or is the only one, is kept. At most one
// probe runs per link.
func (l *link) probe(cn *conn) {
	l.mu.Lock()
	busy := l.probing
	l.probing = true
	others := slices.DeleteFunc(slices.Clone(l.addrs.order), func(addr string) bool { return slices.Contains(cn.addrs, addr) })
	l.mu.Unlock()
	if busy {
		return
	}
	defer func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.probing = false
	}()
	if len(others) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(l.ctx, probeTimeout)
	defer cancel()
	g, err := l.dialOther(ctx, others, cn.advertisedAddr())
	if err != nil {
		return
	}
	other, err := l.adopt(g, nil)
	if err != nil {
		return
	}
	if other.reportsDead(ctx, cn) && l.replace(cn, other) {
		cn.end(&abandonedError{status.New(status.Unavailable, "the cluster reports the broker at %s as down", cn.dialedAddr())})
		return
	}
	other.end(closedError("probe connection"))
	if ctx.Err() != nil { // that broker may be cut off too, so the next probe asks another
		l.mu.Lock()
		l.addrs.deprioritize(other.addrs)
		l.mu.Unlock()
	}
}

// reportsDead asks the broker at the other end of cn whether the cluster considers the suspected broker dead.
func (cn *conn) reportsDead(ctx context.Context, suspect *conn) bool {
	for !suspect.broken() {
		var m quirev1.ClusterStatusResponse
		ask := newCall(&quirev1.ClusterStatusRequest{LivenessOnly: true}, &m, "checking the health of another broker")
		if _, err := ask.roundTrip(ctx, cn); err != nil {
			return false
		}
		if m.Led {
			return isNodeDead(m.Nodes, suspect.addrs)
		}
		tasks.Pause(ctx, probeInterval)
	}
	return false
}

// isNodeDead reports whether the node behind a connection is dead, given the dialed address and the one that its broker
// advertises. The latter counts if any node has it, because on the client's network an address can lead to another node. Several
// nodes may advertise the same address, such as [::]:4600, so it returns false if any matching node is alive.
func isNodeDead(nodes []*quirev1.Node, addrs []string) bool {
	for _, addr := range slices.Backward(addrs) {
		matching := slices.DeleteFunc(slices.Clone(nodes), func(n *quirev1.Node) bool { return addr == "" || n.Listen != addr })
		if len(matching) > 0 {
			return !slices.ContainsFunc(matching, (*quirev1.Node).GetAlive)
		}
	}
	return false
}

// replace makes the client use the given new connection instead of cn. It returns false if cn is no longer the
// current connection, or if a reconnect is in progress.
func (l *link) replace(cn, other *conn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conn != cn || l.running != nil {
		return false
	}
	l.addrs.deprioritize(cn.addrs)
	l.conn = other
	return true
}
