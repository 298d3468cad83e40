package eventloop

// Sizes returns the number of members of each loop.
func (ls *Loops) Sizes() (sizes []int) {
	for _, l := range ls.loops {
		sizes = append(sizes, l.count())
	}
	return sizes
}

// Park yields to the loop.
func (m *Member) Park() { m.park() }
