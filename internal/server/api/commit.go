package api

import (
	"sync"

	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/redisstreams"
)

// Commit runs one iteration of an event loop as a group commit.
//
// It calls the begin callback, which starts the requests of the loop's connections. While the callback runs,
// key writes and changes to Redis streams are queued instead of submitted. Commit then submits them together,
// so that they share a disk sync. If the only work is on a single stream, it runs on the calling goroutine,
// which saves starting another.
//
// Requests that were waiting for these writes go into the next iteration. The result reports whether there are
// any.
func (s *Service) Commit(begin func()) (more bool) {
	g := &s.commit
	g.open()
	s.cfg.Backend.Keys.CombineReads(begin)
	writes, streams := drainCommit(g, &g.writes), drainCommit(g, &g.streams)
	if len(streams) == 1 && len(writes) == 0 {
		more = g.close()
		streams[0].RunOnce()
		return more
	}
	s.cfg.Backend.Writer.BatchWrites(func() {
		for _, q := range streams {
			go q.Run()
		}
		s.cfg.Backend.Keys.WriteKeys(writes...)
	})
	return g.close()
}

// CombineReads runs one iteration of a read-only event loop. The reads that begin starts share their requests to other
// brokers. The result is always false, because no request waits for another.
func (s *Service) CombineReads(begin func()) (more bool) {
	s.cfg.Backend.Keys.CombineReads(begin)
	return false
}

// groupCommit collects the writes that become ready during Service.Commit, so that they can be submitted
// together and share a disk sync.
type groupCommit struct {
	mu      sync.Mutex
	loops   int
	writes  []*kv.WriteBatch
	streams []*redisstreams.Queue
}

func (g *groupCommit) open() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.loops++
}

func (g *groupCommit) close() (more bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.loops--
	return len(g.writes)+len(g.streams) > 0
}

// drainCommit removes and returns the contents of list, which is a field of g.
func drainCommit[T any](g *groupCommit, list *[]T) (all []T) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(*list) > 0 {
		all, *list = *list, make([]T, 0, len(*list)) // the next iteration is likely to be of similar size
	}
	return all
}

// addToCommit queues a write for the current group commit. The list must be &g.writes or &g.streams. If no
// event loop is running Service.Commit, there is no group commit to join: addToCommit then queues nothing and
// returns false, and the caller must submit the write itself.
func addToCommit[T any](g *groupCommit, list *[]T, one T) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.loops > 0 {
		*list = append(*list, one)
	}
	return g.loops > 0
}
