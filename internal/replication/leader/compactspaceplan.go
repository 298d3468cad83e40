package leader

import "github.com/quirelog/quire/internal/state/keyindex"

// planForSpace returns the plan for a range whose disks are full, or false if the usual one applies. It ends the grace period for
// slow readers, but respects compact-after and holds, which are promises.
func (r *Leader) planForSpace(holds Holds) (Plan, bool) {
	if !r.isDiskFull() {
		r.disk.pass, r.disk.urgentDead = spacePass{}, 0
		return Plan{}, false
	}
	r.SkipGrace()
	if !r.mustCompactForSpace() {
		return Plan{}, false
	}
	all, now := r.keys.Extents(), r.keys.Usage()
	least, released := r.deadBytesWhenFull(now.Live), r.released(all, holds)
	var dead uint64
	var through keyindex.Place
	for _, e := range released[:min(len(released), len(all)-1)] {
		if !e.Emptied {
			dead, through = dead+e.Bytes-min(e.Bytes, e.Live), keyindex.Place{Range: e.Range, Offset: e.End}
		}
	}
	switch unfinished := r.isPassUnfinished(); {
	case len(released) == len(all) && (dead < least || now.OpenDead() >= least && !unfinished):
		return Plan{Do: Roll}, true
	case dead < least:
		return Plan{Do: Wait}, true
	case unfinished:
		return Plan{Do: Compact, Through: r.disk.pass.through, Backlog: dead}, true
	case len(released) >= len(all)-1:
		r.disk.pass = spacePass{through: through, live: now.Live}
	}
	return Plan{Do: Compact, Through: through, Backlog: dead}, true
}
