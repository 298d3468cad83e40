package queues

import (
	"slices"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	rq "github.com/quirelog/quire/internal/state/queue"
)

const (
	// maxKeptSearches limits the scans that a broker keeps between requests. With the default window, one takes up to 4 MiB while
	// it runs, and 1.5 MiB afterwards.
	maxKeptSearches = 8
	// searchExpiry is how long a scan is kept after its last request. An unfinished one may be replaced after abandonedAfter.
	searchExpiry   = time.Minute
	abandonedAfter = 5 * time.Second
)

// searchID identifies one listing of dead letters in time order.
type searchID struct {
	queue  string
	began  ident.Timestamp
	filter letterFilter
}

// letterScan is a scan of a queue's dead letters that may take several requests. Its lock guards the other fields.
type letterScan struct {
	requestLock
	window *rq.LetterWindow
	// after is the key of the last letter that was scanned, and scanned their number.
	after    []byte
	scanned  uint64
	finished bool
}

func newLetterScan() *letterScan { return &letterScan{requestLock: newRequestLock()} }

func (s *letterScan) restart(w *rq.LetterWindow) {
	s.window, s.after, s.scanned, s.finished = w, nil, 0, false
}

// letterSearches keeps the scans of a broker's recent searches. It is safe for concurrent use, and its zero value is empty.
type letterSearches struct {
	mu sync.Mutex
	// kept is ordered by last use, with the most recent last.
	kept []*keptSearch
}

type keptSearch struct {
	id       searchID
	scan     *letterScan
	finished bool
	used     time.Time
	expiry   *time.Timer
}

// find returns the scan of a search, or fallback if none is kept.
func (c *letterSearches) find(id searchID, fallback *letterScan) *letterScan {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, k := range c.kept {
		if k.id == id {
			return k.scan
		}
	}
	return fallback
}

// keep stores a scan, whose lock the caller must hold, and reports whether there was space. It does not replace a scan in
// progress, because too many searches would then keep each other from ever finishing.
func (c *letterSearches) keep(id searchID, s *letterScan) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.removeFirst(func(k *keptSearch) bool { return k.id == id })
	if len(c.kept) == maxKeptSearches && !c.removeFirst(func(k *keptSearch) bool { return k.finished || time.Since(k.used) > abandonedAfter }) {
		return false
	}
	kept := &keptSearch{id: id, scan: s, finished: s.finished, used: time.Now()}
	kept.expiry = time.AfterFunc(searchExpiry, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.removeFirst(func(k *keptSearch) bool { return k == kept })
	})
	c.kept = append(c.kept, kept)
	return true
}

// forget drops the scan of a search that has ended.
func (c *letterSearches) forget(id searchID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.removeFirst(func(k *keptSearch) bool { return k.id == id })
}

// removeFirst removes the least recently used scan that matches, and reports whether there was one. The caller must hold c.mu.
func (c *letterSearches) removeFirst(matches func(*keptSearch) bool) bool {
	i := slices.IndexFunc(c.kept, matches)
	if i >= 0 {
		c.kept[i].expiry.Stop()
		c.kept = slices.Delete(c.kept, i, i+1)
	}
	return i >= 0
}
