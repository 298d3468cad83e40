package world

import "time"

// Send sends an unreliable message to another machine. It may be delayed, dropped, duplicated or reordered.
func (m *Machine) Send(to *Machine, deliver func()) {
	copies := 1
	if w := m.World; !w.Calm {
		switch w.Rand.IntN(60) {
		case 0:
			copies = 0
		case 1:
			copies = 2
		}
	}
	for range copies {
		m.SendOnce(to, deliver)
	}
}

// SendOnce delivers a message after a random delay, without duplication. The message is lost only if the link
// is blocked or the receiver cannot accept input.
func (m *Machine) SendOnce(to *Machine, deliver func()) {
	w := m.World
	w.After(w.latency(), func() {
		if !w.block[m.Number][to.Number] {
			to.Input(deliver)
		}
	})
}

// Call simulates an RPC by running the given function on the other machine. To respond, that function passes a
// closure to the callback that it receives. The closure then runs on the calling machine, unless the caller's
// process has restarted in the meantime.
func (m *Machine) Call(to *Machine, ask func(answer func(then func()))) {
	life := m.Life
	m.SendOnce(to, func() {
		ask(func(then func()) {
			to.SendOnce(m, func() {
				if m.Life == life {
					then()
				}
			})
		})
	})
}

// Reaches reports whether the link between two machines is open in both directions.
func (m *Machine) Reaches(to *Machine) bool {
	block := &m.World.block
	return !block[m.Number][to.Number] && !block[to.Number][m.Number]
}

func (w *World) latency() time.Duration {
	if !w.Calm && w.Chance(80) {
		return w.Between(0, 1500*time.Millisecond)
	}
	return w.Between(200*time.Microsecond, 2*time.Millisecond)
}

// SendRequest delivers a client's request to a machine at most once.
func (w *World) SendRequest(to *Machine, deliver func()) {
	if !w.Calm && w.Chance(60) {
		return
	}
	w.After(w.latency(), func() { to.Input(deliver) })
}

// SendResponse delivers a response to a client at most once.
func (w *World) SendResponse(deliver func()) {
	if !w.Calm && w.Chance(40) {
		return
	}
	w.After(w.latency(), deliver)
}

// Partition splits the machines into two random sets and blocks traffic between them in one or both directions.
func (w *World) Partition() {
	w.Heal()
	w.Counts.Cuts++
	both := w.Chance(2)
	side := w.Rand.Uint32() // machines whose numbers differ by 32 are on the same side
	for a := range w.machines {
		for b := range w.machines {
			if x, y := side>>(a%32)&1, side>>(b%32)&1; x != y && (both || x == 1) {
				w.block[a][b] = true
			}
		}
	}
	w.Logf("partition %b both=%v", side&(1<<w.machines-1), both)
}

// PartitionLinks blocks random individual links, so that two machines may both reach a third but not each
// other.
func (w *World) PartitionLinks() {
	w.Heal()
	w.Counts.Cuts++
	one := w.Chance(3)
	for a := range w.machines {
		for b := range a {
			if w.Chance(3) {
				w.block[a][b], w.block[b][a] = true, !one
				w.Logf("cut between n%d and n%d, one way=%v", a, b, one)
			}
		}
	}
}

// Isolate disconnects m from all other machines.
func (m *Machine) Isolate() {
	w := m.World
	w.Heal()
	w.Counts.Cuts++
	for o := range w.machines {
		if o != m.Number {
			w.block[m.Number][o], w.block[o][m.Number] = true, true
		}
	}
	w.Logf("n%d: is cut off", m.Number)
}

// CutFrom blocks the link between m and o in both directions.
func (m *Machine) CutFrom(o *Machine) {
	m.World.block[m.Number][o.Number], m.World.block[o.Number][m.Number] = true, true
}

// Heal unblocks all links. It also schedules a second heal within 8 seconds, which limits the duration of a
// partition that the caller creates next. A later Heal cancels that timer.
func (w *World) Heal() {
	w.block = [MaxMachines][MaxMachines]bool{}
	w.cuts++
	cut := w.cuts
	w.After(w.Between(50*time.Millisecond, 8*time.Second), func() {
		if w.cuts == cut {
			w.block = [MaxMachines][MaxMachines]bool{}
		}
	})
}
