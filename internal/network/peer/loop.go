package peer

import (
	"bufio"
	"time"

	"github.com/quirelog/quire/internal/network/eventloop"
)

// Replicating one small write takes a message to each follower and one back. If a goroutine reads each connection and
// another syncs the disk, most of the CPU time goes to waking threads. An inbound connection with a steady flow of
// small frames therefore joins Config.Loops, where a single thread reads, syncs and responds.
//
// Bulk transfers stay on their own goroutines, so that reading the next batches overlaps with syncing the last.
const (
	// A connection joins a loop once it has received busyFrames frames within busyWindow.
	busyFrames = 32
	busyWindow = 100 * time.Millisecond
	// maxLoopBytes is the amount of data, arriving at once, at which a connection leaves its loop.
	maxLoopBytes = readBuffer * 7 / 8
)

// frameRate counts the recent small frames of a connection.
type frameRate struct {
	frames int
	since  time.Duration
}

// add records that size bytes arrived at the given time, and reports whether the connection is busy enough for a loop.
func (r *frameRate) add(size int, now time.Duration) (busy bool) {
	if size >= maxLoopBytes || now-r.since > busyWindow {
		*r = frameRate{since: now}
	}
	r.frames++
	return r.frames >= busyFrames
}

// suitsLoop reports whether a frame is part of a write. Requests on the small lane are mostly reads, which should not
// wait for a loop's disk sync.
func (c *conn) suitsLoop(f *frame) bool {
	return c.mesh.cfg.Loops != nil && (f.kind == message || f.kind == request && c.lane == Bulk)
}

// runInLoop reads and dispatches frames in an event loop, until the connection leaves it or fails.
func (c *conn) runInLoop(r *bufio.Reader) (err error) {
	c.mesh.cfg.Loops.Run(c.nc, func(m *eventloop.Member) {
		var f frame
		dispatch := func() { err = c.dispatchBuffered(f, r) }
		for err == nil && m.InLoop() {
			if f, err = readFrame(r); err != nil {
				return
			}
			switch {
			case f.size()+r.Buffered() >= maxLoopBytes:
				m.Leave()
				dispatch()
			case c.lane == Small:
				dispatch() // acknowledgements complete earlier writes, so they must not wait for the next commit
			default:
				m.Commit(dispatch)
			}
		}
	})
	return err
}
