package redis

import (
	"sync"

	"github.com/quirelog/quire/internal/transport"
)

// loopsFor are those that may run a command. There are none for one that may wait. Reads have their own, where they wait for
// no sync.
func (s *Server) loopsFor(cmd *command) *transport.Loops {
	switch {
	case cmd == nil || cmd.run != nil:
	case cmd.does == writes:
		return &s.writers
	case cmd.does == reads && cmd.stream == nil:
		return &s.readers
	}
	return nil
}

// wantsLoop is false for a client that may have to wait for its quota, its topics or its messages.
func (c *conn) wantsLoop() bool {
	return c.streak.Long() && c.meter == nil && c.prepared && c.sub == nil && !c.stranger()
}

func (c *conn) serveInLoop() {
	c.streak.Run(c.nc, func(m *transport.Member) {
		for c.member.Store(m); m.InLoop() && !c.quits; {
			c.step()
		}
	})
	c.member.Store(nil)
}

// commit begins the commands of a loop's turn, and writes what they change together. What has waited for these writes goes with
// the next turn.
func (s *Server) commit(begin func()) (more bool) {
	s.gathered.open()
	begin()
	lookTogether(s.broker, take(&s.gathered, &s.gathered.looks))
	writers, streams := take(&s.gathered, &s.gathered.writers), take(&s.gathered, &s.gathered.streams)
	if len(streams) == 1 && len(writers) == 0 {
		more = s.gathered.close()
		streams[0].runOnce()
		return more
	}
	s.broker.LeadAlone(func() {
		for _, k := range streams {
			go k.run()
		}
		for _, w := range writers {
			w.fly()
		}
	})
	return s.gathered.close()
}

// gathered are the lanes, writers and streams that got something to do during the commit of a loop.
type gathered struct {
	mu      sync.Mutex
	loops   int
	looks   []*lane
	writers []*writer
	streams []*streamKey
}

func (g *gathered) open() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.loops++
}

func (g *gathered) close() (more bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.loops--
	return len(g.looks)+len(g.writers)+len(g.streams) > 0
}

// take empties a list of g.
func take[T any](g *gathered, list *[]T) (all []T) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(*list) > 0 {
		all, *list = *list, make([]T, 0, len(*list)) // the next turn is about as large
	}
	return all
}

// gather adds to a list of g, and says false if no loop is there to take that.
func gather[T any](g *gathered, list *[]T, one T) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.loops > 0 {
		*list = append(*list, one)
	}
	return g.loops > 0
}
