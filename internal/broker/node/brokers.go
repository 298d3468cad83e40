package node

import "github.com/quirelog/quire/internal/metadata/catalog"

// Brokers lists the client addresses of a cluster's brokers, as host:port.
type Brokers struct {
	// Cluster is the cluster ID. It is empty on a single-node broker.
	Cluster string
	// Self is this broker's address, or empty if it is not known.
	Self string
	// Others are the addresses of the other brokers. Clients receive at most the first 64.
	Others []string
	// Degraded is set if clients should prefer another broker; see membership.Members.Degraded.
	Degraded bool
}

// Brokers returns the cluster's brokers and a channel that is closed when they change. The channel is nil on a
// single-node broker.
func (b *Broker) Brokers() (Brokers, <-chan struct{}) {
	if b.cluster == nil {
		return Brokers{}, nil
	}
	changed := b.brokersChanged.Watch()
	list := Brokers{Degraded: b.members.Degraded()}
	b.control.ViewRoot(func(s *catalog.State) {
		if id := s.Cluster(); !id.IsZero() {
			list.Cluster = id.String()
		}
		for _, n := range s.Nodes() {
			switch {
			case n.Lost || n.Listen == "":
			case n.Store == b.owner.Store:
				list.Self = n.Listen
			default:
				list.Others = append(list.Others, n.Listen)
			}
		}
	})
	return list, changed
}
