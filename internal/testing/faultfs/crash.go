package faultfs

import (
	"math/rand/v2"
	"slices"
)

// CrashOptions controls how much unsynced state survives a simulated crash.
type CrashOptions struct {
	// Seed determines which sectors and directory changes survive.
	Seed uint64
	// Survive is the percent chance that each unsynced sector, size change and directory change reaches the
	// disk.
	Survive int
	// Mixed makes each file randomly keep all, none or Survive percent of its unsynced data.
	Mixed bool
	// Torn is the percent chance that only a prefix of a surviving sector is written. The default is 0, since
	// disks promise atomic sector writes.
	Torn int
}

// Crash returns a new file system with one possible state of the disk after a power failure at this moment.
// Everything in it is durable, and it has no open files, locks or faults. f is unchanged and remains usable.
func (f *FS) Crash(o CrashOptions) *FS {
	f.mu.Lock()
	defer f.mu.Unlock()
	c := New(f.cfg)
	c.cfg.Seed = o.Seed
	names := f.survivingNames(o)
	seen := map[*node]*node{}
	var copyNode func(n *node, at string) *node
	copyNode = func(n *node, at string) *node {
		if m := seen[n]; m != nil {
			return m
		}
		m := n.crash(o, at)
		seen[n] = m
		c.used += m.blocks * BlockSize
		for _, name := range sortedNames(names(n)) {
			child := copyNode(names(n)[name], at+"/"+name)
			child.links++
			child.claims++
			m.children[name], m.disk[name] = child, child
		}
		return m
	}
	c.root = copyNode(f.root, "")
	c.root.links, c.root.claims = 1, 1
	return c
}

// survivingNames randomly selects the pending directory changes that survive, and returns a function that lists
// a directory after the crash.
func (f *FS) survivingNames(o CrashOptions) func(dir *node) map[string]*node {
	after := map[*node]map[string]*node{}
	rng := newRand(o.Seed, "/")
	survive := o.draw(rng)
	for _, ch := range f.pending {
		if !hit(rng, survive) {
			continue
		}
		for _, e := range ch {
			if after[e.dir] == nil {
				after[e.dir] = map[string]*node{}
				for name, n := range e.dir.disk {
					after[e.dir][name] = n
				}
			}
			if e.to == nil {
				delete(after[e.dir], e.name)
			} else {
				after[e.dir][e.name] = e.to
			}
		}
	}
	return func(dir *node) map[string]*node {
		if m, ok := after[dir]; ok {
			return m
		}
		return dir.disk
	}
}

// draw returns the survival percentage to use for one file.
func (o CrashOptions) draw(rng *rand.Rand) int {
	if !o.Mixed {
		return o.Survive
	}
	return [...]int{0, o.Survive, 100}[rng.IntN(3)]
}

// crash returns the node's state after a power failure, without its children.
func (n *node) crash(o CrashOptions, at string) *node {
	if n.isDir() {
		return newDir(at)
	}
	m := &node{path: at, rng: newRand(o.Seed, at), mod: n.mod}
	rng := newRand(o.Seed, n.path)
	survive := o.draw(rng)
	m.size = n.crashSize(rng, survive)
	m.diskSize = m.size
	m.pages = make([]page, len(n.pages))
	for i := range n.pages {
		from, to := &n.pages[i], &m.pages[i]
		b, written := from.crash(rng, survive, o.Torn)
		if end := m.size - int64(i)*BlockSize; end < BlockSize {
			b = truncateBlock(b, int(max(0, end)))
		}
		to.now, to.disk, to.bad = b, b, from.bad
		to.held = from.stable || from.held && (written || hit(rng, survive))
		to.stable = to.held
		if to.held {
			m.blocks++
		}
	}
	return m
}

// crashSize returns a random file size between the durable and the cached size.
func (n *node) crashSize(rng *rand.Rand, survive int) int64 {
	if n.grown <= n.diskSize {
		return n.diskSize
	}
	switch {
	case !hit(rng, survive):
		return n.diskSize
	case survive == 100 || rng.IntN(2) == 0:
		return n.grown
	default:
		return n.diskSize + rng.Int64N(n.grown-n.diskSize)
	}
}

// crash returns the page's content after a power failure, and reports whether it includes unsynced data.
func (pg *page) crash(rng *rand.Rand, survive, torn int) (b *block, written bool) {
	if pg.dirty == 0 {
		return pg.disk, false
	}
	kept := drawSectors(pg.dirty, rng, survive)
	if kept == pg.dirty && pg.lost == 0 && torn == 0 {
		pg.owned = false
		return pg.now, true
	}
	b = new(block)
	if pg.disk != nil {
		*b = *pg.disk
	}
	for s := range sectorsPerPage {
		if kept&(1<<s) == 0 {
			continue
		}
		n := SectorSize
		if hit(rng, torn) {
			n = rng.IntN(SectorSize)
		}
		copySector(b, pg.now, s, n)
	}
	return b, kept != 0
}

// truncateBlock returns a copy of b with the bytes from end on zeroed.
func truncateBlock(b *block, end int) *block {
	if b == nil || end == 0 {
		return nil
	}
	c := *b
	clear(c[end:])
	return &c
}

// Clone returns an independent copy of the file system, including its cache and unsynced changes, but without
// open files, locks or faults.
func (f *FS) Clone() *FS {
	f.mu.Lock()
	defer f.mu.Unlock()
	c := New(f.cfg)
	seen := map[*node]*node{}
	var copyNode func(n *node) *node
	copyNode = func(n *node) *node {
		if n == nil {
			return nil
		}
		if m := seen[n]; m != nil {
			return m
		}
		m := n.clone(f.cfg.Seed)
		seen[n] = m
		c.used += m.blocks * BlockSize
		for _, name := range sortedNames(n.children) {
			m.children[name] = copyNode(n.children[name])
		}
		for _, name := range sortedNames(n.disk) {
			m.disk[name] = copyNode(n.disk[name])
		}
		return m
	}
	c.root = copyNode(f.root)
	for _, ch := range f.pending {
		ch = slices.Clone(ch)
		for i, e := range ch {
			ch[i] = entry{copyNode(e.dir), e.name, copyNode(e.to)}
		}
		c.pending = append(c.pending, ch)
	}
	for _, m := range seen {
		c.updateUsage(m)
	}
	return c
}

func (n *node) clone(seed uint64) *node {
	if n.isDir() {
		m := newDir(n.path)
		m.links, m.claims = n.links, n.claims
		return m
	}
	for i := range n.pages {
		n.pages[i].owned = false
	}
	m := &node{
		path: n.path, content: n.content, rng: newRand(seed, n.path), mod: n.mod,
		links: n.links, claims: n.claims, blocks: n.blocks,
	}
	m.pages = slices.Clone(n.pages)
	return m
}
