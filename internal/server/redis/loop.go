package redis

import (
	"sync"

	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/network/eventloop"
)

// loopsFor returns the event loops that can run cmd, or nil if cmd may block. Reads have separate loops so that
// they never wait for a disk sync.
func (s *Server) loopsFor(cmd *command) *eventloop.Loops {
	switch {
	case cmd == nil || cmd.run != nil:
	case cmd.access == writes:
		return &s.writers
	case cmd.access == reads && cmd.stream == nil:
		return &s.readers
	}
	return nil
}

// wantsLoop reports whether the connection should join an event loop. It must have sent a long run of suitable
// commands, and must be authenticated and unable to block on a quota, on topic creation or on pub/sub.
func (c *conn) wantsLoop() bool {
	return c.streak.Long() && c.meter == nil && c.prepared && c.sub == nil && !c.unauthenticated()
}

func (c *conn) serveInLoop() {
	c.streak.Run(c.nc, func(m *eventloop.Member) {
		for c.member.Store(m); m.InLoop() && !c.closing; {
			c.step()
		}
	})
	c.member.Store(nil)
}

// commit runs one iteration of a write loop as a group commit.
//
// It calls begin, which starts the commands of the loop's connections. Meanwhile key pipelines and streams add
// their work to s.commitBatch instead of doing it. commit then submits that work together, so that it shares a
// sync. A single stream with no other writes runs inline, which saves starting a goroutine.
//
// Commands that were queued behind these writes go into the next iteration. The result reports whether any such
// work is pending.
func (s *Server) commit(begin func()) (more bool) {
	s.commitBatch.open()
	begin()
	writes, streams := drainBatchList(&s.commitBatch, &s.commitBatch.writes), drainBatchList(&s.commitBatch, &s.commitBatch.streams)
	if len(streams) == 1 && len(writes) == 0 {
		more = s.commitBatch.close()
		streams[0].runOnce()
		return more
	}
	s.broker.BatchWrites(func() {
		for _, k := range streams {
			go k.run()
		}
		s.broker.WriteKeys(writes...)
	})
	return s.commitBatch.close()
}

// commitBatch collects the key writes and streams that become runnable while an event loop is in
// commit.
type commitBatch struct {
	mu      sync.Mutex
	loops   int
	writes  []*kv.WriteBatch
	streams []*streamKey
}

func (g *commitBatch) open() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.loops++
}

func (g *commitBatch) close() (more bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.loops--
	return len(g.writes)+len(g.streams) > 0
}

// drainBatchList removes and returns the contents of list, which is a field of g.
func drainBatchList[T any](g *commitBatch, list *[]T) (all []T) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(*list) > 0 {
		all, *list = *list, make([]T, 0, len(*list)) // the next iteration is likely to be of similar size
	}
	return all
}

// addToBatch appends one to list, which is a field of g. It returns false if no loop is in commit, in which
// case the caller must do the work itself.
func addToBatch[T any](g *commitBatch, list *[]T, one T) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.loops > 0 {
		*list = append(*list, one)
	}
	return g.loops > 0
}
