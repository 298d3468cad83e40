package segment

import (
	"sort"
	"sync"

	"github.com/quirelog/quire/internal/ident"
)

// cached is a batch in memory.
type cached struct {
	base, end ident.Offset
	batch     []byte
}

// run is batches of one segment that were cached one after the other, and leave together. One list of all small batches
// would take milliseconds to copy whenever it grows.
type run struct {
	seg     *Segment
	batches []cached // nil once it is dropped
	bytes   int64
}

// runBytes bounds a run of several batches.
const runBytes = 32 << 10

// runs are in the order of their age.
type runs []*run

func (l *runs) shift() *run {
	oldest := (*l)[0]
	(*l)[0], *l = nil, (*l)[1:]
	return oldest
}

// tails bounds the newest batches of all segments together; the oldest run
// goes first, whichever segment it is of.
type tails struct {
	limit int64

	mu    sync.Mutex
	bytes int64
	all   runs
}

func (t *tails) add(g *Segment, c cached) {
	t.mu.Lock()
	defer t.mu.Unlock()
	size := int64(len(c.batch))
	r := t.runFor(g, size)
	r.batches, r.bytes = append(r.batches, c), r.bytes+size
	for t.bytes += size; t.bytes > t.limit; {
		oldest := t.all.shift()
		if t.bytes -= oldest.bytes; oldest.batches != nil {
			oldest.seg.cache.shift()
		}
	}
}

// runFor gives the run for the next batch of g.
func (t *tails) runFor(g *Segment, size int64) *run {
	var room int
	if n := len(g.cache); n > 0 && g.cache[n-1] == t.all[len(t.all)-1] {
		last := g.cache[n-1]
		if last.bytes+size <= min(runBytes, t.limit/8) {
			return last
		}
		room = min(len(last.batches), runBytes/int(size)) // it will be about as long
	}
	r := &run{seg: g, batches: make([]cached, 0, room)}
	g.cache, t.all = append(g.cache, r), append(t.all, r)
	return r
}

// drop forgets what is cached of g.
func (t *tails) drop(g *Segment) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, r := range g.cache {
		r.batches = nil
	}
	g.cache = nil
}

// get gives the batches from the one that holds the offset on, at least one
// and then as many as the limit admits; none if it is not cached.
func (t *tails) get(g *Segment, from, end ident.Offset, limit Limit) (out [][]byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	first := sort.Search(len(g.cache), func(i int) bool { return g.cache[i].batches[0].base > from }) - 1
	if first < 0 {
		return nil
	}
	stop, bytes := from+ident.Offset(limit.Records), 0
	for _, r := range g.cache[first:] {
		skip := sort.Search(len(r.batches), func(i int) bool { return r.batches[i].end > from })
		for _, c := range r.batches[skip:] {
			if bytes += len(c.batch); c.end > end || len(out) > 0 && (bytes > limit.Bytes || c.base >= stop) {
				return out
			}
			out = append(out, c.batch)
		}
	}
	return out
}
