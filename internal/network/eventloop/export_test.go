package eventloop

// Sizes returns the number of members of each loop.
func (ls *Loops) Sizes() (sizes []int) {
	for _, l := range ls.loops {
		sizes = append(sizes, l.count())
	}
	return sizes
}

// Arrived returns the number of loops that have submitted their writes to the current shared commit.
func (ls *Loops) Arrived() int {
	ls.barrier.mu.Lock()
	defer ls.barrier.mu.Unlock()
	return ls.barrier.arrived
}

// Park yields to the loop.
func (m *Member) Park() { m.park() }
