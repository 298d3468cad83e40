package replica

import "github.com/quirelog/quire/internal/base/ident"

// Readable returns the offset up to which the local replica of an open segment is known to be committed. Unlike
// [Host.Range] it does not create a Driver, and returns false if this process has not used the range yet.
func (h *Host) Readable(id ident.RangeID, segment ident.SegmentID) (ident.Offset, bool) {
	r := h.loaded(id)
	if r == nil {
		return 0, false
	}
	r.Lock()
	defer r.Unlock()
	return r.Readable(segment)
}
