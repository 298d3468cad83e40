package keyindex

import "github.com/quirelog/quire/internal/base/keyspace"

// UnchangedSince reports whether the log certainly has no record of the key, not even a tombstone, with the given
// version or a later one. It includes uncommitted records. If the log has been trimmed or the index purged beyond
// that version, a tombstone may have gone with it, and the result is false.
func (x *Index) UnchangedSince(key []byte, since Version) bool {
	if e := x.Latest(key); e.Version != (Version{}) {
		return e.Version.Compare(since) < 0
	}
	if x.purge.through != (Version{}) && x.purge.through.Compare(since) >= 0 {
		return false
	}
	at := keyspace.PositionOf(key)
	for i := range x.extents {
		// A key's log is trimmed only from its start, so all segments after this one are retained too.
		if e := &x.extents[i]; !e.Gone && e.KeyRange.Contains(at) && (Version{e.Epoch, max(e.Base, e.Floor)}).Compare(since) <= 0 {
			return true
		}
	}
	return false
}
