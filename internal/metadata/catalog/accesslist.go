package catalog

import (
	"iter"
	"slices"
	"strings"
)

// maxAccessChunk is the largest number of entries in one chunk of an AccessList.
const maxAccessChunk = 256

// AccessList is an immutable list of access entries, sorted by name. The zero value is empty.
//
// It is stored in chunks, and a changed list shares all but one of them with the original. So neither a change nor finding
// out what has changed visits every entry, which would make a long series of changes take quadratic time.
type AccessList struct {
	chunks     [][]*Access // none is empty
	len, bytes int
}

// All iterates over the entries in order.
func (l AccessList) All() iter.Seq[*Access] {
	return func(yield func(*Access) bool) {
		for _, chunk := range l.chunks {
			for _, a := range chunk {
				if !yield(a) {
					return
				}
			}
		}
	}
}

// Get returns the entry with the given name, or nil.
func (l AccessList) Get(name string) *Access {
	if c, i, found := l.find(name); found {
		return l.chunks[c][i]
	}
	return nil
}

// find returns the chunk and the index at which an entry is, or would be inserted.
func (l AccessList) find(name string) (c, i int, found bool) {
	if len(l.chunks) == 0 {
		return 0, 0, false
	}
	c, _ = slices.BinarySearchFunc(l.chunks[:len(l.chunks)-1], name, func(chunk []*Access, name string) int {
		return strings.Compare(chunk[len(chunk)-1].Name, name)
	})
	i, found = slices.BinarySearchFunc(l.chunks[c], name, func(a *Access, name string) int { return strings.Compare(a.Name, name) })
	return c, i, found
}

// Without returns the list without the named entry.
func (l AccessList) Without(name string) AccessList {
	c, i, found := l.find(name)
	if !found {
		return l
	}
	old := l.chunks[c]
	l.len, l.bytes = l.len-1, l.bytes-len(old[i].Value)
	return l.withChunk(c, slices.Concat(old[:i], old[i+1:]))
}

// with returns the list with an entry added or replaced.
func (l AccessList) with(a *Access) AccessList {
	if len(l.chunks) == 0 {
		return AccessList{[][]*Access{{a}}, 1, len(a.Value)}
	}
	c, i, found := l.find(a.Name)
	old, rest := l.chunks[c], i
	if found {
		l.len, l.bytes, rest = l.len-1, l.bytes-len(old[i].Value), i+1
	}
	l.len, l.bytes = l.len+1, l.bytes+len(a.Value)
	return l.withChunk(c, slices.Concat(old[:i], []*Access{a}, old[rest:]))
}

// withChunk returns the list with chunk c replaced. It drops an empty chunk, and halves one that is too large.
func (l AccessList) withChunk(c int, chunk []*Access) AccessList {
	var parts [][]*Access
	if n := len(chunk); n > maxAccessChunk {
		parts = [][]*Access{slices.Clone(chunk[:n/2]), slices.Clone(chunk[n/2:])}
	} else if n > 0 {
		parts = [][]*Access{chunk}
	}
	l.chunks = slices.Concat(l.chunks[:c], parts, l.chunks[c+1:])
	return l
}

// load appends an entry to a list that is not shared yet, without checking the order.
func (l *AccessList) load(a *Access) {
	if l.len%maxAccessChunk == 0 {
		l.chunks = append(l.chunks, nil)
	}
	last := &l.chunks[len(l.chunks)-1]
	*last, l.len, l.bytes = append(*last, a), l.len+1, l.bytes+len(a.Value)
}

// ChangesSince iterates in order over the names whose entry is not the same as in another list. It yields each with its
// entry in l, or nil if it has none.
func (l AccessList) ChangesSince(old AccessList) iter.Seq2[string, *Access] {
	return func(yield func(string, *Access) bool) {
		was, is := accessCursor{chunks: old.chunks}, accessCursor{chunks: l.chunks}
		for more := true; more; {
			switch a, b := was.head(), is.head(); {
			case a == nil && b == nil:
				return
			case a == b && &was.rest[0] == &is.rest[0]: // a shared chunk
				was.rest, is.rest = nil, nil
			case b == nil || a != nil && a.Name < b.Name:
				was.rest, more = was.rest[1:], yield(a.Name, nil)
			default:
				if a != nil && a.Name == b.Name {
					was.rest = was.rest[1:]
				}
				is.rest, more = is.rest[1:], a == b || yield(b.Name, b)
			}
		}
	}
}

// accessCursor is a position in an AccessList: the rest of the current chunk, and the chunks after it.
type accessCursor struct {
	rest   []*Access
	chunks [][]*Access
}

// head returns the entry at the cursor, or nil at the end.
func (c *accessCursor) head() *Access {
	if len(c.rest) == 0 {
		if len(c.chunks) == 0 {
			return nil
		}
		c.rest, c.chunks = c.chunks[0], c.chunks[1:]
	}
	return c.rest[0]
}
