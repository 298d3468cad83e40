package queue

import "container/heap"

// A record is in at most one heap at a time, and stores its index in that heap.

// seqHeap is a min-heap of records in the order in which they were read.
type byTurn []*record

func (h byTurn) Len() int           { return len(h) }
func (h byTurn) Less(i, j int) bool { return h[i].turn < h[j].turn }
func (h byTurn) Swap(i, j int)      { swap(h, i, j) }
func (h *byTurn) Push(x any)        { *h = append(*h, placed(x, len(*h))) }
func (h *byTurn) Pop() any          { return pop((*[]*record)(h)) }

func (h *byTurn) push(r *record)   { heap.Push(h, r) }
func (h *byTurn) pop() *record     { return heap.Pop(h).(*record) }
func (h *byTurn) remove(r *record) { heap.Remove(h, int(r.at)) }

// deadlineHeap is a min-heap of records ordered by the expiry of their lease or delay.
type byTime []*record

func (h byTime) Len() int           { return len(h) }
func (h byTime) Less(i, j int) bool { return h[i].until < h[j].until }
func (h byTime) Swap(i, j int)      { swap(h, i, j) }
func (h *byTime) Push(x any)        { *h = append(*h, placed(x, len(*h))) }
func (h *byTime) Pop() any          { return pop((*[]*record)(h)) }

func (h *byTime) push(r *record)   { heap.Push(h, r) }
func (h *byTime) fix(r *record)    { heap.Fix(h, int(r.at)) }
func (h *byTime) remove(r *record) { heap.Remove(h, int(r.at)) }

func swap(h []*record, i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].at, h[j].at = int32(i), int32(j)
}

func placed(x any, at int) *record {
	r := x.(*record)
	r.at = int32(at)
	return r
}

func pop(h *[]*record) *record {
	last := len(*h) - 1
	r := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return r
}
