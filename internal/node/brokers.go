package node

import "github.com/quirelog/quire/internal/catalog"

// Brokers says where clients reach the brokers of a cluster. Addresses are
// host:port.
type Brokers struct {
	// Cluster is the identity of the cluster; empty for a broker that is alone.
	Cluster string
	// Self is this broker; empty if it does not know how clients see it.
	Self string
	// Others are the other ones, the most useful first. Clients are told 64.
	Others []string
}

// Brokers gives the brokers of the cluster, and a channel that is closed when they have
// changed. A broker that is alone has no such channel.
func (b *Broker) Brokers() (Brokers, <-chan struct{}) {
	if b.cluster == nil {
		return Brokers{}, nil
	}
	changed := b.news.Watch()
	var list Brokers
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
