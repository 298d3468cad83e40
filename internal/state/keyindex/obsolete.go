package keyindex

import "github.com/quirelog/quire/internal/base/ident"

// noteObsolete updates Extent.Obsolete for a record that changes a key's entry from before to after at the given log time.
// The times depend only on the log, so every replay arrives at the same ones.
//
// A tombstone is obsolete from the start, because it holds the key. A log is trimmed only from its start, so removing a
// tombstone or an expired record also removes the key's earlier records, such as all deltas of a counter. A copy made by
// compaction keeps its version, and makes nothing obsolete.
func (x *Index) noteObsolete(before, after *Entry, record recordPos, at ident.Timestamp) {
	in := &x.extents[record.extent-x.dropped]
	if after.Size == 0 {
		in.noteObsolete(at)
	} else {
		in.noteObsolete(ExpiryOf(after.Expiry))
	}
	if before.Size > 0 && before.pos() != after.pos() && before.Version != after.Version && before.extent >= x.dropped {
		x.extents[before.extent-x.dropped].noteObsolete(at)
	}
}

func (e *Extent) noteObsolete(at ident.Timestamp) { e.Obsolete = earlier(e.Obsolete, at) }

// ObsoleteBy reports whether the segment has a record that was deleted, overwritten or expired at the given log time.
func (e *Extent) ObsoleteBy(at ident.Timestamp) bool { return e.Obsolete != 0 && e.Obsolete <= at }
