package api

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/base/tasks"
)

// outOfServiceGrace is how long a connection may stay open on a node that is out of service. Most requests that the node
// cannot serve have failed with the cause by then.
const outOfServiceGrace = 4 * time.Second

// OutOfService reports whether the cluster has taken this node out of service. A server then closes a connection after
// an error, so that a client behind a load balancer reaches another node.
func (s *Service) OutOfService() bool { return s.cfg.Backend.State.CheckInService() != nil }

// ShedConnections closes HTTP and Redis connections while this node is out of service, until ctx is done. A request that
// is blocked in a system call on a hung disk can neither fail nor be canceled, so nothing else would release its client.
// Native clients leave when they are told that the node is degraded.
func (s *Service) ShedConnections(ctx context.Context) {
	inService := time.Now()
	for range tasks.Every(ctx, time.Second) {
		if !s.OutOfService() {
			inService = time.Now()
		} else if time.Since(inService) >= outOfServiceGrace {
			for _, c := range s.clients.toShed() {
				c.info.Close()
			}
		}
	}
}

func (all *Clients) toShed() (old []*Connection) {
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, c := range all.open {
		if c.info.Protocol != Native && time.Since(c.connected) >= outOfServiceGrace {
			old = append(old, c)
		}
	}
	return old
}
