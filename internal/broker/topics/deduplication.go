package topics

import "github.com/quirelog/quire/internal/state/producers"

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
		m.openAccount(state, m.evictMessageIDs)
	}
}

// openAccount charges a deduplication state to the range's topic and tenant. Internal topics are exempt, so that groups,
// queues and transactions never depend on this memory. Their only producers are the brokers.
func (m *rangeMemory) openAccount(state *producers.State, evict func() bool) {
	if name := m.r.t.name; !name.IsInternal() {
		state.SetAccount(m.r.b.cfg.Deduplication.Open(name.Tenant, name.Short(), evict))
	}
}

// evictMessageIDs frees some of the range's memory for other ranges, and reports whether it could.
func (m *rangeMemory) evictMessageIDs() bool {
	part := m.r.lock()
	defer part.FlushAndUnlock()
	return m.chargedProducers != nil && m.chargedProducers.Evict()
}

// recoveryCharges holds the deduplication states that a recovery has built so far. They are not under the range lock, so they
// evict only as they grow.
type recoveryCharges struct {
	r      *Range
	states []*producers.State
}

func (c *recoveryCharges) add(state *producers.State) {
	c.states = append(c.states, state)
	c.r.memory.openAccount(state, func() bool { return false })
}

func (c *recoveryCharges) release() {
	for _, state := range c.states {
		state.SetAccount(nil)
	}
	c.states = nil
}
