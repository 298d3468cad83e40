package client

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

const (
	// maxRoutes limits a client's routes, including those that are being dialed.
	maxRoutes = 16
	// routeIdleTimeout is how often routes are checked for use. One that has carried no request since the previous check is closed.
	routeIdleTimeout = 30 * time.Second
)

// router sends requests directly to the nodes that serve them, over additional connections called routes.
//
// A route is only a shortcut, because every broker forwards what it cannot serve. So no request waits for one: it uses the
// main connection unless a route is open and healthy. A route is dialed in the background, by the first request that could have
// used it. A client that makes a single request therefore opens none.
type router struct {
	// main is the link of the client's main connection.
	main *link

	mu    sync.Mutex
	table routeTable
	// cluster is the ID of the cluster that table and routes belong to.
	cluster string
	// routes has a nil value while a node is being dialed.
	routes map[routeNode]*conn
	// closed counts the routes that have ended.
	closed int
}

// destination is what decides the node for a request. The zero value stands for the main connection.
type destination struct {
	subject wire.Subject
	at      ident.Position
}

// pick returns the connection for a request: a route if a usable one leads to the node that serves it, and otherwise main.
func (r *router) pick(main *conn, to destination) *conn {
	if main.node == "" || to.subject.Kind == quirev1.Route_KIND_UNSPECIFIED {
		return main
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	n := r.table.owner(to.subject, to.at)
	if n == nil || n.id == main.node || n.addr == "" || main.cluster != r.cluster || r.table.avoids(*n, time.Now()) {
		return main
	}
	cn, known := r.routes[*n]
	if !known && len(r.routes) < maxRoutes {
		if n := *n; r.main.tasks.Go(func() { r.serve(n, main.cluster) }) {
			r.routes[n] = nil
		}
	}
	if cn == nil || cn.broken() || cn.degraded.Load() || cn.silent.Load() {
		return main
	}
	return cn
}

// learn stores a route that a broker has sent on the given connection.
func (r *router) learn(from *conn, m *quirev1.Route) {
	main := r.main.current()
	if main == nil || main.cluster != from.cluster {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.cluster != main.cluster {
		// The address that was passed to Dial now leads to another cluster. The routes to the old one close when they are idle.
		r.cluster, r.table = main.cluster, routeTable{}
	}
	r.table.learn(m, main.node)
}

// noteFailure avoids a route for a while if its broker could not serve a request. The broker may be cut off from its cluster,
// so the retry must go through the main connection, which is known to fail over.
func (r *router) noteFailure(cn *conn, err error) {
	if cn.route == nil || !isUnavailable(err) && status.CodeOf(err) != status.StoreFailed {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.table.fail(*cn.route, time.Now())
}

// noteChange drops the routes of a topic that a request has created, altered, trimmed or deleted. The next request then goes
// to the broker that made the change, and not to one that may be about to learn of it.
func (r *router) noteChange(request wire.Message) {
	var topic string
	switch m := request.(type) {
	case *quirev1.CreateTopicRequest:
		topic = m.Name
	case *quirev1.AlterTopicRequest:
		topic = m.Name
	case *quirev1.DeleteTopicRequest:
		topic = m.Name
	case *quirev1.TrimTopicRequest:
		topic = m.Topic
	default:
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.table.forgetTopic(topic)
}

// open returns the open routes, and whether there has never been another.
func (r *router) open() (routes []*conn, all bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, cn := range r.routes {
		if cn != nil {
			routes = append(routes, cn)
		}
	}
	return routes, r.closed == 0
}

// errRouteIdle ends a route that is no longer used.
var errRouteIdle = errors.New("the connection was idle")

// serve dials a node, and serves the connection until it fails or is idle.
func (r *router) serve(n routeNode, cluster string) {
	cn, err := r.dial(n, cluster)
	if err == nil {
		r.mu.Lock()
		r.routes[n] = cn
		r.mu.Unlock()
		var idle sync.WaitGroup
		idle.Go(cn.endWhenIdle)
		cn.run(r.main.ctx)
		idle.Wait()
		err = cn.brokenBy(false)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if delete(r.routes, n); cn != nil {
		r.closed++
	}
	if !errors.Is(err, errRouteIdle) {
		r.table.fail(n, time.Now())
	}
}

// dial connects to a node. On the client's network, its advertised address may lead to any other process.
func (r *router) dial(n routeNode, cluster string) (*conn, error) {
	l := r.main
	g, err := dialBroker(l.ctx, l.cfg, n.addr, n.id, l.cfg.dialTimeout)
	if err != nil {
		return nil, err
	}
	if g.hello.Node != n.id || g.hello.GetBrokers().GetCluster() != cluster {
		_ = g.nc.Close()
		return nil, status.New(status.Unavailable, "the broker at %s is not the node that advertises this address", n.addr)
	}
	cn := newConn(g, l)
	cn.route, cn.learn = &n, func(*quirev1.Brokers) {}
	cn.onSuspect = func() { l.tasks.Go(func() { r.probe(cn) }) }
	return cn, nil
}

// probe closes a route if the broker of the main connection reports its node as dead; see link.probe.
func (r *router) probe(cn *conn) {
	main := r.main.current()
	if main == nil || !cn.probing.CompareAndSwap(false, true) {
		return
	}
	defer cn.probing.Store(false)
	ctx, cancel := context.WithTimeout(r.main.ctx, probeTimeout)
	defer cancel()
	if main.reportsDead(ctx, cn) {
		cn.end(status.New(status.Unavailable, "the cluster reports the broker at %s as down", cn.dialedAddr()))
	}
}

// endWhenIdle closes a route once it has carried no request for routeIdleTimeout. It returns when the connection has ended.
func (cn *conn) endWhenIdle() {
	ticks := time.NewTicker(routeIdleTimeout)
	defer ticks.Stop()
	for seen := uint64(helloID); ; {
		select {
		case <-ticks.C:
		case <-cn.ended:
			return
		}
		cn.mu.Lock()
		if cn.lastID == seen && len(cn.waiting) == 0 {
			cn.endLocked(errRouteIdle)
		}
		seen = cn.lastID
		cn.mu.Unlock()
	}
}
