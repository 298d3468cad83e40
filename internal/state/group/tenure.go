package group

import (
	"slices"

	"github.com/quirelog/quire/internal/base/keyspace"
)

// tenure tracks whether a member has owned key ranges without interruption. It is kept only in memory.
//
// Ordinary commits do not need this: a commit that does not advance a key's position is harmless, even from a former
// owner. A late transaction is not harmless, because it also has effects. After its member released the keys, another
// member may have committed the same records with effects of its own. The keys may even have been assigned back to
// the first member since, so checking the current owner is not enough.
type tenure struct {
	// confirmed is the latest assignment generation that the member has applied. The member may have released any key
	// that it owned in an earlier generation.
	confirmed uint64
	// released holds the key ranges that the member has released early, before applying generation releasedIn.
	released   []keyspace.KeyRange
	releasedIn uint64
}

// loadedTenure reconstructs a member's tenure from its stored state. Losing a key and regaining it takes two
// generations, so a key that the member owned in the previous generation and still owns was never lost in between.
func loadedTenure(m *Member) tenure {
	return tenure{max(m.Generation, 1) - 1, keyspace.Full().Outside(m.owned), m.Generation}
}

func (t *tenure) confirm(generation uint64) {
	if t.confirmed = max(t.confirmed, generation); t.confirmed >= t.releasedIn {
		t.released = nil
	}
}

func (t *tenure) release(keyRanges []keyspace.KeyRange, generation uint64) {
	t.released, t.releasedIn = mergeKeyRanges(append(t.released, keyRanges...)), generation
}

// hasOwnedSince reports whether m has owned the key ranges ever since it applied the given generation.
func (m *Member) hasOwnedSince(generation uint64, keyRanges []keyspace.KeyRange) bool {
	t := &m.tenure
	return generation >= t.confirmed && !slices.ContainsFunc(keyRanges, func(r keyspace.KeyRange) bool {
		return len(r.Outside(m.owned)) > 0 || generation < t.releasedIn && len(r.Within(t.released)) > 0
	})
}
