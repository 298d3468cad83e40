package faultfs

import (
	"io/fs"
	"slices"
	"strings"
)

// FileInfo is the path and size of a file.
type FileInfo struct {
	Path string
	Size int64
}

// Files returns all currently visible files, sorted by path.
func (f *FS) Files() []FileInfo {
	f.mu.Lock()
	defer f.mu.Unlock()
	var out []FileInfo
	var walk func(dir *node, at string)
	walk = func(dir *node, at string) {
		for name, n := range dir.children {
			if n.isDir() {
				walk(n, at+name+"/")
			} else {
				out = append(out, FileInfo{at + name, n.size})
			}
		}
	}
	walk(f.root, "")
	slices.SortFunc(out, func(a, b FileInfo) int { return strings.Compare(a.Path, b.Path) })
	return out
}

// FlipBit simulates bit rot by inverting one bit of a file, both in the cache and on the disk.
func (f *FS) FlipBit(path string, offset int64, bit uint) error {
	return f.damage(path, func(n *node) error {
		return n.alter(offset, func(b *byte) { *b ^= 1 << (bit % 8) })
	})
}

// Overwrite replaces bytes of a file, both in the cache and on the disk.
func (f *FS) Overwrite(path string, offset int64, p []byte) error {
	return f.damage(path, func(n *node) error {
		for i, v := range p {
			if err := n.alter(offset+int64(i), func(b *byte) { *b = v }); err != nil {
				return err
			}
		}
		return nil
	})
}

// MarkBadSector makes the sector at the given file offset unreadable until its whole block is overwritten.
func (f *FS) MarkBadSector(path string, offset int64) error {
	return f.damage(path, func(n *node) error {
		if offset < 0 || offset >= n.size {
			return fs.ErrInvalid
		}
		n.grow(int(offset / BlockSize)).bad |= sectorMask(int(offset%BlockSize), 1)
		return nil
	})
}

// Truncate shortens a file to size bytes, both in the cache and on the disk.
func (f *FS) Truncate(path string, size int64) error {
	return f.damage(path, func(n *node) error {
		if size < 0 || size > n.size {
			return fs.ErrInvalid
		}
		n.size, n.diskSize = size, min(n.diskSize, size)
		n.grown = min(n.grown, size)
		for i := range n.pages {
			if end := size - int64(i)*BlockSize; end < BlockSize {
				pg := &n.pages[i]
				pg.now, pg.owned = truncateBlock(pg.now, int(max(0, end))), false
				pg.disk = truncateBlock(pg.disk, int(max(0, end)))
			}
		}
		return nil
	})
}

// RemoveFile removes a file and makes all pending directory changes durable.
func (f *FS) RemoveFile(path string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.remove(path); err != nil {
		return wrap(Op{Kind: Remove, Path: clean(path)}, err)
	}
	for _, ch := range f.pending {
		f.commit(ch)
	}
	f.pending = nil
	return nil
}

// EvictCache simulates memory pressure by dropping clean pages. Reads then no longer see the data that a failed
// sync lost.
func (f *FS) EvictCache() {
	f.mu.Lock()
	defer f.mu.Unlock()
	var walk func(n *node)
	walk = func(n *node) {
		n.evict()
		for _, child := range n.children {
			walk(child)
		}
	}
	walk(f.root)
}

// damage applies change to a file directly, bypassing fault injection and the counters.
func (f *FS) damage(path string, change func(*node) error) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	n, err := f.lookup(path)
	if err == nil && n.isDir() {
		err = fs.ErrInvalid
	}
	if err == nil {
		err = change(n)
	}
	return wrap(Op{Kind: Write, Path: clean(path)}, err)
}

// alter modifies one byte, both in the cache and on the disk.
func (n *node) alter(offset int64, change func(*byte)) error {
	if offset < 0 || offset >= n.size {
		return fs.ErrInvalid
	}
	pg := n.grow(int(offset / BlockSize))
	shared := pg.now == pg.disk
	pg.own()
	change(&pg.now[offset%BlockSize])
	if shared {
		pg.disk, pg.owned = pg.now, false
		return nil
	}
	b := new(block)
	if pg.disk != nil {
		*b = *pg.disk
	}
	change(&b[offset%BlockSize])
	pg.disk = b
	return nil
}
