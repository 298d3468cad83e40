package controlplane

// Looks returns the number of read batches that barriers have started.
func (d *Driver) Looks() uint64 {
	n := make(chan uint64, 1)
	d.inbox.post(func() { n <- d.readBatches })
	return <-n
}
