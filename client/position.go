package client

import (
	"sync"

	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// position is the record-level position of an iterator. It is safe for concurrent use.
type position struct {
	mu      sync.Mutex
	tracker cursors.Tracker
	last    cursors.Step // the epoch and offset just after the previous record
}

// jump moves to a cursor received from the broker.
func (p *position) jump(cursor string) {
	p.mu.Lock()
	p.tracker.Jump(cursor)
	p.mu.Unlock()
}

// move advances past a record. It returns false if the record lies beyond the end of a bounded read.
func (p *position) move(to *place) bool {
	p.mu.Lock()
	moved := p.tracker.Move(to.entry, to.step)
	if moved {
		p.last = to.step
	}
	p.mu.Unlock()
	return moved
}

// reachesEnd reports whether cursor is at or past the end of a bounded read.
func (p *position) reachesEnd(cursor string) (bool, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	ends, err := p.tracker.Ends(cursor)
	if err != nil {
		return false, unreadable(err)
	}
	return ends, nil
}

// exceedsEnd reports whether cursor is past the end of a bounded read.
func (p *position) exceedsEnd(cursor string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.tracker.Exceeds(cursor)
}

func unreadable(err error) error {
	return status.New(status.ProtocolViolation, "broker sent an invalid cursor: %w", err)
}

// cursor returns the position as a cursor string.
func (p *position) cursor() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.tracker.Token()
}

// version returns the version of the previous record, or "" if there is none.
func (p *position) version() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return versionAt(p.last)
}

// versionAt returns the version of the record just before the position s, or "" if s is unset.
func versionAt(s cursors.Step) string {
	if s.Epoch == 0 {
		return ""
	}
	return keyindex.Version{Epoch: s.Epoch, Offset: s.Next - 1}.String()
}
