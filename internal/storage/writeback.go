package storage

// maxFileOffset is larger than any segment file.
const maxFileOffset = 1 << 40

// Writeback asks the kernel to start writing the segment's dirty pages, after waiting for any writeback started
// earlier. It gives no durability guarantee, but shortens the next sync. Concurrent syncs of other files may be
// delayed while the disk is busy.
func (g *Segment) Writeback() error {
	f, err := g.store.handles.get(g)
	if err != nil {
		return err
	}
	defer g.store.handles.put(g)
	_, err = f.SyncTo(maxFileOffset)
	return err
}
