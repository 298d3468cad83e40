package client

import (
	"maps"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/backoff"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

const (
	// maxRouteSubjects limits the topics, groups and queues in a routeTable.
	maxRouteSubjects = 1024
	// maxFailedNodes limits the nodes for which a routeTable remembers a backoff.
	maxFailedNodes = 4 * wire.MaxBrokers
	// minRoutePause and maxRoutePause bound the time for which a node is avoided after a failure.
	minRoutePause = time.Second
	maxRoutePause = time.Minute
)

// routeNode is a node's ID and the address that it advertises.
type routeNode struct{ id, addr string }

// routeTable decides which node should receive a request. It is pure: time is an input, and it knows no connections. The zero
// value is empty.
type routeTable struct {
	subjects map[wire.Subject]*placement
	failed   map[routeNode]nodeBackoff
}

// placement maps the keyspace of one subject to nodes. owners has one more element than cuts.
type placement struct {
	cuts   []uint64
	owners []*routeNode
	// used is set by each lookup, and cleared when the full table looks for entries to drop.
	used bool
}

// nodeBackoff is the time until which a node is avoided, and the length of that pause.
type nodeBackoff struct {
	until time.Time
	pause time.Duration
}

// learn replaces the placement of a subject. main is the ID of the node to which requests go without a route. A malformed route
// is treated like one that names no node, because requests succeed without it.
func (t *routeTable) learn(m *quirev1.Route, main string) {
	subject := wire.Subject{Kind: m.Kind, Topic: m.Topic, Name: m.Name}
	delete(t.subjects, subject)
	if !isValidRoute(m) || len(m.Nodes) == 1 && m.Nodes[0].Id == main || !t.makeRoom() {
		return
	}
	nodes := make([]routeNode, len(m.Nodes))
	for i, n := range m.Nodes {
		nodes[i] = routeNode{n.Id, n.Address}
	}
	p := &placement{cuts: m.Cuts, used: true}
	for _, i := range m.Owners {
		p.owners = append(p.owners, &nodes[i])
	}
	if t.subjects == nil {
		t.subjects = map[wire.Subject]*placement{}
	}
	t.subjects[subject] = p
}

func isValidRoute(m *quirev1.Route) bool {
	const maxNames = 2 << 10
	return len(m.Owners) == len(m.Cuts)+1 && len(m.Owners) <= wire.MaxRouteSpans && slices.IsSorted(m.Cuts) &&
		len(m.Nodes) <= wire.MaxBrokers && uint64(slices.Max(m.Owners)) < uint64(len(m.Nodes)) && len(m.Topic)+len(m.Name) <= maxNames &&
		!slices.ContainsFunc(m.Nodes, func(n *quirev1.RouteNode) bool {
			return n.Id == "" || len(n.Id) > wire.MaxAddr || len(n.Address) > wire.MaxAddr
		})
}

// makeRoom reports whether another subject fits. A full table first drops the subjects that were not used since it was last full.
func (t *routeTable) makeRoom() bool {
	if len(t.subjects) >= maxRouteSubjects {
		maps.DeleteFunc(t.subjects, func(_ wire.Subject, p *placement) bool {
			unused := !p.used
			p.used = false
			return unused
		})
	}
	return len(t.subjects) < maxRouteSubjects
}

// owner returns the node that serves a position of a subject, or nil if there is no route.
func (t *routeTable) owner(subject wire.Subject, at ident.Position) *routeNode {
	p := t.subjects[subject]
	if p == nil {
		return nil
	}
	p.used = true
	span, begins := slices.BinarySearch(p.cuts, uint64(at))
	if begins {
		span++
	}
	return p.owners[span]
}

// forgetTopic drops the routes of a topic, and of its groups and queues.
func (t *routeTable) forgetTopic(topic string) {
	maps.DeleteFunc(t.subjects, func(s wire.Subject, _ *placement) bool { return s.Topic == topic })
}

// fail starts a pause in which a node is avoided. The pause doubles with each failure, and starts over once the node has gone
// without one for the longest pause. Failures during a pause do not count, because many requests fail together.
func (t *routeTable) fail(n routeNode, now time.Time) {
	if t.avoids(n, now) {
		return
	}
	maps.DeleteFunc(t.failed, func(_ routeNode, b nodeBackoff) bool { return now.Sub(b.until) > maxRoutePause })
	if t.failed == nil || len(t.failed) >= maxFailedNodes {
		t.failed = map[routeNode]nodeBackoff{}
	}
	pause := backoff.Policy{Min: minRoutePause, Max: maxRoutePause}.Next(t.failed[n].pause)
	t.failed[n] = nodeBackoff{now.Add(pause), pause}
}

// avoids reports whether a node's pause is still running.
func (t *routeTable) avoids(n routeNode, now time.Time) bool { return now.Before(t.failed[n].until) }
