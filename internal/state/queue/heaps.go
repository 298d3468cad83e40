package queue

import "container/heap"

// A record is in at most one heap at a time, and stores its index in that heap.

// seqHeap is a min-heap of records in the order in which they were read.
type seqHeap []*record

func (h seqHeap) Len() int           { return len(h) }
func (h seqHeap) Less(i, j int) bool { return h[i].seq < h[j].seq }
func (h seqHeap) Swap(i, j int)      { swap(h, i, j) }
func (h *seqHeap) Push(x any)        { *h = append(*h, withHeapIndex(x, len(*h))) }
func (h *seqHeap) Pop() any          { return pop((*[]*record)(h)) }

func (h *seqHeap) push(r *record)   { heap.Push(h, r) }
func (h *seqHeap) pop() *record     { return heap.Pop(h).(*record) }
func (h *seqHeap) remove(r *record) { heap.Remove(h, int(r.heapIndex)) }

// deadlineHeap is a min-heap of records ordered by the expiry of their lease or delay.
type deadlineHeap []*record

func (h deadlineHeap) Len() int           { return len(h) }
func (h deadlineHeap) Less(i, j int) bool { return h[i].until < h[j].until }
func (h deadlineHeap) Swap(i, j int)      { swap(h, i, j) }
func (h *deadlineHeap) Push(x any)        { *h = append(*h, withHeapIndex(x, len(*h))) }
func (h *deadlineHeap) Pop() any          { return pop((*[]*record)(h)) }

func (h *deadlineHeap) push(r *record)   { heap.Push(h, r) }
func (h *deadlineHeap) fix(r *record)    { heap.Fix(h, int(r.heapIndex)) }
func (h *deadlineHeap) remove(r *record) { heap.Remove(h, int(r.heapIndex)) }

func swap(h []*record, i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].heapIndex, h[j].heapIndex = int32(i), int32(j)
}

func withHeapIndex(x any, at int) *record {
	r := x.(*record)
	r.heapIndex = int32(at)
	return r
}

func pop(h *[]*record) *record {
	last := len(*h) - 1
	r := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return r
}
