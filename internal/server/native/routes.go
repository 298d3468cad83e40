package native

import (
	"maps"
	"slices"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/base/backoff"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

const (
	// routeCheckInterval is how often a connection's requests for one subject make the broker look up where they belong.
	routeCheckInterval = 100 * time.Millisecond
	// maxRouteRepeat is the longest interval at which an unchanged route to other nodes is sent again. The client may have
	// dropped it, or replaced it with the outdated one of another broker.
	maxRouteRepeat = 5 * time.Second
	// maxRouteSubjects limits the subjects that are tracked for one connection. Further ones get no routes until others have
	// been unused for routeSubjectLifetime.
	maxRouteSubjects     = 1024
	routeSubjectLifetime = 30 * time.Second
)

// routeSchedule decides when a connection is sent a Route frame. Only the connection's reader uses it.
//
// Comparing each request with its range's leader would cost a lookup for every request. The schedule instead samples each
// subject, and sends its route if that has changed.
type routeSchedule struct {
	// subjects is indexed by a hash, so that it retains no names. A collision only causes extra frames or delays one.
	subjects map[uint64]sentRoute
	swept    time.Time
}

// sentRoute is the state of one subject.
type sentRoute struct {
	checked, sent time.Time
	digest        uint64
	repeatAfter   time.Duration
}

// due reports whether the route of a subject should be looked up now.
func (s *routeSchedule) due(subject uint64, now time.Time) bool {
	if r, ok := s.subjects[subject]; ok {
		return now.Sub(r.checked) >= routeCheckInterval
	}
	if len(s.subjects) == maxRouteSubjects && now.Sub(s.swept) >= routeSubjectLifetime {
		s.swept = now
		maps.DeleteFunc(s.subjects, func(_ uint64, r sentRoute) bool { return now.Sub(r.checked) >= routeSubjectLifetime })
	}
	return len(s.subjects) < maxRouteSubjects
}

// found records the result of a lookup that was due, and reports whether to send it. remote is true if the route names
// another node.
func (s *routeSchedule) found(subject, digest uint64, remote bool, now time.Time) (send bool) {
	r := s.subjects[subject]
	if r.digest != digest {
		r = sentRoute{digest: digest}
	}
	if send = r.sent.IsZero() || remote && now.Sub(r.sent) >= r.repeatAfter; send {
		r.sent, r.repeatAfter = now, backoff.Policy{Min: 2 * routeCheckInterval, Max: maxRouteRepeat}.Next(r.repeatAfter)
	}
	if r.checked = now; s.subjects == nil {
		s.subjects = map[uint64]sentRoute{}
	}
	s.subjects[subject] = r
	return send
}

// adviseRoute tells the client which nodes serve requests like the one that it has just sent, if that is due. Only the
// connection's reader may call it, before the topic's name in the request is resolved.
func (c *conn) adviseRoute(request wire.Message) {
	if c.routes == nil {
		return
	}
	subject, ok := wire.SubjectOf(request)
	if !ok {
		return
	}
	key, now := xxh3.HashStringSeed(subject.Topic, uint64(subject.Kind)), time.Now()
	if subject.Name != "" {
		key = xxh3.HashStringSeed(subject.Name, key)
	}
	if !c.routes.due(key, now) {
		return
	}
	spans, ok := c.session.Locate(subject)
	if !ok {
		return
	}
	m := routeMessage(subject, spans)
	encoded, _ := m.MarshalVT() // cannot fail
	remote := slices.ContainsFunc(m.Nodes, func(n *quirev1.RouteNode) bool { return n.Id != c.srv.node })
	if c.routes.found(key, xxh3.Hash(encoded), remote, now) {
		_ = c.out.add(wire.TypeRoute, 0, m, nil, 0, nil) // too small to fail
	}
}

// routeMessage converts spans to a message. A route that exceeds the protocol's limits names no node.
func routeMessage(subject wire.Subject, spans []api.RouteSpan) *quirev1.Route {
	m := &quirev1.Route{Kind: subject.Kind, Topic: subject.Topic, Name: subject.Name}
	var nodes []api.RouteNode
	for i, span := range spans {
		owner := slices.Index(nodes, span.Node)
		if owner < 0 {
			owner, nodes = len(nodes), append(nodes, span.Node)
		}
		if m.Owners = append(m.Owners, uint32(owner)); i > 0 {
			m.Cuts = append(m.Cuts, uint64(span.First))
		}
	}
	if len(spans) > wire.MaxRouteSpans || len(nodes) > wire.MaxBrokers {
		return routeMessage(subject, nil)
	}
	for _, n := range nodes {
		if len(n.Listen) > wire.MaxAddr {
			n.Listen = ""
		}
		m.Nodes = append(m.Nodes, &quirev1.RouteNode{Id: n.Store.String(), Address: n.Listen})
	}
	return m
}

// admitRoute returns an error if the server should refuse a connection that a client has opened to reach the given node.
// The client can do without it, so it may not take the capacity that main connections need.
func (s *Server) admitRoute(node string) error {
	if node != s.node {
		return status.New(status.Unavailable, "the advertised address of node %.64s leads to a different node", node)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.conns) > s.cfg.MaxConnections/2 {
		s.metrics.limit(limitConnections)
		return status.New(status.LimitReached, "the broker has used half of its %d connections, and accepts no more routes", s.cfg.MaxConnections)
	}
	return nil
}
