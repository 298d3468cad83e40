package storage

import (
	"maps"
	"slices"
	"sync"

	"github.com/quirelog/quire/internal/base/ident"
)

const (
	commitsFile    = "COMMITS"
	commitsMagic   = 0x544d4351 // "QCMT"
	commitsVersion = 1
)

// Commits maps open segments to offsets below which their records are committed.
type Commits map[ident.SegmentID]ident.Offset

// savedCommits is the content of the COMMITS file, which is loaded on first use.
type savedCommits struct {
	load    sync.Once
	mu      sync.Mutex
	offsets Commits
}

// SavedCommits returns what SaveCommits stored last, in this process or an earlier one. The caller must not
// modify it. The offsets are only hints, so a missing or damaged file yields none.
func (s *Store) SavedCommits() Commits {
	c := &s.commits
	c.load.Do(func() {
		if b, err := readFile(s.fs, s.dir, commitsFile); err == nil {
			c.offsets = decodeCommits(b, s.id)
		}
	})
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.offsets
}

// SaveCommits replaces the saved commit offsets, unless they are unchanged. It takes ownership of the map.
// It must not be called concurrently with itself or after Close.
func (s *Store) SaveCommits(offsets Commits) error {
	if maps.Equal(offsets, s.SavedCommits()) {
		return nil
	}
	if err := s.withReserve(func() error { return writeFile(s.fs, s.dir, commitsFile, encodeCommits(offsets, s.id)) }); err != nil {
		return err
	}
	s.commits.mu.Lock()
	defer s.commits.mu.Unlock()
	s.commits.offsets = offsets
	return nil
}

func encodeCommits(offsets Commits, store ident.StoreID) []byte {
	var e encoder
	e.u32(commitsMagic)
	e.u32(commitsVersion)
	e.bytes(store[:])
	for _, id := range slices.Sorted(maps.Keys(offsets)) {
		e.u64(uint64(id))
		e.u64(uint64(offsets[id]))
	}
	e.appendChecksum(0)
	return e.b
}

// decodeCommits returns nil unless b is an intact COMMITS file of the store.
func decodeCommits(b []byte, store ident.StoreID) Commits {
	body, ok := stripChecksum(b)
	d := decoder{b: body}
	if !ok || d.u32() != commitsMagic || d.u32() != commitsVersion || d.id() != store || d.err != nil || len(d.b)%16 != 0 {
		return nil
	}
	offsets := make(Commits, len(d.b)/16)
	for len(d.b) > 0 {
		id := ident.SegmentID(d.u64())
		offsets[id] = ident.Offset(d.u64())
	}
	return offsets
}
