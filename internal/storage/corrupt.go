package storage

import (
	"fmt"

	"github.com/quirelog/quire/internal/base/syserr"
	"github.com/quirelog/quire/status"
)

// CorruptError locates corrupt data on disk. All corruption of data that was known to be durable is reported as
// a CorruptError, wrapped in the code data_corrupt.
type CorruptError struct {
	// File is the path relative to the data directory. Offset is the byte position in that file at which the
	// corrupt structure starts.
	File   string
	Offset int64
	What   string
}

func (e *CorruptError) Error() string {
	return fmt.Sprintf("%s is damaged at byte %d: %s", e.File, e.Offset, e.What)
}

// corrupt returns a data_corrupt error that wraps a CorruptError.
func corrupt(file string, offset int64, format string, args ...any) error {
	return status.New(status.DataCorrupt, "%w", &CorruptError{File: file, Offset: offset, What: fmt.Sprintf(format, args...)})
}

// unreadable converts a read error to data_corrupt, or to limit_reached if the read failed only for lack of
// memory or file descriptors.
func unreadable(file string, offset int64, err error) error {
	if syserr.IsExhausted(err) {
		return status.New(status.LimitReached, "%s is temporarily unreadable: %w", file, err)
	}
	return corrupt(file, offset, "read failed: %v", err)
}

// markDamaged flags the segment as corrupt and reports whether this is the first time.
func (g *Segment) markDamaged() bool {
	if g.damaged.Swap(true) {
		return false
	}
	g.store.damages.Add(1)
	return true
}

// DamagedSegments returns the number of segments found to be corrupt since the store was opened.
func (s *Store) DamagedSegments() uint64 { return s.damages.Load() }
