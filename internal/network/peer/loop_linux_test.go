package peer

import (
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/network/eventloop"
)

// loopedPair is two nodes on loopback. The receiver serves busy connections from an event loop.
type loopedPair struct {
	t                *testing.T
	sender, receiver *member
	// committing is set during the loop's commits. If hang is not nil, each commit then waits until it is closed.
	committing atomic.Bool
	hang       atomic.Pointer[chan struct{}]
}

// eachLoopedPair runs test with and without TLS.
func eachLoopedPair(t *testing.T, stall time.Duration, test func(*testing.T, *loopedPair)) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
	for name, secure := range map[string]bool{"plain": false, "TLS": true} {
		t.Run(name, func(t *testing.T) {
			p := &loopedPair{t: t}
			loops := &eventloop.Loops{Stall: stall, Commit: func(work func()) bool {
				p.committing.Store(true)
				work()
				p.committing.Store(false)
				if hang := p.hang.Load(); hang != nil {
					<-*hang
				}
				return false
			}}
			p.sender = joinTCP(t, 1, func(c *Config) { c.Secure = secure })
			p.receiver = joinTCP(t, 2, func(c *Config) { c.Secure, c.Loops = secure, loops })
			p.receiver.serve = func(_ Remote, _ Message, answer func(Message, error)) {
				if p.committing.Load() {
					answer(Message{Body: []byte("in a commit")}, nil)
				} else {
					answer(Message{}, nil)
				}
			}
			know(p.sender, p.receiver)
			test(t, p)
		})
	}
}

// call sends a bulk request of the given size, and reports whether it was handled during a commit of the loop.
func (p *loopedPair) call(size int) bool {
	p.t.Helper()
	res, err := p.sender.Call(p.t.Context(), p.receiver.self.Store, Bulk, Message{Payload: make([]byte, size)})
	if err != nil {
		p.t.Fatal(err)
	}
	return len(res.Body) > 0
}

// enterLoop sends small requests until the connection has joined the loop.
func (p *loopedPair) enterLoop() {
	p.t.Helper()
	for range 1000 * busyFrames {
		if p.call(100) {
			return
		}
	}
	p.t.Fatal("the connection did not join the event loop")
}

func TestBusyConnectionJoinsLoopUntilLargeFrame(t *testing.T) {
	eachLoopedPair(t, time.Hour, func(t *testing.T, p *loopedPair) {
		for range 2 {
			if p.call(100) {
				t.Fatal("the connection is in the event loop although it is not busy")
			}
			p.enterLoop()
			if p.call(maxLoopBytes) {
				t.Fatal("a large request was handled in the event loop")
			}
		}
	})
}

func TestHungCommitDoesNotBlockConnection(t *testing.T) {
	eachLoopedPair(t, 20*time.Millisecond, func(_ *testing.T, p *loopedPair) {
		p.enterLoop()
		hang := make(chan struct{})
		defer close(hang)
		p.hang.Store(&hang)
		for range 4 * busyFrames {
			p.call(100)
		}
	})
}

func TestOnlySteadySmallFramesAreBusy(t *testing.T) {
	for _, c := range []struct {
		name     string
		size     int
		interval time.Duration
		want     bool
	}{
		{"small and frequent", 100, busyWindow / busyFrames, true},
		{"small and rare", 100, 2 * busyWindow / busyFrames, false},
		{"large and frequent", maxLoopBytes, time.Microsecond, false},
	} {
		var rate frameRate
		busy := false
		for i := range 10 * busyFrames {
			busy = rate.add(c.size, time.Duration(i)*c.interval) || busy
		}
		if busy != c.want {
			t.Errorf("%s: busy is %v, want %v", c.name, busy, c.want)
		}
	}
}
