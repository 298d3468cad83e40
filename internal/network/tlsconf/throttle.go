package tlsconf

import (
	"net"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// A TLS handshake costs the broker about a hundred times as much as rejecting a login. Hosts with repeated
// login failures have their handshakes rate-limited, so that other clients are not affected.
const (
	// allowedLoginFailures is the burst and the rate per second of failed logins allowed before a host is
	// throttled.
	allowedLoginFailures = 20
	// slowHandshakes is the number of handshakes per second allowed for a throttled host.
	slowHandshakes = 20
	// RejectionDelay is how long the response to a failed login is delayed once the client's host has exceeded
	// its allowed rate of failures.
	RejectionDelay = time.Second
	// throttleDuration is how long a host's TLS handshakes stay rate-limited after it last exceeded the allowed
	// rate of failed logins.
	throttleDuration = 10 * time.Second
	// maxThrottled limits the number of hosts whose failed logins are tracked.
	maxThrottled = 10_000
)

// Throttle tracks failed logins by host and slows down hosts that have too many. The zero value is ready to
// use.
type Throttle struct {
	mu    sync.Mutex
	hosts map[string]*hostThrottle
}

type hostThrottle struct {
	failures, handshakes *rate.Limiter
	until                time.Time
}

// RecordFailure records a failed login from addr and returns how long to delay the response. The delay is
// needed because a client that keeps its connection can retry without a new handshake.
func (t *Throttle) RecordFailure(addr string, now time.Time) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	host := hostOf(addr)
	h := t.hosts[host]
	if h == nil {
		if t.hosts == nil || len(t.hosts) >= maxThrottled {
			t.hosts = map[string]*hostThrottle{}
		}
		h = &hostThrottle{failures: rate.NewLimiter(allowedLoginFailures, allowedLoginFailures), handshakes: rate.NewLimiter(slowHandshakes, 1)}
		t.hosts[host] = h
	}
	if !h.failures.AllowN(now, 1) {
		h.until = now.Add(throttleDuration)
		return RejectionDelay
	}
	return 0
}

// IsThrottled reports whether the host of addr has had too many failed logins recently.
func (t *Throttle) IsThrottled(addr string, now time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	h := t.hosts[hostOf(addr)]
	return h != nil && !now.After(h.until)
}

// Delay reserves a handshake for a connection from addr and returns how long the connection must wait for it. A
// nil Throttle returns 0.
func (t *Throttle) Delay(addr string, now time.Time) time.Duration {
	if t == nil {
		return 0
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	h := t.hosts[hostOf(addr)]
	if h == nil || now.After(h.until) {
		return 0
	}
	r := h.handshakes.ReserveN(now, 1)
	delay := r.DelayFrom(now)
	if delay > HandshakeTimeout {
		r.CancelAt(now) // the caller drops the connection, so return its rate limiter token
	}
	return delay
}

func hostOf(addr string) string {
	if host, _, err := net.SplitHostPort(addr); err == nil {
		return host
	}
	return addr
}
