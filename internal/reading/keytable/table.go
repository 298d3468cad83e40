package keytable

import (
	"bytes"
	"iter"
	"slices"

	"github.com/quirelog/quire/internal/ident"
)

// maxNode is how many leaves a node has at most.
const maxNode = 512

// Table maps keys to entries, in the order of the keys. It is two levels of
// sorted stretches above leaves that are not sorted: a key is found by a search
// among few enough boundaries to stay in the processor's cache, then by one byte
// of its position. A hash table beside a tree would take more memory, and a tree
// that compares whole keys on each level several times as long.
//
// A Clone costs next to nothing: the two share what neither has written to
// since. A Table is not safe for concurrent use; of two clones each may have a
// goroutine of its own.
type Table struct {
	owner  *owner
	bounds bounds  // of the nodes
	nodes  []*node // never empty, and no node is
	len    int
	bytes  int // of the keys
	// hints are nil until keys of a large table are looked up.
	hints *[hintCount]hint
}

// owner tells whose a node or a leaf is: others copy it before they write.
type owner struct{ _ byte }

// node has neighbouring leaves. Each has the keys from its bound on, up to the
// next one. The first bound of all is the empty key.
type node struct {
	owner  *owner
	bounds bounds
	leaves []*leaf
}

// NewTable makes an empty Table.
func NewTable() *Table {
	o := new(owner)
	return &Table{o, newBounds([]string{""}), []*node{{o, newBounds([]string{""}), []*leaf{{owner: o}}}}, 0, 0, nil}
}

// Len is the number of keys.
func (t *Table) Len() int { return t.len }

// keyMemory is about what a key takes beside itself.
const keyMemory = 64

// Memory is about how many bytes the table takes, also where it shares them with a clone.
func (t *Table) Memory() int64 { return int64(t.len*keyMemory + t.bytes) }

// Clone gives a table of the same content that goes its own way.
func (t *Table) Clone() *Table {
	t.owner = new(owner)
	return &Table{new(owner), t.bounds.clone(), slices.Clone(t.nodes), t.len, t.bytes, nil}
}

// seek finds the leaf that a key belongs to.
func (t *Table) seek(key []byte) (n, l int) {
	n = t.bounds.find(key)
	return n, t.nodes[n].bounds.find(key)
}

// Get gives the entry of a key at a position, nil if there is none. It is valid
// until the next Set or Sweep, and not to be written to.
func (t *Table) Get(key []byte, at ident.Position) *Entry {
	if leaf, i := t.hinted(at); leaf != nil && bytes.Equal(leaf.key(i), key) {
		return &leaf.cells[i]
	}
	n, l := t.seek(key)
	leaf := t.nodes[n].leaves[l]
	if i := leaf.find(byte(at), key); i >= 0 {
		if t.takesHints() {
			t.hints[at%hintCount] = hint{checkOf(at), uint16(n), uint16(l), uint8(i)}
		}
		return &leaf.cells[i]
	}
	return nil
}

// Set gives the entry of a key to write to, a zero one if the key is new. It is
// valid until the next Set, Clone or Sweep.
func (t *Table) Set(key []byte, at ident.Position) *Entry {
	if leaf, i := t.hinted(at); leaf != nil && leaf.owner == t.owner && bytes.Equal(leaf.key(i), key) {
		return &leaf.cells[i]
	}
	n, l := t.seek(key)
	leaf := t.own(n, l)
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

// own gives a leaf that may be written to.
func (t *Table) own(n, l int) *leaf {
	nd := t.ownNode(n)
	if nd.leaves[l].owner != t.owner {
		nd.leaves[l] = nd.leaves[l].copy(t.owner)
	}
	return nd.leaves[l]
}

func (t *Table) ownNode(n int) *node {
	nd := t.nodes[n]
	if nd.owner != t.owner {
		nd = &node{t.owner, nd.bounds.clone(), slices.Clone(nd.leaves)}
		t.nodes[n] = nd
	}
	return nd
}

// split makes two leaves of one, and of a full node two nodes.
func (t *Table) split(n, l int) {
	nd := t.ownNode(n)
	full := nd.leaves[l]
	places := full.order(nil)
	half := len(places) / 2
	nd.leaves[l] = full.pick(t.owner, places[:half])
	nd.leaves = slices.Insert(nd.leaves, l+1, full.pick(t.owner, places[half:]))
	nd.bounds.insert(l+1, string(full.key(places[half])))
	if half := len(nd.leaves) / 2; len(nd.leaves) > maxNode {
		lows := nd.bounds.lows
		t.nodes[n] = &node{t.owner, newBounds(lows[:half]), slices.Clone(nd.leaves[:half])}
		t.nodes = slices.Insert(t.nodes, n+1, &node{t.owner, newBounds(lows[half:]), slices.Clone(nd.leaves[half:])})
		t.bounds.insert(n+1, lows[half])
	}
}

// From goes over the keys from one on, in their order. The table is not to be
// written to meanwhile, and the keys are valid until it is.
func (t *Table) From(key []byte) iter.Seq2[[]byte, *Entry] {
	return func(yield func([]byte, *Entry) bool) {
		var places []int
		n, l := t.seek(key)
		for ; n < len(t.nodes); n, l = n+1, 0 {
			for _, leaf := range t.nodes[n].leaves[l:] {
				places = leaf.order(places)
				for _, i := range places {
					if k := leaf.key(i); bytes.Compare(k, key) >= 0 && !yield(k, &leaf.cells[i]) {
						return
					}
				}
			}
		}
	}
}

// Sweep removes the keys that are not to be kept from one leaf, the one that a
// key belongs to, and gives the first key behind it, false at the end. Small
// leaves join the one before them.
func (t *Table) Sweep(key []byte, keep func([]byte, *Entry) bool) (next []byte, more bool) {
	n, l := t.seek(key)
	old := t.nodes[n].leaves[l]
	if lows := t.nodes[n].bounds.lows; l+1 < len(lows) {
		next, more = []byte(lows[l+1]), true
	} else if n+1 < len(t.nodes) {
		next, more = []byte(t.bounds.lows[n+1]), true
	}
	var places []int
	for i := range old.cells {
		if keep(old.key(i), &old.cells[i]) {
			places = append(places, i)
		}
	}
	if len(places) < len(old.cells) {
		t.len -= len(old.cells) - len(places)
		t.bytes -= len(old.keys)
		for _, i := range places {
			t.bytes += len(old.key(i))
		}
		t.ownNode(n).leaves[l] = old.pick(t.owner, places)
	}
	t.join(n, l)
	return next, more
}

// join adds a leaf to the one before it in its node if both are small.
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
	into, from := t.own(n, l-1), nd.leaves[l]
	for i := range from.cells {
		into.add(from.tags[i], from.key(i), from.cells[i])
	}
	nd = t.nodes[n]
	nd.leaves = slices.Delete(nd.leaves, l, l+1)
	nd.bounds.remove(l)
}

// removeNode removes an empty node. Its stretch goes to the one before it, and
// that of the first to the second.
func (t *Table) removeNode(n int) {
	if n == 0 {
		first := t.ownNode(1)
		first.bounds.lows[0] = ""
		first.bounds.number()
		t.bounds.lows[1] = ""
	}
	t.nodes = slices.Delete(t.nodes, n, n+1)
	t.bounds.remove(n)
	t.bounds.number()
}
