package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// dialStagger is the delay before the next address is dialed in parallel, so that an unreachable address costs
// little time.
const dialStagger = 300 * time.Millisecond

// advertisedDialTimeout is the initial dial timeout for an address learned from a broker.
const advertisedDialTimeout = time.Second

// attempt is the result of dialing one address.
type attempt struct {
	addr string
	*dialedConn
	err error
}

// connect tries each address at most once and returns a connection to the first that responds. The other
// addresses that were tried move to the end of the list.
func (l *link) connect() (*conn, error) {
	ctx, cancel := context.WithCancel(l.ctx)
	defer cancel()
	addrs := l.list()
	g, tried, err := l.dialFirst(ctx, addrs)
	if err != nil {
		if seeds := l.followReplacement(); seeds != nil {
			g, _, err = l.dialFirst(ctx, seeds)
		}
	}
	if err != nil {
		return nil, err
	}
	if g.degraded() {
		g = l.avoid(ctx, g)
	}
	return l.adopt(g, addrs[:tried])
}

func (l *link) followReplacement() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.addrs.followReplacement()
}

// avoid replaces a new connection to a degraded broker, if the next broker to respond is healthy. Otherwise it keeps
// the connection, since a degraded broker can still serve some reads.
func (l *link) avoid(ctx context.Context, g *dialedConn) *dialedConn {
	l.learn(g.hello.Brokers)
	others := slices.DeleteFunc(l.known(), func(addr string) bool { return addr == g.addr || addr == g.hello.Brokers.Self })
	ctx, cancel := context.WithTimeout(ctx, advertisedDialTimeout)
	defer cancel()
	other, err := l.dialOther(ctx, others, g.hello.Brokers.Self)
	if err != nil {
		return g
	}
	if !other.degraded() {
		g, other = other, g
	}
	_ = other.nc.Close()
	return g
}

// dialOther is like dialFirst, but skips the degraded broker that advertises the address suspect. Any address may turn out to
// lead to that broker, such as a DNS name or a port forward.
func (l *link) dialOther(ctx context.Context, addrs []string, suspect string) (*dialedConn, error) {
	for {
		g, _, err := l.dialFirst(ctx, addrs)
		if err != nil || !g.degraded() || suspect == "" || g.hello.Brokers.Self != suspect {
			return g, err
		}
		_ = g.nc.Close()
		addrs = slices.DeleteFunc(slices.Clone(addrs), func(addr string) bool { return addr == g.addr })
	}
}

// dialFirst dials addrs with staggered starts. It returns the first connection to complete its handshake, and
// the number of addresses tried.
func (l *link) dialFirst(ctx context.Context, addrs []string) (g *dialedConn, tried int, err error) {
	answers := make(chan attempt)
	var failure error
	for ended := 0; ended < len(addrs); {
		var late <-chan time.Time
		if tried < len(addrs) {
			addr := addrs[tried]
			if !l.tasks.Go(func() { l.try(ctx, addr, answers) }) {
				return nil, tried, closedError("client")
			}
			tried++
			late = time.After(dialStagger)
		}
		select {
		case a := <-answers:
			if a.err == nil {
				return a.dialedConn, tried, nil
			}
			ended++
			failure = l.worse(failure, a)
		case <-late:
		case <-ctx.Done():
			return nil, tried, closedError("client")
		}
	}
	return nil, tried, l.unanswered(cmp.Or(failure, errNowhere))
}

// errNowhere is reported when only advertised addresses were tried and all failed.
var errNowhere = errors.New("none of the advertised broker addresses is reachable")

// try dials addr and sends the result on the channel. It closes the connection if the result is no longer
// needed.
func (l *link) try(ctx context.Context, addr string, answers chan<- attempt) {
	g, err := dialBroker(ctx, l.cfg, addr, "", l.timeout(addr))
	if err == nil {
		if err = l.check(g); err != nil {
			_ = g.nc.Close()
		}
	}
	select {
	case answers <- attempt{addr, g, err}:
	case <-ctx.Done():
		if err == nil {
			_ = g.nc.Close()
		}
	}
}

// timeout returns the dial timeout for addr. An address learned from a broker may be unreachable, so it gets a
// short timeout that does not delay the next pass over the addresses. That timeout grows with each failed pass,
// in case the network is slow.
func (l *link) timeout(addr string) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.addrs.isSeed(addr) {
		return l.cfg.dialTimeout
	}
	return min(advertisedDialTimeout+2*l.pause, l.cfg.dialTimeout)
}

// check rejects a broker of a different cluster. An address learned from a broker may resolve to an unrelated broker on
// the client's network, and one that was passed to Dial may since have been given to another.
func (l *link) check(g *dialedConn) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.addrs.accepts(g.addr, g.hello.GetBrokers().GetCluster()) {
		return nil
	}
	return status.New(status.Unavailable, "broker at %s %w: correct the client's addresses, or restart it if its cluster was replaced", g.addr, errOtherCluster)
}

var errOtherCluster = errors.New("belongs to a different cluster")

// adopt starts the goroutine that serves a newly dialed connection, and stores the addresses that its broker
// advertised. The other addresses that were tried move to the end of the dialing order.
func (l *link) adopt(g *dialedConn, tried []string) (*conn, error) {
	l.mu.Lock()
	l.addrs.deprioritize(slices.DeleteFunc(tried, func(addr string) bool { return addr == g.addr }))
	l.addrs.learn(g.hello.Brokers)
	l.mu.Unlock()
	cn := newConn(g, l)
	if !l.tasks.Go(func() { cn.run(l.ctx) }) {
		_ = g.nc.Close()
		return nil, closedError("client")
	}
	return cn, nil
}

func (l *link) learn(m *quirev1.Brokers) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.addrs.learn(m)
}

// known returns the addresses that the client was given or has learned.
func (l *link) known() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.addrs.order)
}

// list begins a pass, and returns the addresses in dialing order. If the client abandoned its last broker, that broker's
// addresses come last.
func (l *link) list() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	clear(l.addrs.foreign)
	if l.conn != nil && l.conn.abandoned() {
		l.addrs.deprioritize(l.conn.addrs)
	}
	return slices.Clone(l.addrs.order)
}

// worse chooses which of two dial errors to report. It ignores errors from advertised addresses, which may
// simply be wrong, and keeps a permanent error, or one about another cluster, even if another error follows it.
func (l *link) worse(failure error, a attempt) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.addrs.isSeed(a.addr) || isPermanent(failure) || errors.Is(failure, errOtherCluster) && !isPermanent(a.err) {
		return failure
	}
	return a.err
}

// unanswered wraps the error of a failed pass over all broker addresses in status.Unavailable, unless it
// already has a more specific code.
func (l *link) unanswered(err error) error {
	if status.CodeOf(err) != status.Internal {
		return err
	}
	return &status.Error{
		Code:    status.Unavailable,
		Message: fmt.Sprintf("no broker answered at %s: %v", strings.Join(l.cfg.addrs, ","), err),
		Err:     err,
	}
}
