package native

import (
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/server/api"
)

// roster holds the broker addresses advertised to clients, and the clients that receive updates. Frames are
// queued under mu, so that a client never receives an older list after a newer one.
type roster struct {
	mu      sync.Mutex
	brokers *quirev1.Brokers // nil for a standalone broker
	clients map[*conn]struct{}
}

// sendHello queues the handshake response with the current broker list. If the client accepts unsolicited
// frames, it also registers the connection for updates to that list.
func (r *roster) sendHello(c *conn, id uint64, m *quirev1.HelloResponse, notices bool) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if notices {
		r.clients[c] = struct{}{}
	}
	m.Brokers = r.brokers
	return c.out.add(wire.TypeHelloResponse, id, m, nil, 0, nil)
}

func (r *roster) remove(c *conn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.clients, c)
}

// update stores the broker list and, if it has changed, sends it to the registered clients.
func (r *roster) update(b api.Brokers) {
	m := brokersMessage(b)
	r.mu.Lock()
	defer r.mu.Unlock()
	if m == nil || proto.Equal(m, r.brokers) {
		return
	}
	r.brokers = m
	for c := range r.clients {
		_ = c.out.add(wire.TypeBrokers, 0, m, nil, 0, nil) // too small to fail
	}
}

// brokersMessage converts b to a message, dropping addresses that exceed the protocol's limits. It returns nil
// for a standalone broker.
func brokersMessage(b api.Brokers) *quirev1.Brokers {
	if b.Cluster == "" {
		return nil
	}
	m := &quirev1.Brokers{Cluster: b.Cluster, Degraded: b.Degraded}
	if len(b.Self) <= wire.MaxAddr {
		m.Self = b.Self
	}
	for _, addr := range b.Others {
		if len(m.Others) < wire.MaxBrokers && addr != "" && len(addr) <= wire.MaxAddr {
			m.Others = append(m.Others, addr)
		}
	}
	return m
}

// announce sends changes of the broker list to clients until the server shuts down.
func (s *Server) announce() {
	for {
		brokers, changed := s.service.Brokers()
		s.roster.update(brokers)
		select {
		case <-changed:
		case <-s.accepting.Done():
			return
		}
	}
}
