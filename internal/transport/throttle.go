package transport

import (
	"net"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// A handshake costs a broker a hundred times what it costs to refuse a login. Whoever is refused again and again gets
// few of them, so that the others do not notice.
const (
	// refusalsForgiven are the refusals of a host that have no consequence, at once and in each second.
	refusalsForgiven = 20
	// slowHandshakes is how many handshakes a second a host gets after more.
	slowHandshakes = 20
	// SlowRefusal is how long each refusal too many takes.
	SlowRefusal = time.Second
	// slowFor is how long that lasts after the last refusal too many.
	slowFor = 10 * time.Second
	// maxThrottled bounds the hosts that are remembered.
	maxThrottled = 10_000
)

// Throttle remembers the hosts from which logins were refused. The zero value remembers none.
type Throttle struct {
	mu    sync.Mutex
	hosts map[string]*throttled
}

type throttled struct {
	refusals, handshakes *rate.Limiter
	until                time.Time
}

// Refused notes that a login from an address was refused, and says how long to hold the answer back: a client that
// keeps its connection needs no handshake to try again.
func (t *Throttle) Refused(addr string, now time.Time) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	host := hostOf(addr)
	h := t.hosts[host]
	if h == nil {
		if t.hosts == nil || len(t.hosts) >= maxThrottled {
			t.hosts = map[string]*throttled{}
		}
		h = &throttled{refusals: rate.NewLimiter(refusalsForgiven, refusalsForgiven), handshakes: rate.NewLimiter(slowHandshakes, 1)}
		t.hosts[host] = h
	}
	if !h.refusals.AllowN(now, 1) {
		h.until = now.Add(slowFor)
		return SlowRefusal
	}
	return 0
}

// Slowed says whether the host of an address was refused too often lately.
func (t *Throttle) Slowed(addr string, now time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	h := t.hosts[hostOf(addr)]
	return h != nil && !now.After(h.until)
}

// Delay is how long a connection from an address has to wait for its handshake.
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
		r.CancelAt(now) // it will not be waited for
	}
	return delay
}

func hostOf(addr string) string {
	if host, _, err := net.SplitHostPort(addr); err == nil {
		return host
	}
	return addr
}
