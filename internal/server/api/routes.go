package api

import (
	"github.com/quirelog/quire/internal/broker/roster"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

type (
	// RouteNode is a node and its advertised addresses.
	RouteNode = roster.Node
	// RouteSpan is a part of the keyspace, and the node that serves it.
	RouteSpan = roster.Span
)

// NodeID returns the ID by which routes name this node. It is empty on a single-node broker.
func (s *Service) NodeID() string {
	if s.cfg.Backend.Routes == nil {
		return ""
	}
	return s.cfg.Backend.Routes.Self().String()
}

// ClusterID returns the ID of the broker's cluster, "standalone" for a single-node broker, or "" if it has not joined yet.
func (s *Service) ClusterID() string {
	if id := s.clusterID.Load(); id != nil {
		return *id
	}
	id := "standalone"
	if s.cfg.Backend.Roster != nil {
		if brokers, changed := s.Brokers(); changed != nil {
			id = brokers.Cluster
		}
	}
	if id != "" {
		s.clusterID.Store(&id)
	}
	return id
}

// MayRoute reports whether the client should be told which nodes serve its requests.
//
// A client whose quota applies to each broker stays with the broker that it has chosen. Otherwise the clients of one
// account would gather at a leader and share that broker's limit, and their extra connections could lock others out.
func (s *Session) MayRoute() bool { return s.backend.Routes != nil && !s.meter.LimitsEachBroker() }

// Locate returns the nodes that serve a subject, in keyspace order, or none if all nodes serve it equally well. ok is
// false if this broker does not know them, or the client should not. Locate neither blocks nor writes to the audit log.
func (s *Session) Locate(subject wire.Subject) (spans []RouteSpan, ok bool) {
	if !s.MayRoute() || !s.mayRequest(subject) {
		return nil, false
	}
	subject.Topic = s.who.Resolve(subject.Topic)
	return s.backend.Routes.Locate(subject)
}

// mayRequest reports whether the client may make any request of a subject. A route reveals that its topic, group or queue exists.
func (s *Session) mayRequest(subject wire.Subject) bool {
	switch subject.Kind {
	case quirev1.Route_KIND_LEADER:
		return s.allows(MayWrite, subject.Topic) || s.allows(MayRead, subject.Topic)
	case quirev1.Route_KIND_REPLICA:
		return s.allows(MayRead, subject.Topic)
	}
	return s.allows(MayShare, subject.Topic)
}
