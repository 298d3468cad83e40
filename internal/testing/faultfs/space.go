package faultfs

import "syscall"

// allocateBlock allocates one block for n, or returns ENOSPC.
func (f *FS) allocateBlock(n *node) error {
	if err := f.reserve(1); err != nil {
		return err
	}
	n.blocks++
	f.used += BlockSize
	return nil
}

// reserve returns ENOSPC unless the given number of additional blocks fit. Removed files occupy space until
// their removal is durable. When space runs short, reserve first commits all pending directory changes, as a
// journaling file system does.
func (f *FS) reserve(blocks int64) error {
	if f.cfg.Capacity == 0 || f.used+blocks*BlockSize <= f.cfg.Capacity {
		return nil
	}
	for _, ch := range f.pending {
		f.commit(ch)
	}
	f.pending = nil
	if f.used+blocks*BlockSize > f.cfg.Capacity {
		return syscall.ENOSPC
	}
	return nil
}

// preallocate allocates all blocks of a byte range, or none of them, without changing the file size.
func (f *FS) preallocate(n *node, off, length int64) error {
	if off < 0 || length <= 0 {
		return syscall.EINVAL
	}
	first, last := int(off/BlockSize), int((off+length-1)/BlockSize)
	n.grow(last)
	var missing int64
	for i := first; i <= last; i++ {
		if !n.pages[i].held {
			missing++
		}
	}
	if err := f.reserve(missing); err != nil {
		return err
	}
	n.blocks += missing
	f.used += missing * BlockSize
	for i := first; i <= last; i++ {
		n.pages[i].held = true
	}
	n.touch(first)
	n.touch(last)
	return nil
}

// updateUsage updates the space accounting after n's links or handles have changed, and frees n once nothing
// can refer to it.
func (f *FS) updateUsage(n *node) {
	limbo := n.links == 0 && n.opens == 0
	if limbo != n.limbo {
		n.limbo = limbo
		if limbo {
			f.limbo += n.blocks * BlockSize
		} else {
			f.limbo -= n.blocks * BlockSize
		}
	}
	if !limbo || n.claims != 0 {
		return
	}
	f.limbo -= n.blocks * BlockSize
	f.used -= n.blocks * BlockSize
	n.blocks, n.pages = 0, nil
	for _, child := range n.disk {
		child.claims--
		f.updateUsage(child)
	}
	n.disk = nil
}
