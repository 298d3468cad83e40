package keyindex

import "github.com/quirelog/quire/internal/base/ident"

// purge is the state for removing deleted and expired keys from the index of a cache or counter.
//
// Their records must stay in the log until all older records of the key are gone (K3), but their index entries need not:
// a lookup treats them like unknown keys. Replicas may therefore purge at different times. Purging an expired key also
// stops its record from counting as live, which lets compaction reclaim the disk space.
type purge struct {
	// firstExpiry is no later than the earliest expiry of any entry, or zero if none expires. A pass computes its next
	// value in nextExpiry.
	firstExpiry, nextExpiry ident.Timestamp
	// through is the highest version that was removed.
	through Version

	// running is set during a pass, which continues at the key next and spares the versions from before on.
	running bool
	next    []byte
	before  Version
}

func earlier(a, b ident.Timestamp) ident.Timestamp {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}

func (p *purge) noteExpiry(e *Entry) {
	if e.Expiry != 0 && e.Size > 0 {
		p.firstExpiry, p.nextExpiry = earlier(p.firstExpiry, e.Expiry), earlier(p.nextExpiry, e.Expiry)
	}
}

func (p *purge) noteRemoved(v Version) {
	if v.Compare(p.through) > 0 {
		p.through = v
	}
}

// inherit accounts for the entries that come from another index.
func (p *purge) inherit(from *purge) {
	p.firstExpiry = earlier(p.firstExpiry, from.firstExpiry)
	p.noteRemoved(from.through)
}

// FirstExpiry returns a log time before which no committed key expires, or zero if none ever does.
func (x *Index) FirstExpiry() ident.Timestamp { return ExpiryOf(x.purge.firstExpiry) }

// HasDeadKeys reports whether the index may hold keys that are deleted, or expired at the given log time.
func (x *Index) HasDeadKeys(at ident.Timestamp) bool {
	if first := x.FirstExpiry(); first != 0 && first <= at {
		return true
	}
	values := uint64(0)
	for i := range x.extents {
		values += x.extents[i].Keys
	}
	return uint64(x.table.Len()) > values
}

// CommittedHead returns a version that is higher than those of all committed records.
func (x *Index) CommittedHead() Version {
	if len(x.extents) == 0 {
		return Version{}
	}
	last := &x.extents[len(x.extents)-1]
	return Version{last.Epoch, last.End}
}

// BeginPurge starts a pass that removes the deleted and expired keys that were last written before the given version.
// The index must have replayed the logs of all its ancestors, because their clocks are not ordered.
func (x *Index) BeginPurge(before Version) {
	p := &x.purge
	p.running, p.next, p.before, p.nextExpiry = true, nil, before, 0
}

// Purging reports whether a pass is in progress.
func (x *Index) Purging() bool { return x.purge.running }

// Purge continues the pass for the given number of leaves, and reports whether work remains.
func (x *Index) Purge(steps int) bool {
	p := &x.purge
	for ; p.running && steps > 0; steps-- {
		if p.next, p.running = x.table.Sweep(p.next, x.survivesPurge); !p.running {
			p.firstExpiry = p.nextExpiry
		}
	}
	return p.running
}

func (x *Index) survivesPurge(_ []byte, e *Entry) bool {
	if e.Live(x.clock) || e.Version.Compare(x.purge.before) >= 0 {
		x.purge.noteExpiry(e)
		return true
	}
	x.account(e, -1)
	x.purge.noteRemoved(e.Version)
	return false
}
