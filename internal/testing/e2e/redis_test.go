//go:build ci

package e2e

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
)

// redisClient is a minimal RESP client for one node. It records the responses to its writes.
type redisClient struct {
	name, addr string
	conn       net.Conn
	in         *bufio.Reader

	mu sync.Mutex
	// made counts the rounds in which every command succeeded. sets holds the acknowledged SET keys, and adds
	// maps acknowledged XADD values to their entry IDs. counts holds the INCR results, and unknown counts the
	// INCRs with an ambiguous outcome.
	made    int
	sets    []string
	adds    map[string]string
	counts  []int
	unknown int
}

// errNoEffect means that a command was not executed and never will be.
var errNoEffect = errors.New("the command had no effect")

// do sends a command and returns its response, with arrays flattened.
func (r *redisClient) do(args ...string) ([]string, error) {
	if r.conn == nil {
		conn, err := net.Dial("tcp", r.addr)
		if err != nil {
			return nil, errNoEffect
		}
		r.conn, r.in = conn, bufio.NewReader(conn)
	}
	var b strings.Builder
	fmt.Fprintf(&b, "*%d\r\n", len(args))
	for _, a := range args {
		fmt.Fprintf(&b, "$%d\r\n%s\r\n", len(a), a)
	}
	err := r.conn.SetDeadline(time.Now().Add(waitTimeout))
	if err == nil {
		_, err = r.conn.Write([]byte(b.String()))
	}
	var items []string
	if err == nil {
		items, err = r.answer(nil)
	}
	if err != nil {
		_ = r.conn.Close()
		r.conn = nil
		return nil, err
	}
	if len(items) == 0 {
		return nil, nil
	}
	switch first := items[0]; {
	case strings.HasPrefix(first, "-TRYAGAIN"), strings.HasPrefix(first, "-LOADING"):
		return nil, errNoEffect
	case strings.HasPrefix(first, "-"):
		return nil, errors.New(first)
	}
	return items, nil
}

func (r *redisClient) answer(items []string) ([]string, error) {
	line, err := r.in.ReadString('\n')
	if err != nil {
		return nil, err
	}
	line = strings.TrimSuffix(line, "\r\n")
	switch n, _ := strconv.Atoi(line[1:]); line[0] {
	case '$':
		text := ""
		if n >= 0 {
			text, err = r.in.ReadString('\n') // values in this test contain no newlines
		}
		return append(items, strings.TrimSuffix(text, "\r\n")), err
	case '*':
		for ; n > 0 && err == nil; n-- {
			items, err = r.answer(items)
		}
		return items, err
	case '-':
		return append(items, line), nil
	}
	return append(items, line[1:]), nil
}

// write sends SET, INCR and XADD in a loop until ctx is done.
func (r *redisClient) write(ctx context.Context) {
	tick := time.NewTicker(requestInterval)
	defer tick.Stop()
	for i := 0; ; i++ {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		name := fmt.Sprint(r.name, "-", i)
		_, setErr := r.do("set", name, name)
		count, countErr := r.do("incr", "count")
		id, addErr := r.do("xadd", "stream", "*", "n", name)
		r.mu.Lock()
		if setErr == nil {
			r.sets = append(r.sets, name)
		}
		if countErr == nil {
			n, _ := strconv.Atoi(count[0])
			r.counts = append(r.counts, n)
		} else if !errors.Is(countErr, errNoEffect) {
			r.unknown++
		}
		if addErr == nil {
			r.adds[name] = id[0]
		}
		if setErr == nil && countErr == nil && addErr == nil {
			r.made++
		}
		r.mu.Unlock()
	}
}

// Acknowledged Redis writes must survive leader kills. No string or stream entry may be lost, and no increment
// may be lost or applied twice.
func TestRedisClientsLoseNothingAmongKills(t *testing.T) {
	t.Parallel()
	c := &cluster{t: t, dir: t.TempDir()}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var over sync.WaitGroup
	var clients []*redisClient
	for i := range 3 {
		m := c.prepare(fmt.Sprint("n", i+1))
		m.extra = []string{"--redis", m.redis}
		for j := range 2 {
			clients = append(clients, &redisClient{name: fmt.Sprint(m.name, "-", j), addr: m.redis, adds: map[string]string{}})
		}
	}
	c.start(c.nodes...)
	// The first node may have created the topics before the others joined.
	healthy := func(s *client.ClusterStatus) bool { return allAlive(3)(s) && s.UnhealthyTopics == 0 }
	c.status("three nodes with copies of all", healthy)
	for _, r := range clients {
		over.Go(func() { r.write(ctx) })
	}
	goOn := func(without *machine) {
		t.Helper()
		before := make([]int, len(clients))
		made := func(r *redisClient) int {
			r.mu.Lock()
			defer r.mu.Unlock()
			return r.made
		}
		for i, r := range clients {
			before[i] = made(r)
		}
		for i, r := range clients {
			if without == nil || r.addr != without.redis {
				eventually(t, "writes through "+r.name, func() bool { return made(r) >= before[i]+20 })
			}
		}
	}
	goOn(nil)
	for _, m := range c.nodes {
		m.Kill()
		goOn(m)
		c.start(m)
		c.status("copies of all again", healthy)
		goOn(nil)
	}
	stop()
	over.Wait()
	checkRedis(t, clients)
}

// checkRedis compares the clients' recorded responses with the stored data.
func checkRedis(t *testing.T, clients []*redisClient) {
	asker := &redisClient{addr: clients[0].addr}
	ask := func(args ...string) (items []string) {
		t.Helper()
		eventually(t, args[0], func() (ok bool) {
			var err error
			items, err = asker.do(args...)
			return err == nil
		})
		return items
	}
	entries := map[string]string{} // value to entry ID
	list := ask("xrange", "stream", "-", "+")
	for i := 0; i+2 < len(list); i += 3 {
		if entries[list[i+2]] != "" {
			t.Errorf("entry %s appears twice", list[i+2])
		}
		entries[list[i+2]] = list[i]
	}
	told, answered, unknown := map[int]bool{}, 0, 0
	for _, r := range clients {
		for _, name := range r.sets {
			if got := ask("get", name); got[0] != name {
				t.Errorf("the string %s is %q", name, got)
			}
		}
		for name, id := range r.adds {
			if entries[name] != id {
				t.Errorf("entry %s was acknowledged with ID %s but has ID %q", name, id, entries[name])
			}
		}
		for _, n := range r.counts {
			if told[n] {
				t.Errorf("two increments returned %d", n)
			}
			told[n] = true
		}
		answered, unknown = answered+len(r.counts), unknown+r.unknown
	}
	if n, _ := strconv.Atoi(ask("get", "count")[0]); n < answered || n > answered+unknown {
		t.Errorf("%d increments were acknowledged and %d are ambiguous, but the count is %d", answered, unknown, n)
	}
	t.Logf("%d entries, %d increments, %d without an answer", len(entries), answered, unknown)
}
