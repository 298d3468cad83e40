package storage

import "errors"

// maxFileOffset is larger than any segment file.
const maxFileOffset = 1 << 40

// Writeback asks the kernel to start writing the segment's dirty pages, after waiting for any writeback started
// earlier. It gives no durability guarantee, but shortens the next sync. Concurrent syncs of other files may be
// delayed while the disk is busy.
func (g *Segment) Writeback() error {
	_, err := g.writeback()
	if err != nil && !isTransient(err) && !errors.Is(err, errSegmentRemoved) {
		g.store.fail(err)
	}
	return err
}

// writeback implements Writeback, and reports whether the operating system could only do that with a full sync. A failure counts
// as a failed sync: the kernel reports a writeback error once, so the next sync would succeed without the data (D5).
func (g *Segment) writeback() (synced bool, err error) {
	s := g.store
	f, err := s.handles.get(g)
	if err != nil {
		return false, err
	}
	defer s.handles.put(g)
	g.syncMu.lock()
	defer g.syncMu.unlock()
	if s.broken.Load() {
		return false, errBroken
	}
	if err := s.behind.flush(f, nil); err != nil {
		return false, err
	}
	err = ignoringEINTR(func() (err error) {
		synced, err = f.SyncTo(maxFileOffset)
		return err
	})
	if err != nil {
		s.broken.Store(true)
	}
	return synced, asSyncError(err)
}

// startWriteback starts to write the files of segments that are about to be synced. The disk then gets their data together, and
// the file system can commit their new sizes together, instead of once for each sync.
func startWriteback(segments []*Segment) error {
	for _, g := range segments {
		if synced, err := g.writeback(); synced || err != nil && !errors.Is(err, errSegmentRemoved) {
			return err
		}
	}
	return nil
}
