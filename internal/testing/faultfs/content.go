package faultfs

import (
	"io"
	"math/rand/v2"
	"syscall"
)

const (
	// SectorSize is the unit that the disk writes atomically, unless CrashOptions.Torn is set.
	SectorSize = 512
	// BlockSize is the unit of space allocation.
	BlockSize      = 4096
	sectorsPerPage = BlockSize / SectorSize
)

type block = [BlockSize]byte

// page is one block of a file, with its cached version (now) and its durable version (disk). A nil block is all
// zeros. Blocks are shared copy-on-write between the two versions and between cloned file systems.
type page struct {
	now, disk *block
	// dirty is the mask of sectors that the next sync will write. lost is the mask of sectors that differ from
	// the disk but were marked clean by a failed sync.
	dirty, lost uint8
	// bad is the mask of sectors that are unreadable until the whole block is overwritten.
	bad uint8
	// owned is set if the page's cached block is not shared and may be modified in place.
	owned bool
	// held is set if the page has space allocated, and stable if that allocation survives a crash.
	held, stable bool
}

// content is the data of a file.
type content struct {
	pages []page
	// size is the file size that reads see, and diskSize is the size that survives a crash. The grown field is
	// the size that the next sync will make durable.
	size, diskSize, grown int64
	// Only the pages in [lo, hi) may need a sync.
	lo, hi int
}

// touch records that page i needs a sync.
func (c *content) touch(i int) {
	if c.lo >= c.hi {
		c.lo, c.hi = i, i+1
		return
	}
	c.lo, c.hi = min(c.lo, i), max(c.hi, i+1)
}

func (c *content) resetDirtyRange() { c.lo, c.hi = 0, 0 }

// grow returns page i, extending the page table if necessary.
func (c *content) grow(i int) *page {
	for len(c.pages) <= i {
		c.pages = append(c.pages, page{})
	}
	return &c.pages[i]
}

// read copies cached data at off into p. It stops with EIO at a bad sector.
func (c *content) read(p []byte, off int64) (int, error) {
	if off >= c.size {
		return 0, io.EOF
	}
	n := int(min(int64(len(p)), c.size-off))
	for done := 0; done < n; {
		i, at := int((off+int64(done))/BlockSize), int((off+int64(done))%BlockSize)
		part := p[done:min(n, done+BlockSize-at)]
		if i < len(c.pages) && c.pages[i].bad != 0 {
			if good := c.pages[i].readable(at); good < len(part) {
				return done + copy(part[:good], c.pages[i].content()[at:]), syscall.EIO
			}
		}
		if i < len(c.pages) && c.pages[i].now != nil {
			copy(part, c.pages[i].now[at:])
		} else {
			clear(part)
		}
		done += len(part)
	}
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

// readable returns the number of bytes from at up to the next bad sector or the end of the page.
func (pg *page) readable(at int) int {
	for s := at / SectorSize; s < sectorsPerPage; s++ {
		if pg.bad&(1<<s) != 0 {
			return max(0, s*SectorSize-at)
		}
	}
	return BlockSize - at
}

// content returns the cached version of the page.
func (pg *page) content() *block {
	if pg.now == nil {
		return &zeros
	}
	return pg.now
}

// write copies p into the cache at the given offset. It calls the given function to allocate space for each new
// page, and stops if that fails. The "older" argument is the percent chance that the previous content of a
// dirty sector reaches the disk before it is overwritten.
func (c *content) write(p []byte, off int64, hold func() error, rng *rand.Rand, older int) (int, error) {
	for done := 0; done < len(p); {
		i, at := int((off+int64(done))/BlockSize), int((off+int64(done))%BlockSize)
		part := p[done:min(len(p), done+BlockSize-at)]
		pg := c.grow(i)
		if pg.bad != 0 && len(part) < BlockSize { // a partial write needs to read the block first
			return done, syscall.EIO
		}
		pg.bad = 0
		if !pg.held {
			if err := hold(); err != nil {
				return done, err
			}
			pg.held = true
		}
		pg.write(part, at, rng, older)
		c.touch(i)
		done += len(part)
		if end := off + int64(done); end > c.diskSize {
			c.grown = max(c.grown, end)
		}
		c.size = max(c.size, off+int64(done))
	}
	return len(p), nil
}

func (pg *page) write(part []byte, at int, rng *rand.Rand, older int) {
	mask := sectorMask(at, len(part))
	for s := range sectorsPerPage {
		if pg.dirty&mask&(1<<s) != 0 && hit(rng, older) {
			pg.store(1 << s)
		}
	}
	pg.dirty |= mask
	pg.lost &^= mask
	if isZero(part) && (pg.now == nil || len(part) == BlockSize) {
		pg.now, pg.owned = nil, false
		return
	}
	pg.own()
	copy(pg.now[at:], part)
}

// own gives the page a private copy of its cached block, so that it can be modified in place.
func (pg *page) own() {
	if pg.owned {
		return
	}
	b := new(block)
	if pg.now != nil {
		*b = *pg.now
	}
	pg.now, pg.owned = b, true
}

// store writes the sectors in mask to the disk.
func (pg *page) store(mask uint8) {
	if mask == 0xff || (pg.dirty|pg.lost)&^mask == 0 {
		pg.disk, pg.owned = pg.now, false
		return
	}
	b := new(block)
	if pg.disk != nil {
		*b = *pg.disk
	}
	for s := range sectorsPerPage {
		if mask&(1<<s) != 0 {
			copySector(b, pg.now, s, SectorSize)
		}
	}
	pg.disk = b
}

// sync makes all dirty sectors and the file size durable.
func (c *content) sync() {
	for i := c.lo; i < c.hi; i++ {
		pg := &c.pages[i]
		pg.stable = pg.held
		if pg.dirty != 0 {
			pg.store(pg.dirty)
			pg.dirty = 0
		}
	}
	c.diskSize = max(c.diskSize, c.grown)
	c.grown = 0
	c.resetDirtyRange()
}

// failSync simulates a failed sync. It marks all dirty sectors clean, but writes each to the disk only with the
// given percent chance.
func (c *content) failSync(rng *rand.Rand, keeps int) {
	for i := c.lo; i < c.hi; i++ {
		pg := &c.pages[i]
		kept := drawSectors(pg.dirty, rng, keeps)
		if kept != 0 {
			pg.store(kept)
		}
		pg.lost |= pg.dirty &^ kept
		pg.dirty = 0
		pg.stable = pg.stable || pg.held && kept != 0
	}
	if hit(rng, keeps) {
		c.diskSize = max(c.diskSize, c.grown)
	}
	c.grown = 0
	c.resetDirtyRange()
}

// writeBack writes a random subset of the dirty sectors in the first end bytes to the disk. They stay dirty,
// because writeback guarantees nothing.
func (c *content) writeBack(end int64, rng *rand.Rand, percent int) {
	for i := c.lo; i < c.hi && int64(i)*BlockSize < end; i++ {
		if kept := drawSectors(c.pages[i].dirty, rng, percent); kept != 0 {
			c.pages[i].store(kept)
		}
	}
}

// evict drops the cached sectors that a failed sync lost, so that reads return the disk's version.
func (c *content) evict() {
	for i := range c.pages {
		pg := &c.pages[i]
		for s := range sectorsPerPage {
			if pg.lost&(1<<s) != 0 {
				pg.own()
				copySector(pg.now, pg.disk, s, SectorSize)
			}
		}
		pg.lost = 0
	}
}

func drawSectors(mask uint8, rng *rand.Rand, percent int) uint8 {
	var kept uint8
	for s := range sectorsPerPage {
		if mask&(1<<s) != 0 && hit(rng, percent) {
			kept |= 1 << s
		}
	}
	return kept
}

// copySector copies the first n bytes of sector s. A nil src is all zeros.
func copySector(dst, src *block, s, n int) {
	part := dst[s*SectorSize:][:n]
	if src == nil {
		clear(part)
		return
	}
	copy(part, src[s*SectorSize:])
}

func sectorMask(at, n int) uint8 {
	var m uint8
	for s := at / SectorSize; s*SectorSize < at+n; s++ {
		m |= 1 << s
	}
	return m
}

var zeros block

func isZero(p []byte) bool { return string(p) == string(zeros[:len(p)]) }
