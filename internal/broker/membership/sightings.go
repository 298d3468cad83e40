package membership

import (
	"net"
	"slices"
	"sync"
	"time"
)

const (
	// convincingDials is the number of unauthenticated connections from nodes looking for a cluster member that
	// an empty node accepts as proof that a cluster exists. One is not enough: it could come from a joining
	// node that was stopped in the middle of its handshake.
	convincingDials = 3
	// invitationTimeout is how long an empty node without a join list, once a cluster has dialed it, waits for
	// that cluster to send the addresses at which it can join. Nodes below feature level 4 never send them.
	invitationTimeout = 5 * time.Second
)

// sightings holds the evidence that an empty node has seen of an existing cluster. Once the evidence is
// conclusive, the process never founds a cluster, even if the other nodes become unreachable.
type sightings struct {
	mu sync.Mutex
	// dials counts the connections from nodes that expected to find a cluster member at this address. last is
	// the time of the latest one, or the node's start time.
	last  time.Time
	dials int
	// since is when this node first saw evidence of an existing cluster, or zero if it has seen none. The field
	// named by holds the address of one of that cluster's nodes.
	since time.Time
	by    string
	// invited holds the member addresses that an existing cluster last sent to this node so that it can join.
	invited []string
}

// dialed records a connection by a node that is looking for a member of its cluster. It implements peer.Config.Sought.
func (s *sightings) dialed(from net.Addr, authenticated bool) {
	s.mu.Lock()
	s.last = time.Now()
	s.dials++
	convinced := authenticated || s.dials >= convincingDials
	s.mu.Unlock()
	if convinced {
		host, _, err := net.SplitHostPort(from.String()) // the dialer's port is ephemeral
		if err != nil {
			host = from.String()
		}
		s.saw(host)
	}
}

// saw records that the node at addr belongs to a cluster.
func (s *sightings) saw(addr string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.since.IsZero() {
		s.since, s.by = time.Now(), addr
	}
}

// cluster reports whether a cluster exists, and where it was seen.
func (s *sightings) cluster() (by string, exists bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.by, !s.since.IsZero()
}

// quietFor reports whether there has been no sign of a cluster for d.
func (s *sightings) quietFor(d time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.since.IsZero() && time.Since(s.last) >= d
}

// invite stores the peer addresses by which this node can join.
func (s *sightings) invite(addrs []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.invited = addrs
}

// invitations returns the member addresses that an existing cluster last sent to this node so that it can join.
func (s *sightings) invitations() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.invited)
}

// uninvited reports whether this node has detected an existing cluster but has timed out waiting for the
// addresses at which to join it.
func (s *sightings) uninvited() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.since.IsZero() && len(s.invited) == 0 && time.Since(s.since) >= invitationTimeout
}
