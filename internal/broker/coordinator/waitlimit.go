package coordinator

import (
	"sync"

	"github.com/quirelog/quire/internal/broker/coordinator/directory"
	"github.com/quirelog/quire/internal/broker/coordinator/session"
	"github.com/quirelog/quire/status"
)

// waitLimit limits the long polls for each group or queue through this broker. It is safe for concurrent use.
type waitLimit struct {
	max int

	mu      sync.Mutex
	waiting map[waitKey]int
}

// waitKey identifies a group or queue.
type waitKey struct {
	kind        directory.Kind
	topic, name string
}

// begin registers a client's long poll, or returns an error if too many are already waiting for the same
// group or queue. After success, the caller must call the returned function when the poll ends.
func (l *waitLimit) begin(s *session.Target) (end func(), err error) {
	key := waitKey{s.Kind, s.Topic, s.Name}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.waiting[key] >= l.max {
		return nil, status.New(status.Overloaded, "%d requests are already waiting for %q of topic %q on this broker: "+
			"use fewer consumers that claim more records each", l.max, s.Name, s.Topic)
	}
	l.waiting[key]++
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.waiting[key]--; l.waiting[key] == 0 {
			delete(l.waiting, key)
		}
	}, nil
}
