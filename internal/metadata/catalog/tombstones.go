package catalog

import (
	"time"

	"github.com/quirelog/quire/internal/base/ident"
)

const (
	// TombstoneLifetime is how long a deleted topic is remembered, unless there are more than MaxTombstones.
	TombstoneLifetime = 7 * 24 * time.Hour
)

// addTombstone records a deleted topic and drops the oldest tombstones beyond MaxTombstones.
func (s *State) addTombstone(t Tombstone) {
	s.deletions++
	s.tombstones = append(s.tombstones, t)
	s.tombstonesByID[t.ID] = t
	for len(s.tombstones) > MaxTombstones {
		s.dropOldestTombstone()
	}
}

// expireTombstones drops the oldest tombstones while they are older than the lifetime. One that is as far in the future was
// dated by a wrong clock, and is dropped too, since it would keep all later ones.
func (s *State) expireTombstones(now ident.Timestamp, lifetime time.Duration) {
	for len(s.tombstones) > 0 && now.Sub(s.tombstones[0].Deleted).Abs() > lifetime {
		s.dropOldestTombstone()
	}
}

func (s *State) dropOldestTombstone() {
	delete(s.tombstonesByID, s.tombstones[0].ID)
	s.tombstones = s.tombstones[1:]
}

// hasExpiredTombstones reports whether a tombstone was dropped because of its age.
func (s *State) hasExpiredTombstones() bool {
	return uint64(len(s.tombstones)) < min(s.deletions, MaxTombstones)
}
