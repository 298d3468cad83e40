package client

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/backoff"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// minPause and maxPause bound the exponential backoff between attempts to reconnect. Jitter keeps the clients
// of a broker from reconnecting in lockstep.
const (
	minPause = 20 * time.Millisecond
	maxPause = 2 * time.Second
)

// link holds one connection and re-establishes it on demand. It dials only when a caller needs a connection.
type link struct {
	cfg   *config
	ctx   context.Context
	tasks *tasks.Group
	// learnRoute is called with the routes that brokers send.
	learnRoute func(*conn, *quirev1.Route)

	mu      sync.Mutex
	addrs   addresses
	conn    *conn      // nil before the first dial; may be broken
	running *dialRound // the dial round in progress, or nil
	// probing is true while another broker is being asked whether the current one is dead.
	probing bool
	// pause is the reconnect backoff, and since is the time at which it started. No address is dialed until the
	// backoff has elapsed.
	pause time.Duration
	since time.Time
	// failure is the error of the last attempt to connect, or nil if it succeeded.
	failure error
}

// dialRound is one attempt to connect, covering the whole address list.
type dialRound struct {
	done chan struct{}
	// conn and err hold the result of the attempt to connect. One of them is set before the done channel is
	// closed.
	conn *conn
	err  error
}

func newLink(ctx context.Context, cfg *config, tasks *tasks.Group, learnRoute func(*conn, *quirev1.Route)) *link {
	return &link{cfg: cfg, ctx: ctx, tasks: tasks, learnRoute: learnRoute, addrs: newAddresses(cfg.addrs)}
}

// clone returns a new link (a reconnecting connection holder) with the same broker addresses. It is not
// connected yet.
func (l *link) clone() *link {
	l.mu.Lock()
	defer l.mu.Unlock()
	other := newLink(l.ctx, l.cfg, l.tasks, l.learnRoute)
	other.addrs.order, other.addrs.cluster, other.addrs.pinned = slices.Clone(l.addrs.order), l.addrs.cluster, l.addrs.pinned
	return other
}

// connectOnce tries each broker address at most once, unless there already is a connection.
func (l *link) connectOnce(ctx context.Context) error {
	cn, r, err := l.connOrRound()
	if cn != nil || err != nil {
		return err
	}
	select {
	case <-r.done:
		return r.err
	case <-ctx.Done():
		return contextError(ctx, "connecting to "+strings.Join(l.cfg.addrs, ","))
	case <-l.ctx.Done():
		return closedError("client")
	}
}

// current returns the live connection, or nil. It never dials.
func (l *link) current() *conn {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conn == nil || l.conn.broken() {
		return nil
	}
	return l.conn
}

// lastError returns the error of the last attempt to connect, or nil if it succeeded.
func (l *link) lastError() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.failure
}

// noConnectionError marks the error of a context that was done while no broker was reachable.
type noConnectionError struct{ error }

func (e *noConnectionError) Unwrap() error { return e.error }

// get returns a connection, dialing if necessary. It waits until ctx is done, the operation's reconnect timeout
// expires, or a dial fails permanently.
func (l *link) get(ctx context.Context, p *retryState) (*conn, error) {
	cn, r, err := l.connOrRound()
	if cn != nil || err != nil {
		return cn, err
	}
	defer p.spend(time.Now())
	timer := p.timer(l.cfg.reconnectTimeout)
	defer timer.stop()
	var failure error = status.New(status.Unavailable, "timed out connecting to a broker at %s",
		strings.Join(l.cfg.addrs, ","))
	for {
		select {
		case <-r.done:
		case <-ctx.Done():
			return nil, &noConnectionError{contextError(ctx, "waiting for a connection")}
		case <-l.ctx.Done():
			return nil, closedError("client")
		case <-timer.c:
			return nil, failure
		}
		if r.err == nil {
			// The connection may have failed already, in which case the caller retries.
			return r.conn, nil
		}
		if isPermanent(r.err) || errors.Is(r.err, ErrClosed) {
			return nil, r.err
		}
		failure = r.err
		if cn, r, err = l.connOrRound(); cn != nil || err != nil {
			return cn, err
		}
	}
}

// connOrRound returns the live connection or, if there is none, the connection attempt to wait for. It starts
// an attempt if none is running.
func (l *link) connOrRound() (*conn, *dialRound, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ctx.Err() != nil {
		return nil, nil, closedError("client")
	}
	if l.conn != nil && !l.conn.broken() && !l.abandonIfUnavailable() {
		return l.conn, nil, nil
	}
	if l.running != nil {
		return nil, l.running, nil
	}
	r := &dialRound{done: make(chan struct{})}
	wait := time.Until(l.since.Add(l.pause))
	if !l.tasks.Go(func() { l.run(r, wait) }) {
		return nil, nil, closedError("client")
	}
	l.running = r
	return nil, r, nil
}

// abandonIfUnavailable closes the connection if its broker keeps rejecting requests and another address is
// known. It reports whether it did. The caller must hold l.mu.
func (l *link) abandonIfUnavailable() bool {
	if !l.conn.persistentlyUnavailable() || !l.addrs.hasOther(l.conn.addrs) {
		return false
	}
	l.conn.end(&abandonedError{status.New(status.Unavailable, "broker rejected all requests for %v", failoverAfter)})
	return true
}

// run waits for the given delay, tries to connect, stores the result in r and updates the reconnect backoff.
func (l *link) run(r *dialRound, wait time.Duration) {
	tasks.Pause(l.ctx, wait)
	cn, err := l.connect()

	l.mu.Lock()
	defer l.mu.Unlock()
	l.running, l.since = nil, time.Now()
	if err == nil {
		// Keep a minimum delay, in case the broker accepts connections and then drops them.
		l.pause = minPause
		l.conn = cn
	} else {
		l.pause = backoff.Policy{Min: minPause, Max: maxPause}.Next(l.pause)
		l.pause -= time.Duration(rand.Int64N(int64(l.pause) / 4))
	}
	r.conn, r.err, l.failure = cn, err, err
	close(r.done)
}

// isPermanent reports whether reconnecting would fail with the same error.
func isPermanent(err error) bool {
	switch status.CodeOf(err) {
	case status.ProtocolViolation, status.VersionMismatch, status.InvalidArgument, status.LoginNeeded, status.Untrusted:
		return true
	}
	return false
}
