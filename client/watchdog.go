package client

import (
	"errors"
	"io"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// While requests are outstanding, the watchdog pings a silent broker after pingAfter ticks and closes the
// connection after disconnectAfter ticks. It counts ticks rather than elapsed time, so that a client that was
// itself suspended does not blame the broker.
const (
	tickInterval    = 500 * time.Millisecond
	pingAfter       = 4
	disconnectAfter = 12
)

// A route is given up sooner, because the main connection can take over. It gets no new requests after routeSilentAfter ticks,
// and is then closed as soon as that would fail no call.
const (
	routePingAfter   = 2
	routeSilentAfter = 4
)

// A partitioned broker still responds to pings, so the watchdog also asks other brokers about it (see
// link.probe). All values are in ticks.
//
// It probes when a response is lateAfter ticks overdue, a ping is late or the broker is degraded, and repeats at
// intervals that double up to maxProbeInterval. It also probes after idleAfter ticks without a response, but at most
// once per idleProbeInterval, because many clients may be waiting on quiet topics.
const (
	lateAfter         = 4
	maxProbeInterval  = 60
	idleAfter         = 8
	idleProbeInterval = 120
)

// activityReader records whether any bytes arrived from the broker, even a partial frame.
type activityReader struct {
	io.Reader
	received atomic.Bool
}

func (e *activityReader) Read(b []byte) (int, error) {
	n, err := e.Reader.Read(b)
	if n > 0 && !e.received.Load() {
		e.received.Store(true)
	}
	return n, err
}

// watchdog monitors the broker whenever requests are outstanding, until the connection ends.
func (cn *conn) watchdog() {
	d := probeSchedule{idle: idleProbeInterval}
	for {
		select {
		case <-cn.wakeWatchdog:
			cn.monitor(&d)
		case <-cn.ended:
			return
		}
	}
}

// monitor checks the broker on every tick, until no request is outstanding or the connection ends.
func (cn *conn) monitor(d *probeSchedule) {
	beats := time.NewTicker(tickInterval)
	defer beats.Stop()
	cn.activity.received.Store(false) // ignore activity from before the request
	for quiet := 0; cn.hasOutstanding(); {
		select {
		case <-beats.C:
		case <-cn.ended:
			return
		}
		heard, moved := cn.activity.received.Swap(false), cn.out.progressed.Swap(false)
		if quiet++; heard || moved {
			quiet = 0
		}
		late, idle := cn.overdue()
		if d.tick(late >= lateAfter || quiet >= pingAfter+2 || cn.degraded.Load(), idle) {
			cn.onSuspect()
		}
		if late >= int(retryTime/tickInterval) {
			cn.end(&abandonedError{status.New(status.Unavailable, "request got no response for %v", retryTime)})
			return
		}
		if cn.route != nil {
			cn.watchRoute(quiet)
		}
		switch quiet {
		case pingAfter:
			cn.sendControl(wire.TypePingRequest, helloID, &quirev1.PingRequest{})
		case disconnectAfter:
			cn.end(silenceError(quiet))
		}
	}
	cn.silent.Store(false)
}

// watchRoute applies the shorter timeouts of a route, whose broker has been quiet for the given number of ticks.
func (cn *conn) watchRoute(quiet int) {
	if quiet == routePingAfter {
		cn.sendControl(wire.TypePingRequest, helloID, &quirev1.PingRequest{})
	}
	if cn.silent.Store(quiet >= routeSilentAfter); quiet < routeSilentAfter {
		return
	}
	cn.mu.Lock()
	defer cn.mu.Unlock()
	for _, r := range cn.waiting {
		if r.once {
			return
		}
	}
	cn.endLocked(silenceError(quiet))
}

func silenceError(ticks int) error {
	return &abandonedError{status.New(status.Unavailable, "broker did not respond for %v", time.Duration(ticks)*tickInterval)}
}

// probeSchedule decides when to ask other brokers whether the current broker is dead. Its fields count ticks of
// the connection's watchdog timer.
type probeSchedule struct {
	// While a response is overdue, the client repeatedly asks other brokers whether this one is dead. pause is
	// the interval between those checks, and left is the number of ticks until the next one.
	pause, left int
	// idle is the number of ticks since the client last asked other brokers about this one merely because it
	// was quiet.
	idle int
}

// tick advances the schedule by one watchdog tick, and reports whether to ask other brokers now if the current
// one is dead.
func (d *probeSchedule) tick(late, idle bool) bool {
	d.left--
	d.idle++
	switch {
	case late && d.left <= 0:
		d.pause = min(max(2*d.pause, 2), maxProbeInterval)
		d.left = d.pause
		return true
	case late:
		return false
	case idle && d.idle >= idleProbeInterval:
		d.idle = 0
		return true
	}
	d.pause, d.left = 0, 0
	return false
}

// hasOutstanding reports whether any request awaits a response. If none does, the next request wakes the
// watchdog.
func (cn *conn) hasOutstanding() bool {
	cn.mu.Lock()
	defer cn.mu.Unlock()
	cn.watched = len(cn.waiting) > 0
	return cn.watched
}

// overdue advances the tick count and returns the lateness of the most overdue request. idle reports that no
// request is overdue but no response has arrived for idleAfter ticks.
func (cn *conn) overdue() (late int, idle bool) {
	cn.mu.Lock()
	defer cn.mu.Unlock()
	cn.ticks++
	for _, r := range cn.waiting {
		late = max(late, cn.ticks-r.due)
	}
	return late, late <= 0 && cn.ticks-cn.rejections.served >= idleAfter
}

// expectedWaitTicks returns the number of ticks for which the broker may legitimately hold a request.
func expectedWaitTicks(msg wire.Message) int {
	const never = 1 << 30
	return int(min(wire.TraitsOf(msg).Wait/tickInterval, never))
}

// abandonedError indicates that the client closed the connection because the broker was not serving it. Other
// brokers are dialed first afterwards.
type abandonedError struct{ error }

func (e *abandonedError) Unwrap() error { return e.error }

// abandoned reports whether the connection ended with an abandonedError.
func (cn *conn) abandoned() bool {
	cn.mu.Lock()
	defer cn.mu.Unlock()
	var left *abandonedError
	return errors.As(cn.cause, &left)
}

// failoverAfter is how long a broker may reject every request as unavailable before the client tries another
// one.
const failoverAfter = 3 * time.Second

// rejectionStreak tracks consecutive Unavailable and NoQuorum errors from a broker, so that the client can fail
// over to another broker that may be able to serve the requests.
type rejectionStreak struct {
	first, last time.Time
	// served is the watchdog tick at which the broker last served a request.
	served int
}

// note extends or resets the run of consecutive rejections according to a request's result, err. began is the
// watchdog tick at which the request started, and now is the current tick.
func (r *rejectionStreak) note(err error, began, now int) {
	switch status.CodeOf(err) {
	case status.Unavailable, status.NoQuorum:
		r.last = time.Now()
		if r.first.IsZero() {
			r.first = r.last.Add(-tickInterval * time.Duration(now-max(began, r.served)))
		}
	case status.Canceled, status.Timeout, status.Unknown: // these reveal little about the broker's health
	default:
		*r = rejectionStreak{served: now}
	}
}

// persistentlyUnavailable reports whether the broker has rejected every request for failoverAfter.
func (cn *conn) persistentlyUnavailable() bool {
	cn.mu.Lock()
	defer cn.mu.Unlock()
	return cn.rejections.last.Sub(cn.rejections.first) >= failoverAfter
}
