package membership

import (
	"context"
	"sync"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/network/peer"
	"github.com/quirelog/quire/status"
)

// The releases up to feature.Floor announce no level in their handshake. What tells the floor from the releases before it is that
// it has rpc.HoldAppends.

// announcedLevel returns the level for this node's handshakes. A test that runs it at the floor gets the handshake of that release.
func (c *Cluster) announcedLevel() feature.Level {
	if feature.Floor.Includes(c.cfg.Level) {
		return 0
	}
	return c.cfg.Level
}

// probeFloor returns the process that responds at addr, and reports whether it is below the floor.
func (c *Cluster) probeFloor(addr string) (r peer.Remote, old bool, err error) {
	ctx, cancel := context.WithTimeout(c.Context, probeTimeout)
	defer cancel()
	cfg := c.peerConfig()
	cfg.Admit = func(theirs peer.Remote) error {
		r = theirs
		return nil
	}
	_, err = peer.Ask(ctx, cfg, addr, peer.Message{Type: rpc.HoldAppends.Number})
	if !r.Process.IsZero() && status.CodeOf(err) == status.ProtocolViolation {
		return r, true, nil
	}
	return r, false, err
}

// probedStore holds the result of probeFloor for the last process of a store that has responded. Its lock is held during a probe,
// because a second one would close the connection of the first.
type probedStore struct {
	sync.Mutex
	process ident.Incarnation
	old     bool
}

// probeProcess reports whether the process r is below the floor. It fails with unavailable unless r responds at addr.
func (c *Cluster) probeProcess(r peer.Remote, addr string) (old bool, err error) {
	if c.announcedLevel() == 0 { // two such nodes would probe each other's probes
		return false, nil
	}
	entry, _ := c.probed.LoadOrStore(r.Store, new(probedStore))
	last := entry.(*probedStore)
	last.Lock()
	defer last.Unlock()
	if last.process == r.Process {
		return last.old, nil
	}
	found, old, err := c.probeFloor(addr)
	switch {
	case err != nil:
		return false, status.New(status.Unavailable, "cannot ask node %s for its version: %s", r.Name, err.Error())
	case found.Process != r.Process:
		return false, status.New(status.Unavailable, "cannot ask node %s for its version: another process responds at %s", r.Name, addr)
	}
	last.process, last.old = r.Process, old
	return old, nil
}

// reportsDeclining returns whether this node's lease renewals say that it declines leaders. A node at the floor would ignore that.
func (m *Members) reportsDeclining() bool {
	return m.DeclinesLeaders(m.self) && m.Level().Has(feature.PlannedMoves)
}
