package world

import (
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/replication/quorum"
)

// Machine is a simulated host with one disk and at most one running process.
type Machine struct {
	World  *World
	Number int
	Disk   *Disk
	Lost   bool // the disk is permanently lost

	// These fields describe the machine's current process. Life identifies the process and changes with each
	// restart.
	Up, Paused bool
	Life       int
	Wall       ident.Timestamp // wall clock error
	backlog    []func()
	offset     quorum.Instant // arbitrary origin of the monotonic clock
	rate       float64

	start, settle func()
}

// NewMachine adds a machine with no running process. The start callback restarts the process after a crash, and
// must call Begin. The settle callback runs after each input, so that the process can do the resulting work.
func (w *World) NewMachine(start, settle func()) *Machine {
	m := &Machine{World: w, Number: w.machines, start: start, settle: settle}
	m.Disk = newDisk(m)
	w.machines++
	return m
}

// Begin starts a new process on the machine, with a new clock origin and drift rate.
func (m *Machine) Begin() {
	w := m.World
	w.lives++
	m.Up, m.Life, m.Paused, m.backlog = true, w.lives, false, nil
	m.rate = 1 + float64(w.Rand.IntN(3)-1)*0.045
	m.offset = quorum.Instant(w.Rand.Int64N(int64(time.Hour)))
}

// Clock returns the process's monotonic time, which drifts by up to 4.5%.
func (m *Machine) Clock() quorum.Instant {
	return m.offset + quorum.Instant(float64(m.World.Now)*m.rate)
}

// WallClock returns the process's wall clock time.
func (m *Machine) WallClock() ident.Timestamp {
	return 1e15 + ident.Timestamp(m.World.Now/1000) + m.Wall
}

// Periodic runs a function about once per interval until the current process exits. Ticks are skipped while the
// process is paused.
func (m *Machine) Periodic(every time.Duration, do func()) {
	m.Later(m.World.Between(every*9/10, every*11/10), func() {
		if !m.Paused {
			m.Input(do)
		}
		m.Periodic(every, do)
	})
}

// Later runs a function after the delay d, unless the current process has exited by then.
func (m *Machine) Later(d time.Duration, do func()) {
	life := m.Life
	m.World.After(d, func() {
		if m.Up && m.Life == life {
			do()
		}
	})
}

// InputAfter runs a function in the machine's process after the given delay, as Input does, unless the current
// process has exited by then.
func (m *Machine) InputAfter(d time.Duration, do func()) { m.Later(d, func() { m.Input(do) }) }

// Input runs a function in the machine's process, and then lets the process handle any work that results. The
// call is dropped if the process is down, and queued up to a limit if it is paused.
func (m *Machine) Input(do func()) {
	switch {
	case !m.Up:
	case m.Paused:
		if len(m.backlog) < 3000 {
			m.backlog = append(m.backlog, do)
		}
	default:
		do()
		m.settle()
	}
}

// Crash kills the process and schedules a restart.
func (m *Machine) Crash(why string) {
	if !m.Up {
		return
	}
	w := m.World
	w.Counts.Crashes++
	w.Logf("n%d: crashes %s", m.Number, why)
	m.Up = false
	m.Disk.crash()
	away := w.Between(time.Millisecond, 150*time.Millisecond)
	if w.Chance(3) {
		away = w.Between(0, 5*time.Second)
	}
	life := m.Life
	w.After(away, func() {
		if !m.Up && !m.Lost && m.Life == life {
			m.start()
		}
	})
}

// Pause suspends the process for d.
func (m *Machine) Pause(d time.Duration) {
	if !m.Up || m.Paused {
		return
	}
	m.World.Counts.Pauses++
	m.World.Logf("n%d: pauses for %v", m.Number, d)
	m.Paused = true
	m.Later(d, m.Resume)
}

// Resume continues a paused process and delivers its queued inputs.
func (m *Machine) Resume() {
	if !m.Up || !m.Paused {
		return
	}
	m.World.Logf("n%d: resumes", m.Number)
	m.Paused = false
	backlog := m.backlog
	m.backlog = nil
	for _, do := range backlog {
		m.Input(do)
	}
}

// Replace swaps the machine's disk for an empty one.
func (m *Machine) Replace() { m.Disk = newDisk(m) }
