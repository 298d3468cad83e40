package backup

import (
	"slices"

	"github.com/quirelog/quire/internal/state/durablestream"
)

// positionMap translates versions of one key's records from the backup's log to the restored log. The two logs have the
// same records of the key in the same order, so a record is identified by its index. Only the requested versions are
// kept, and memory does not grow with the number of records.
//
// Call request for each version, then sort, then seeOld for each record of the backup, then seeNew for each restored one.
type positionMap struct {
	// positions has one entry for each record version that must be translated to the restored log. It is sorted
	// by version, which is also the order of the records in the log.
	positions []position
	// oldResolved and newResolved count the requested versions whose record has been found in the backup's log
	// and in the restored log, respectively.
	oldResolved, newResolved int
	oldRecords, newRecords   uint64
	// last is the version of the key's last record in the restored log.
	last durablestream.Offset
}

// position describes the first record of a key at or after a version that must be translated to the restored
// log.
type position struct {
	requested, old, restored durablestream.Offset
	index                    uint64
}

func comparePosition(p position, o durablestream.Offset) int { return p.requested.Compare(o) }

func (m *positionMap) request(o durablestream.Offset) {
	m.positions = append(m.positions, position{requested: o})
}

func (m *positionMap) sort() {
	slices.SortFunc(m.positions, func(a, b position) int { return comparePosition(a, b.requested) })
	m.positions = slices.Compact(m.positions)
}

func (m *positionMap) seeOld(version durablestream.Offset) {
	for ; m.oldResolved < len(m.positions) && comparePosition(m.positions[m.oldResolved], version) <= 0; m.oldResolved++ {
		p := &m.positions[m.oldResolved]
		p.old, p.index = version, m.oldRecords
	}
	m.oldRecords++
}

func (m *positionMap) seeNew(version durablestream.Offset) {
	for ; m.newResolved < m.oldResolved && m.positions[m.newResolved].index == m.newRecords; m.newResolved++ {
		m.positions[m.newResolved].restored = version
	}
	m.newRecords++
	m.last = version
}

// find returns the entry for a version that was registered for translation. It returns false if the backup has
// no record of the key at or after that version.
func (m *positionMap) find(o durablestream.Offset) (position, bool) {
	i, found := slices.BinarySearchFunc(m.positions[:m.newResolved], o, comparePosition)
	if !found {
		return position{}, false
	}
	return m.positions[i], true
}
