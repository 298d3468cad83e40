package faultfs

import (
	"io/fs"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"
)

// node is a file or a directory.
type node struct {
	// path is the path at which the node was created. It seeds the node's random choices.
	path string
	// children holds the visible directory entries and is nil for a file. disk holds the durable entries.
	children, disk map[string]*node
	content
	rng *rand.Rand
	mod time.Time
	// links counts the visible directory entries for the node, claims counts the durable or pending entries
	// that could exist after a crash, and opens counts its handles. The node's space is freed when all three
	// are zero.
	links, claims, opens int
	// blocks is the number of allocated blocks. limbo is set if the file has been removed but a crash could
	// still bring it back, so that its blocks are counted in FS.limbo.
	blocks int64
	limbo  bool
}

func newDir(at string) *node {
	return &node{path: at, children: map[string]*node{}, disk: map[string]*node{}}
}

func (n *node) isDir() bool { return n.children != nil }

// change is an unsynced directory operation. It survives a crash entirely or not at all.
type change []entry

// entry is one edit to a directory: it points a name at a file or directory, or removes the name if the target
// is nil.
type entry struct {
	dir  *node
	name string
	to   *node
}

// clean returns the canonical form of a path: slash-separated, with no leading slash, and empty for the root.
func clean(name string) string {
	c := path.Clean("/" + name)
	return strings.TrimPrefix(c, "/")
}

// find resolves a path. n is nil if only the last element does not exist.
func (f *FS) find(name string) (dir *node, base string, n *node, err error) {
	rest := clean(name)
	if rest == "" {
		return nil, "", f.root, nil
	}
	dir = f.root
	for {
		head, tail, more := strings.Cut(rest, "/")
		n = dir.children[head]
		if !more {
			return dir, head, n, nil
		}
		switch {
		case n == nil:
			return nil, "", nil, fs.ErrNotExist
		case !n.isDir():
			return nil, "", nil, syscall.ENOTDIR
		}
		dir, rest = n, tail
	}
}

// lookup finds an existing node.
func (f *FS) lookup(name string) (*node, error) {
	_, _, n, err := f.find(name)
	if err == nil && n == nil {
		err = fs.ErrNotExist
	}
	return n, err
}

// slot resolves a path whose directory entry is about to change. It rejects the root, which has no directory
// entry.
func (f *FS) slot(name string) (dir *node, base string, n *node, err error) {
	dir, base, n, err = f.find(name)
	if err == nil && dir == nil {
		err = fs.ErrInvalid
	}
	return dir, base, n, err
}

// set applies a change to the visible directory entries and records it as pending.
func (f *FS) set(ch ...entry) {
	for _, e := range ch {
		old := e.dir.children[e.name]
		if e.to == nil {
			delete(e.dir.children, e.name)
		} else {
			e.dir.children[e.name] = e.to
			e.to.links++
			e.to.claims++
		}
		if old != nil {
			old.links--
			f.updateUsage(old)
		}
	}
	f.pending = append(f.pending, ch)
}

// commit makes a pending change durable.
func (f *FS) commit(ch change) {
	for _, e := range ch {
		old := e.dir.disk[e.name]
		if e.to == nil {
			delete(e.dir.disk, e.name)
		} else {
			e.dir.disk[e.name] = e.to
		}
		if old != nil {
			old.claims--
			f.updateUsage(old)
		}
	}
}

// syncDir makes a directory's pending changes durable, skipping those that the given predicate rejects to
// simulate a failed sync. The skipped changes stay pending, unlike file sectors, because a real file system
// journals its directory changes and either commits them eventually or fails as a whole.
func (f *FS) syncDir(dir *node, stored func() bool) {
	kept := f.pending[:0]
	for _, ch := range f.pending {
		if slices.ContainsFunc(ch, func(e entry) bool { return e.dir == dir }) && stored() {
			f.commit(ch)
		} else {
			kept = append(kept, ch)
		}
	}
	clear(f.pending[len(kept):])
	f.pending = kept
}

// create creates an empty file, first removing any existing entry with that name.
func (f *FS) create(dir *node, base, at string) *node {
	if dir.children[base] != nil {
		f.set(entry{dir, base, nil})
	}
	n := &node{path: at, rng: newRand(f.cfg.Seed, at), mod: time.Now()}
	f.set(entry{dir, base, n})
	return n
}

func (f *FS) remove(name string) error {
	dir, base, n, err := f.slot(name)
	switch {
	case err != nil:
		return err
	case n == nil:
		return fs.ErrNotExist
	case len(n.children) > 0:
		return syscall.ENOTEMPTY
	}
	f.set(entry{dir, base, nil})
	return nil
}

func (f *FS) rename(oldname, newname string) error {
	dir, base, n, err := f.slot(oldname)
	if err != nil {
		return err
	}
	if n == nil {
		return fs.ErrNotExist
	}
	toDir, toBase, to, err := f.slot(newname)
	switch {
	case err != nil:
		return err
	case to == n:
		return nil
	case to != nil && (to.isDir() || n.isDir()):
		return fs.ErrExist
	}
	f.set(entry{toDir, toBase, n}, entry{dir, base, nil})
	return nil
}

func (f *FS) mkdirAll(name string) error {
	at := f.root
	for part := range strings.SplitSeq(clean(name), "/") {
		if part == "" {
			continue
		}
		next := at.children[part]
		switch {
		case next == nil:
			next = newDir(path.Join(at.path, part))
			f.set(entry{at, part, next})
		case !next.isDir():
			return syscall.ENOTDIR
		}
		at = next
	}
	return nil
}

func (f *FS) removeAll(name string) error {
	dir, base, n, err := f.slot(name)
	if err != nil || n == nil {
		return nil //nolint:nilerr // as with os.RemoveAll, a missing path is not an error
	}
	f.removeTree(dir, base, n)
	return nil
}

func (f *FS) removeTree(dir *node, base string, n *node) {
	for _, name := range sortedNames(n.children) {
		f.removeTree(n, name, n.children[name])
	}
	f.set(entry{dir, base, nil})
}

func sortedNames(m map[string]*node) []string {
	names := make([]string, 0, len(m))
	for name := range m {
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}
