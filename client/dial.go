package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// nextAfter is how long an address is waited for before the next one is tried
// beside it, so that one that leads nowhere costs little.
const nextAfter = 300 * time.Millisecond

// toldTimeout is how long an address has at first that the client was not given.
const toldTimeout = time.Second

// attempt is what came of dialing an address.
type attempt struct {
	addr string
	*greeted
	err error
}

// connect tries each address once, and takes the first that answers. The others
// that were tried are the last ones of the next round.
func (l *link) connect() (*conn, error) {
	ctx, cancel := context.WithCancel(l.ctx)
	defer cancel()
	addrs := l.list()
	g, tried, err := l.first(ctx, addrs)
	if err != nil {
		return nil, err
	}
	return l.adopt(g, addrs[:tried])
}

// first gives the first that answers of some addresses, and says how many were tried.
func (l *link) first(ctx context.Context, addrs []string) (g *greeted, tried int, err error) {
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
			late = time.After(nextAfter)
		}
		select {
		case a := <-answers:
			if a.err == nil {
				return a.greeted, tried, nil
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

// errNowhere is said of addresses that the client was not given.
var errNowhere = errors.New("the addresses that a broker has told lead nowhere")

// try dials an address and gives the outcome to whoever still waits for it.
func (l *link) try(ctx context.Context, addr string, answers chan<- attempt) {
	g, err := greet(ctx, l.cfg, addr, l.timeout(addr))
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

// timeout is how long an address may take to answer. One that was only told to the
// client must not keep it for long from the others, and gets more time in each round
// that fails, in case that the line is slow.
func (l *link) timeout(addr string) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.addrs.isGiven(addr) {
		return l.cfg.dialTimeout
	}
	return min(toldTimeout+2*l.pause, l.cfg.dialTimeout)
}

// check refuses a broker of another cluster, unless the client was given its
// address: what one broker has told may be another one where the client is.
func (l *link) check(g *greeted) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.addrs.isGiven(g.addr) || g.hello.GetBrokers().GetCluster() == l.addrs.cluster {
		return nil
	}
	return status.New(status.Unavailable, "%s is of another cluster", g.addr)
}

// adopt makes the connection of the one that answered first of those tried.
func (l *link) adopt(g *greeted, tried []string) (*conn, error) {
	l.mu.Lock()
	l.addrs.postpone(slices.DeleteFunc(tried, func(addr string) bool { return addr == g.addr }))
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

// list gives the addresses in the order in which they are to be tried. Those of a
// broker that the client has left are the last.
func (l *link) list() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conn != nil && l.conn.left() {
		l.addrs.postpone(l.conn.addrs)
	}
	return slices.Clone(l.addrs.order)
}

// worse is the error to tell of two. What was only told to the client may be
// wrong and says little; of the others one that says more than "no answer" is
// kept.
func (l *link) worse(failure error, a attempt) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.addrs.isGiven(a.addr) || final(failure) {
		return failure
	}
	return a.err
}

// unanswered is what a round without an answer ends with.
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
