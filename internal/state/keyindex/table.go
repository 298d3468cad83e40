package keyindex

import (
	"bytes"
	"iter"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
)

// maxNode is the maximum number of leaves in a node.
const maxNode = 512

// Table is an ordered map from keys to entries. It is a tree with two sorted levels above unsorted leaves. A
// lookup searches the separators, which are small enough to stay in the CPU cache, and then scans the leaf for
// one byte of the key's hash. A hash table next to a tree would use more memory, and a tree that compares whole
// keys at each level would be several times slower.
//
// Clones are copy-on-write. A Table is not safe for concurrent use, but each clone may be used by a different
// goroutine.
type Table struct {
	owner  *owner
	bounds separators // lower bounds of the nodes
	nodes  []*node    // at least one, each with at least one leaf
	len    int
	bytes  int // total length of the keys
	// hints caches where recently used keys were found. It is nil until the first lookup in a large table.
	hints *[hintCount]hint
}

// owner is the copy-on-write token of a table. A table must copy a node or leaf with a different owner before
// it modifies it.
type owner struct{ _ byte }

// node is an inner node of the tree, and holds adjacent leaves. Leaf i has the keys from the i-th separator key
// up to the next one. The first separator of the whole table is the empty key.
type node struct {
	owner  *owner
	bounds separators
	leaves []*leaf
}

// NewTable returns an empty Table.
func NewTable() *Table {
	o := new(owner)
	return &Table{o, newSeparators([]string{""}), []*node{{o, newSeparators([]string{""}), []*leaf{{owner: o}}}}, 0, 0, nil}
}

// Len returns the number of keys.
func (t *Table) Len() int { return t.len }

// keyMemory is the approximate memory overhead per key, in bytes.
const keyMemory = 64

// Memory returns the approximate size of the table in bytes, including memory shared with clones.
func (t *Table) Memory() int64 { return int64(t.len*keyMemory + t.bytes) }

// Clone returns an independent copy of the table. The two share nodes and leaves until either modifies them.
func (t *Table) Clone() *Table {
	t.owner = new(owner)
	return &Table{new(owner), t.bounds.clone(), slices.Clone(t.nodes), t.len, t.bytes, nil}
}

// seek returns the node and leaf indexes for a key.
func (t *Table) seek(key []byte) (n, l int) {
	n = t.bounds.find(key)
	return n, t.nodes[n].bounds.find(key)
}

// Get returns the entry of a key, or nil. The second argument must be the key's hash (keyspace.PositionOf). The
// entry is read-only, and valid until the next Set or Sweep.
func (t *Table) Get(key []byte, at ident.Position) *Entry {
	if leaf, i := t.hinted(at); leaf != nil && bytes.Equal(leaf.key(i), key) {
		return &leaf.cells[i]
	}
	n, l := t.seek(key)
	leaf := t.nodes[n].leaves[l]
	if i := leaf.find(byte(at), key); i >= 0 {
		if t.enableHints() {
			t.hints[at%hintCount] = hint{checkOf(at), uint16(n), uint16(l), uint8(i)}
		}
		return &leaf.cells[i]
	}
	return nil
}

// Set returns a writable pointer to a key's entry, inserting a zero entry if the key is new. The pointer is
// valid until the next Set, Clone or Sweep.
func (t *Table) Set(key []byte, at ident.Position) *Entry {
	if leaf, i := t.hinted(at); leaf != nil && leaf.owner == t.owner && bytes.Equal(leaf.key(i), key) {
		return &leaf.cells[i]
	}
	n, l := t.seek(key)
	leaf := t.mutableLeaf(n, l)
	if i := leaf.find(byte(at), key); i >= 0 {
		return &leaf.cells[i]
	}
	if len(leaf.cells) == maxLeaf {
		t.split(n, l)
		n, l = t.seek(key)
		leaf = t.nodes[n].leaves[l]
	}
	t.len++
	t.bytes += len(key)
	return leaf.add(byte(at), key, Entry{})
}

// mutableLeaf returns a leaf for writing, copying it and its node first if they are shared.
func (t *Table) mutableLeaf(n, l int) *leaf {
	nd := t.mutableNode(n)
	if nd.leaves[l].owner != t.owner {
		nd.leaves[l] = nd.leaves[l].copy(t.owner)
	}
	return nd.leaves[l]
}

func (t *Table) mutableNode(n int) *node {
	nd := t.nodes[n]
	if nd.owner != t.owner {
		nd = &node{t.owner, nd.bounds.clone(), slices.Clone(nd.leaves)}
		t.nodes[n] = nd
	}
	return nd
}

// split splits a leaf in two, and then its node if that has too many leaves.
func (t *Table) split(n, l int) {
	nd := t.mutableNode(n)
	full := nd.leaves[l]
	places := full.sortedIndexes(nil)
	half := len(places) / 2
	nd.leaves[l] = full.subset(t.owner, places[:half])
	nd.leaves = slices.Insert(nd.leaves, l+1, full.subset(t.owner, places[half:]))
	nd.bounds.insert(l+1, string(full.key(places[half])))
	if half := len(nd.leaves) / 2; len(nd.leaves) > maxNode {
		lows := nd.bounds.lows
		t.nodes[n] = &node{t.owner, newSeparators(lows[:half]), slices.Clone(nd.leaves[:half])}
		t.nodes = slices.Insert(t.nodes, n+1, &node{t.owner, newSeparators(lows[half:]), slices.Clone(nd.leaves[half:])})
		t.bounds.insert(n+1, lows[half])
	}
}

// From iterates in order over the keys at or after key. The table must not be modified during the iteration,
// and the keys are valid until it is next modified.
func (t *Table) From(key []byte) iter.Seq2[[]byte, *Entry] {
	return func(yield func([]byte, *Entry) bool) {
		var places []int
		n, l := t.seek(key)
		for ; n < len(t.nodes); n, l = n+1, 0 {
			for _, leaf := range t.nodes[n].leaves[l:] {
				places = leaf.sortedIndexes(places)
				for _, i := range places {
					if k := leaf.key(i); bytes.Compare(k, key) >= 0 && !yield(k, &leaf.cells[i]) {
						return
					}
				}
			}
		}
	}
}

// Sweep removes the entries for which keep returns false from the leaf that covers key. It returns the lower
// bound of the next leaf, or false after the last leaf. A leaf that has become small is merged into its
// predecessor.
func (t *Table) Sweep(key []byte, keep func([]byte, *Entry) bool) (next []byte, more bool) {
	n, l := t.seek(key)
	if lows := t.nodes[n].bounds.lows; l+1 < len(lows) {
		next, more = []byte(lows[l+1]), true
	} else if n+1 < len(t.nodes) {
		next, more = []byte(t.bounds.lows[n+1]), true
	}
	leaf, removed := t.nodes[n].leaves[l], uint64(0)
	for i := range leaf.cells {
		if !keep(leaf.key(i), &leaf.cells[i]) {
			removed |= 1 << i
		}
	}
	t.remove(n, l, removed)
	return next, more
}

// Delete removes a key, given the entry that Set has just returned for it.
func (t *Table) Delete(key []byte, e *Entry) {
	n, l := t.seek(key)
	cells := t.nodes[n].leaves[l].cells
	for i := range cells {
		if &cells[i] == e {
			t.remove(n, l, 1<<i)
			return
		}
	}
}

// remove deletes the entries of a leaf whose bits are set in the mask.
func (t *Table) remove(n, l int, mask uint64) {
	if mask != 0 {
		leaf := t.mutableLeaf(n, l)
		t.len, t.bytes = t.len-len(leaf.cells), t.bytes-len(leaf.keys)
		leaf.remove(mask)
		t.len, t.bytes = t.len+len(leaf.cells), t.bytes+len(leaf.keys)
	}
	t.join(n, l)
}

// Sample iterates over evenly spaced entries: all of a small table, and otherwise between n and twice as many.
func (t *Table) Sample(n int) iter.Seq[*Entry] {
	return func(yield func(*Entry) bool) {
		i, stride := 0, max(t.len/n, 1)
		for _, nd := range t.nodes {
			for _, leaf := range nd.leaves {
				for ; i < len(leaf.cells); i += stride {
					if !yield(&leaf.cells[i]) {
						return
					}
				}
				i -= len(leaf.cells)
			}
		}
	}
}

// join merges a leaf into its predecessor in the node if both are small. It also removes a node that has become
// empty.
func (t *Table) join(n, l int) {
	nd := t.nodes[n]
	if l == 0 {
		if len(nd.leaves) == 1 && len(nd.leaves[0].cells) == 0 && len(t.nodes) > 1 {
			t.removeNode(n)
		}
		return
	}
	if len(nd.leaves[l-1].cells)+len(nd.leaves[l].cells) > maxLeaf/2 {
		return
	}
	into, from := t.mutableLeaf(n, l-1), nd.leaves[l]
	for i := range from.cells {
		into.add(from.tags[i], from.key(i), from.cells[i])
	}
	nd = t.nodes[n]
	nd.leaves = slices.Delete(nd.leaves, l, l+1)
	nd.bounds.remove(l)
}

// removeNode removes an empty node. The previous node takes over its key interval, or the next one if it was
// the first.
func (t *Table) removeNode(n int) {
	if n == 0 {
		first := t.mutableNode(1)
		first.bounds.lows[0] = ""
		first.bounds.computeHeads()
		t.bounds.lows[1] = ""
	}
	t.nodes = slices.Delete(t.nodes, n, n+1)
	t.bounds.remove(n)
	t.bounds.computeHeads()
}
