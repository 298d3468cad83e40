package catalog

import (
	"maps"
	"strconv"
	"time"
)

// Level is the newest set of formats and requests that this code knows. Level 1 is that of
// the first release. Each node says its level in an attribute, which a node of level 1 takes
// like any other. What a lower level cannot read, or would pass over, is neither stored nor
// sent before all nodes have said that they know it.
const Level = 4

// levelAttribute begins with what users' names may not begin with.
const levelAttribute = reserved + ".level"

// WithLevel gives the attributes of a node with the level of this code. Where there is no
// room for one more it is left out, and the cluster stays at level 1.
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

// exposedAttribute says that a node is open to the network.
const exposedAttribute = reserved + ".exposed"

// WithExposed gives the attributes of a node that others reach without TLS and without a login.
func WithExposed(attrs map[string]string) map[string]string {
	all := maps.Clone(attrs)
	if all == nil {
		all = map[string]string{}
	}
	if len(all) < MaxAttributes-1 { // the level is worth more
		all[exposedAttribute] = "yes"
	}
	return all
}

// Exposed says whether others reach the node without TLS and without a login.
func (n *Node) Exposed() bool { return n.Attrs[exposedAttribute] != "" }

// Level is what the node's last process has said.
func (n *Node) Level() int {
	level, err := strconv.Atoi(n.Attrs[levelAttribute])
	if err != nil || level < 1 {
		return 1
	}
	return level
}

// Described are the attributes that people gave the node.
func (n *Node) Described() map[string]string {
	attrs := maps.Clone(n.Attrs)
	delete(attrs, levelAttribute)
	delete(attrs, exposedAttribute)
	return attrs
}

// Level is the one that all nodes have which may come back.
func (s *State) Level() int {
	level := Level
	for _, n := range s.nodes {
		if !n.Lost {
			level = min(level, n.Level())
		}
	}
	return level
}

// Level is the one that all nodes must have before a topic has these settings.
func (s Settings) Level() int {
	if s.DuplicateWindow > time.Hour { // the maximum below level 4
		return 4
	}
	switch sinceSettings(s) {
	case 7:
		return 3
	case 6:
		return 2
	}
	return 1
}
