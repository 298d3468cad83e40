package catalog

import (
	"maps"
	"strconv"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/status"
)

// levelAttribute is the node attribute that holds the feature level. It has the reserved prefix, so it cannot
// collide with a user's attribute. Nodes of the first release treat it as an ordinary one.
const levelAttribute = reserved + ".level"

// WithLevel returns attrs plus a feature level, without modifying attrs. If attrs is already at
// MaxAttributes, the level is omitted and the cluster stays at feature.Floor.
func WithLevel(attrs map[string]string, level feature.Level) map[string]string {
	if len(attrs) >= MaxAttributes {
		return attrs
	}
	all := maps.Clone(attrs)
	if all == nil {
		all = map[string]string{}
	}
	all[levelAttribute] = strconv.Itoa(int(level))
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

// KafkaListener is one of the two listeners for Kafka clients that a node may have.
type KafkaListener uint8

const (
	// KafkaMain is the listener of the setting kafka.
	KafkaMain KafkaListener = iota
	// KafkaExternal is for clients that reach the nodes under other addresses.
	KafkaExternal
)

// kafkaAttributes hold the addresses at which Kafka clients reach a node. They are attributes and not fields of Node, because
// a node registers before it knows whether the other nodes could read a newer catalog format.
var kafkaAttributes = [...]string{KafkaMain: reserved + ".kafka", KafkaExternal: reserved + ".kafka-external"}

// Register returns a copy of attrs that holds the listener's address.
func (l KafkaListener) Register(attrs map[string]string, address string) (map[string]string, error) {
	if !isAddress(address) {
		return nil, status.New(status.InvalidArgument, "the Kafka address %s is not HOST:PORT", quote(address))
	}
	if len(attrs) >= MaxAttributes-1 { // keep one slot for the feature level
		return nil, status.New(status.InvalidArgument, "the node has too many attributes to register a Kafka address: remove one")
	}
	all := map[string]string{kafkaAttributes[l]: address}
	maps.Copy(all, attrs)
	return all, nil
}

// Kafka returns the address of one of the node's Kafka listeners, or "" if the node does not have it.
func (n *Node) Kafka(l KafkaListener) string { return n.Attrs[kafkaAttributes[l]] }

// Level returns the feature level that the node's latest process advertised, or 1 if it advertised none.
func (n *Node) Level() feature.Level {
	level, err := strconv.ParseUint(n.Attrs[levelAttribute], 10, 32)
	if err != nil {
		return 1
	}
	return max(feature.Level(level), 1)
}

// BelowFloor reports whether the node is a member whose latest process did not advertise feature.Floor or more.
func (n *Node) BelowFloor() bool { return !n.Lost && !n.Level().Includes(feature.Floor) }

// UserAttrs returns a copy of the node's attributes without the internal ones.
func (n *Node) UserAttrs() map[string]string {
	attrs := maps.Clone(n.Attrs)
	delete(attrs, levelAttribute)
	delete(attrs, exposedAttribute)
	for _, name := range kafkaAttributes {
		delete(attrs, name)
	}
	return attrs
}

// Level returns the cluster's feature level: the minimum over this build and all nodes that are not lost.
//
// It is never below feature.Floor. The catalog lists a lower level for a node that has not run since an older release stopped, but
// that node can only return with a newer program.
func (s *State) Level() feature.Level {
	level := feature.Latest
	for _, n := range s.nodes {
		if !n.Lost {
			level = min(level, n.Level())
		}
	}
	return max(level, feature.Floor)
}
