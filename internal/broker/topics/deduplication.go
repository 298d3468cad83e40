package topics

import (
	"github.com/quirelog/quire/internal/base/membudget"
	"github.com/quirelog/quire/internal/state/producers"
)

// chargeProducers keeps the memory of the range's deduplication state charged to Config.Deduplication. The leader replaces
// or drops that state on many occasions, so this runs at every unlock. The caller must hold the range lock.
func (m *rangeMemory) chargeProducers() {
	state := m.r.leader.Producers()
	if state == m.chargedProducers {
		return
	}
	if m.chargedProducers != nil {
		m.chargedProducers.SetAccount(nil)
	}
	if m.chargedProducers = state; state != nil {
		m.openAccount(state, liveProducers{m})
	}
}

// openAccount charges a deduplication state to the range's topic and tenant. Internal topics are exempt, so that groups,
// queues and transactions never depend on this memory. Their only producers are the brokers.
func (m *rangeMemory) openAccount(state *producers.State, user membudget.User) {
	if name := m.r.t.name; !name.IsInternal() {
		state.SetAccount(m.r.b.cfg.Deduplication.Open(name.Tenant, name.Short(), user))
	}
}

// liveProducers frees the deduplication memory of a range for other ranges. It implements membudget.User.
type liveProducers struct{ m *rangeMemory }

// Evict drops some message IDs or uploads, and reports whether it could.
func (p liveProducers) Evict() bool {
	part := p.m.r.lock()
	defer part.FlushAndUnlock()
	return p.m.chargedProducers != nil && p.m.chargedProducers.Evict()
}

// DropIdle drops the producers that have probably exited.
func (p liveProducers) DropIdle() {
	part := p.m.r.lock()
	defer part.FlushAndUnlock()
	p.m.r.leader.DropIdleProducers()
}

// recoveryCharges holds the deduplication states that a recovery has built so far. They are not under the range lock, so they
// evict only as they grow.
type recoveryCharges struct {
	r      *Range
	states []*producers.State
}

func (c *recoveryCharges) add(state *producers.State) {
	c.states = append(c.states, state)
	c.r.memory.openAccount(state, c)
}

// Evict and DropIdle implement membudget.User.
func (c *recoveryCharges) Evict() bool { return false }
func (c *recoveryCharges) DropIdle()   {}

func (c *recoveryCharges) release() {
	for _, state := range c.states {
		state.SetAccount(nil)
	}
	c.states = nil
}
