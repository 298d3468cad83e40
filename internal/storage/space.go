package storage

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/format/batch"
)

// spaceMonitor decides which appends fit on the disk (D6).
//
// Ordinary appends stop when the free space falls below Config.MinFreeBytes. The disk then counts as full. The space that is left
// is the reserve, which appends of a higher priority may use. Half of it is held by a reserveFile, and so remains if another
// program takes all free space. The ballast is not part of the reserve: it is kept for recovery and for critical segments.
//
// Measurements are cached, and reduced by each admitted append. Otherwise a fast writer would overrun the reserve between
// two of them.
type spaceMonitor struct {
	fs      vfs.FS
	dir     string
	min     int64
	ballast *ballast
	file    *reserveFile
	// deferred is the size of the admitted appends that are still to be written; see writeBehind.
	deferred *atomic.Int64

	// scarce is set while ordinary appends are rejected. It is written with mu held.
	scarce atomic.Bool

	mu      sync.Mutex
	checked time.Time
	// free is the free space, including the reserve file's base. reserve is the space left for all appends to segments that are
	// not critical.
	free, reserve int64
}

// spaceInterval is how long a free-space measurement is cached.
const spaceInterval = 250 * time.Millisecond

// unlimited is the space of a disk that is not monitored or cannot be measured.
const unlimited = math.MaxInt64 / 2

func newSpaceMonitor(s *Store) *spaceMonitor {
	return &spaceMonitor{
		fs: s.fs, dir: s.dir, min: s.cfg.MinFreeBytes, ballast: s.ballast, file: s.reserve, deferred: &s.behind.bytes,
		free: unlimited, reserve: unlimited,
	}
}

// refresh measures the disk unless the last measurement is recent. A full disk stays full until 25% more than the minimum is
// free. The caller must hold s.mu.
func (s *spaceMonitor) refresh() {
	if s.min < 0 || time.Since(s.checked) < spaceInterval {
		return
	}
	// While a file is changing or lent, its space would be counted twice or not at all.
	if !s.ballast.mu.tryLock() {
		return
	}
	defer s.ballast.mu.unlock()
	if !s.file.mu.tryLock() {
		return
	}
	defer s.file.mu.unlock()
	if s.ballast.lent || s.file.loans > 0 {
		return
	}
	s.checked, s.free, s.reserve = time.Now(), unlimited, unlimited
	if usage, err := s.fs.GetDiskUsage(s.dir); err == nil {
		free := max(int64(min(usage.AvailBytes, unlimited))-s.deferred.Load(), 0)
		s.free, s.reserve = free+min(s.file.held, s.file.base), free+s.file.held-s.min/16 // critical segments get the rest
	}
	need := s.min
	if s.scarce.Load() {
		need += need / 4
	}
	s.scarce.Store(s.free < need)
}

// margin returns the part of the reserve that appends of the given priority leave to higher ones.
func (s *spaceMonitor) margin(p batch.Priority) int64 {
	switch p {
	case batch.Essential:
		return 0
	case batch.Freeing:
		return s.min / 64
	case batch.Compacting:
		return s.min / 16
	}
	return s.min/16 + s.min/4 // enough to compact one segment; see Store.SegmentBytes
}

// fits reports whether the cached measurement admits an append. The caller must hold s.mu.
func (s *spaceMonitor) fits(p batch.Priority, bytes int64) bool {
	return !s.scarce.Load() && s.free-bytes >= s.min || p > batch.Ordinary && s.reserve-bytes >= s.margin(p)
}

// admit reports whether an append may be written, and if so accounts for it.
func (s *spaceMonitor) admit(p batch.Priority, bytes int64) bool {
	if s.min < 0 {
		return true
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.fits(p, bytes) && !s.scarce.Load() {
		s.checked = time.Time{} // do not declare the disk full on an estimate
	}
	if s.refresh(); !s.fits(p, bytes) {
		s.scarce.Store(true)
		return false
	}
	s.free, s.reserve = s.free-bytes, s.reserve-bytes
	return true
}

// admitWithHeadroom is like admit, but only if the disk would not be full even after a further headroom bytes. A measurement
// misses the appends that are admitted and not written yet, so this is the condition for writing several at once.
func (s *spaceMonitor) admitWithHeadroom(bytes, headroom int64) bool {
	if s.min < 0 {
		return true
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.refresh(); !s.fits(batch.Ordinary, bytes+headroom) {
		return false
	}
	s.free, s.reserve = s.free-bytes, s.reserve-bytes
	return true
}

// markFull records that a write failed for lack of space.
func (s *spaceMonitor) markFull() {
	if s.min < 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.checked = time.Time{}
	s.refresh()
	s.scarce.Store(true)
}

// invalidate discards the cached measurement.
func (s *spaceMonitor) invalidate() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.checked = time.Time{}
}

// measure returns the free space and the reserve.
func (s *spaceMonitor) measure() (free, reserve int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refresh()
	return s.free, s.reserve
}

// Free returns the available disk space.
func (s *Store) Free() (bytes uint64, err error) {
	usage, err := s.fs.GetDiskUsage(s.dir)
	return usage.AvailBytes, err
}

// Full reports whether ordinary appends are being rejected because disk space is low.
func (s *Store) Full() bool {
	s.space.measure()
	return s.space.scarce.Load()
}

// KnownFull is like Full, but is cheap enough for each append: it measures only a disk that was full the last time.
func (s *Store) KnownFull() bool { return s.space.scarce.Load() && s.Full() }

// Reserve returns the bytes that are left for appends of the highest priority.
func (s *Store) Reserve() int64 {
	_, reserve := s.space.measure()
	return max(reserve, 0)
}

// ReserveFor returns the bytes that an append of a priority above batch.Ordinary needs to find in a reserve.
func (s *Store) ReserveFor(p batch.Priority, bytes int64) int64 { return bytes + s.space.margin(p) }

// SegmentBytes returns the size limit for a new segment. Space is freed in whole segments, so they shrink as the disk fills up.
//
// The limit is lower for a segment that compaction has to copy before it can be deleted. On a nearly full disk, the reserve has
// space for such a copy. With more free space the limit is higher, so that rolls stay rare, and the caller extends the reserve
// with ReserveCopySpace.
func (s *Store) SegmentBytes(compacted bool) uint64 {
	free, _ := s.space.measure()
	if compacted {
		return uint64(max(s.space.min/8, free/128))
	}
	return uint64(max(s.space.min/4, free/8))
}

// ReserveCopySpace extends the reserve so that the largest segment for which compacted returns true can be copied, as far as
// free space allows. Until the first call, nothing protects the reserve from other programs.
func (s *Store) ReserveCopySpace(compacted func(*Info) bool) {
	if s.cfg.MinFreeBytes < 0 || s.cfg.BallastReserve < 0 {
		return
	}
	var large []Info
	s.mu.Lock()
	for _, g := range s.segments {
		if info := g.Info(); info.Bytes > s.space.min/4 {
			large = append(large, info)
		}
	}
	s.mu.Unlock()
	size := int64(0)
	for i := range large {
		// A copied record is larger than its original, because it includes the original's location.
		if need := large[i].Bytes*5/4 + s.space.min/8; need > size && compacted(&large[i]) {
			size = need
		}
	}
	s.logReserveError(s.reserve.resize(size))
}
