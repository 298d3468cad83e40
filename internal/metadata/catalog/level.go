package catalog

import (
	"maps"
	"strconv"
	"time"
)

// Level is the feature level of this build: the newest set of formats and requests that it supports. The first
// release is level 1. Each node advertises its level in an attribute, which level 1 nodes treat as an ordinary
// attribute. Data that a lower level would reject or ignore is neither stored nor sent until all nodes
// advertise support for it.
const Level = 9

// levelAttribute is the node attribute that holds the feature level. It has the reserved prefix, so it cannot
// collide with a user's attribute.
const levelAttribute = reserved + ".level"

// WithLevel returns attrs plus this build's feature level, without modifying attrs. If attrs is already at
// MaxAttributes, the level is omitted and the cluster stays at level 1.
func WithLevel(attrs map[string]string) map[string]string {
	if len(attrs) >= MaxAttributes {
		return attrs
	}
	all := maps.Clone(attrs)
	if all == nil {
		all = map[string]string{}
	}
	all[levelAttribute] = strconv.Itoa(Level)
	return all
}

// exposedAttribute marks a node that is reachable over the network without TLS or authentication.
const exposedAttribute = reserved + ".exposed"

// WithExposed returns a copy of attrs that marks the node as reachable without TLS or authentication, if there
// is space for the attribute.
func WithExposed(attrs map[string]string) map[string]string {
	all := maps.Clone(attrs)
	if all == nil {
		all = map[string]string{}
	}
	if len(all) < MaxAttributes-1 { // keep one slot for the feature level
		all[exposedAttribute] = "yes"
	}
	return all
}

// Exposed reports whether the node is reachable over the network without TLS or authentication.
func (n *Node) Exposed() bool { return n.Attrs[exposedAttribute] != "" }

// Level returns the feature level that the node's latest process advertised, or 1 if it advertised none.
func (n *Node) Level() int {
	level, err := strconv.Atoi(n.Attrs[levelAttribute])
	if err != nil || level < 1 {
		return 1
	}
	return level
}

// UserAttrs returns a copy of the node's attributes without the internal ones.
func (n *Node) UserAttrs() map[string]string {
	attrs := maps.Clone(n.Attrs)
	delete(attrs, levelAttribute)
	delete(attrs, exposedAttribute)
	return attrs
}

// Level returns the cluster's feature level: the minimum over this build and all nodes that are not lost.
func (s *State) Level() int {
	level := Level
	for _, n := range s.nodes {
		if !n.Lost {
			level = min(level, n.Level())
		}
	}
	return level
}

// CacheSettingsLevel is the cluster feature level that the settings compact-after and when-full require.
const CacheSettingsLevel = 9

// Level returns the cluster feature level that these settings require.
func (s Settings) Level() int {
	if minSettingsVersion(s) == 10 {
		return CacheSettingsLevel
	}
	if s.Tiered() {
		return TierLevel
	}
	if s.DuplicateWindow > time.Hour { // brokers below level 4 allow at most one hour
		return 4
	}
	switch minSettingsVersion(s) {
	case 7:
		return 3
	case 6:
		return 2
	}
	return 1
}
