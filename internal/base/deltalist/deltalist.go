// Package deltalist provides a sorted list that is part of a frequently written state, and in which each item is encoded as its
// difference from the previous one.
//
// A list is immutable, and consists of chunks that keep their encodings. A change copies and encodes one chunk and shares the
// others, so neither the change nor the next write has to visit all items.
package deltalist

import (
	"iter"
	"slices"
)

// chunkItems is the size of a chunk after a split. A chunk is split at twice that size.
const chunkItems = 32

// Item is an element of a List.
type Item[T any] interface {
	// Compare orders the items. A list has at most one of any equal items.
	Compare(other T) int
	// AppendAfter appends the item's encoding to b, given the item that precedes it.
	AppendAfter(b []byte, prev T) []byte
}

// List is an immutable sorted list. The zero value is empty.
type List[T Item[T]] struct {
	chunks []*chunk[T]
	n      int
}

// chunk holds at least one item. encoded lacks the first, whose encoding depends on the previous chunk.
type chunk[T Item[T]] struct {
	items   []T
	encoded []byte
}

func (c *chunk[T]) last() T { return c.items[len(c.items)-1] }

// Of returns the list of the given items, which must be in strictly ascending order. It takes ownership of the slice.
func Of[T Item[T]](items []T) List[T] { return List[T]{}.replace(0, 0, items) }

// replace returns the list that has items in place of the chunks from i up to j.
func (l List[T]) replace(i, j int, items []T) List[T] {
	n := l.n + len(items)
	for _, c := range l.chunks[i:j] {
		n -= len(c.items)
	}
	var fresh []*chunk[T]
	for len(items) > 0 {
		size := len(items)
		if size >= 2*chunkItems {
			size = chunkItems
		}
		c := &chunk[T]{items: items[:size:size], encoded: make([]byte, 0, 8*size)}
		for k := 1; k < size; k++ {
			c.encoded = items[k].AppendAfter(c.encoded, items[k-1])
		}
		fresh, items = append(fresh, c), items[size:]
	}
	return List[T]{slices.Concat(l.chunks[:i], fresh, l.chunks[j:]), n}
}

// search returns the chunk and the index in it at which x is or belongs. The list must not be empty.
func (l List[T]) search(x T) (i, k int, found bool) {
	i, _ = slices.BinarySearchFunc(l.chunks[:len(l.chunks)-1], x, func(c *chunk[T], x T) int { return c.last().Compare(x) })
	k, found = slices.BinarySearchFunc(l.chunks[i].items, x, T.Compare)
	return i, k, found
}

// Len returns the number of items.
func (l List[T]) Len() int { return l.n }

// First returns the lowest item, or false if the list is empty.
func (l List[T]) First() (first T, ok bool) {
	if l.n == 0 {
		return first, false
	}
	return l.chunks[0].items[0], true
}

// Find returns the item that is equal to x.
func (l List[T]) Find(x T) (item T, found bool) {
	if l.n > 0 {
		if i, k, found := l.search(x); found {
			return l.chunks[i].items[k], true
		}
	}
	return item, false
}

// With returns the list with x, which replaces an equal item.
func (l List[T]) With(x T) List[T] {
	if l.n == 0 {
		return Of([]T{x})
	}
	i, k, found := l.search(x)
	items, after := l.chunks[i].items, k
	if found {
		after++
	}
	return l.replace(i, i+1, slices.Concat(items[:k], []T{x}, items[after:]))
}

// Without returns the list without the item that is equal to x.
func (l List[T]) Without(x T) List[T] {
	if _, found := l.Find(x); !found {
		return l
	}
	i, k, _ := l.search(x)
	return l.replace(i, i+1, slices.Concat(l.chunks[i].items[:k], l.chunks[i].items[k+1:]))
}

// Split returns the items below x, and the others.
func (l List[T]) Split(x T) (below, rest List[T]) {
	if first, ok := l.First(); !ok || first.Compare(x) >= 0 {
		return List[T]{}, l
	}
	i, k, _ := l.search(x)
	return l.replace(i, len(l.chunks), l.chunks[i].items[:k]), l.replace(0, i+1, l.chunks[i].items[k:])
}

// All returns the items in ascending order.
func (l List[T]) All() iter.Seq[T] {
	return func(yield func(T) bool) {
		for _, c := range l.chunks {
			for _, x := range c.items {
				if !yield(x) {
					return
				}
			}
		}
	}
}

// Append appends the encodings of all items to b. The first is encoded as if it followed prev.
func (l List[T]) Append(b []byte, prev T) []byte {
	for _, c := range l.chunks {
		b, prev = append(c.items[0].AppendAfter(b, prev), c.encoded...), c.last()
	}
	return b
}
