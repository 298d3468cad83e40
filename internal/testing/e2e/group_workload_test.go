//go:build ci

package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

// session is the session timeout of the group's members.
const session = 2 * time.Second

// groupWorkload runs the members of a consumer group and tracks what they received and committed.
type groupWorkload struct {
	*progress
	c    *cluster
	over sync.WaitGroup

	// here holds the expected members by name.
	here  map[string]*groupMember
	names int
	// given holds the first delivery of each record, by key and sequence number.
	given map[string]map[int]firstDelivery
	// skipped lists records that had not been delivered when a later record of their key was.
	skipped   []string
	committed map[string]time.Duration // time of the commit response, by record
	again     int
}

// firstDelivery records which member first received a record, and when.
type firstDelivery struct {
	member string
	at     time.Duration
}

// groupMember is one member of a groupWorkload.
type groupMember struct {
	*groupWorkload
	name   string
	client *client.Client
	member *client.Member
	rand   *rand.Rand
	// leave makes the member commit and leave the group. vanish makes it stop after its next poll, without
	// committing.
	leave, vanish      context.CancelFunc
	leaving, vanishing context.Context
	ended              chan struct{}
}

// startGroup creates the shared topic and its producers, and starts group members on every node.
func (c *cluster) startGroup(coordinator *machine) *groupWorkload {
	c.t.Helper()
	g := &groupWorkload{
		progress: c.progress(coordinator), c: c, here: map[string]*groupMember{}, given: map[string]map[int]firstDelivery{},
		committed: map[string]time.Duration{},
	}
	for range 2 {
		c.reshape(c.dial().Admin().SplitTopic)
	}
	for _, m := range append([]*machine{coordinator}, c.nodes...) {
		g.join(m)
	}
	return g
}

// join adds a member that connects through m.
func (g *groupWorkload) join(m *machine) *groupMember {
	g.t.Helper()
	g.names++
	h := &groupMember{groupWorkload: g, name: fmt.Sprint(m.name, "-", g.names), client: g.c.dial(m), rand: rand.New(rand.NewPCG(0, uint64(g.names))), ended: make(chan struct{})}
	ctx, cancel := context.WithTimeout(g.t.Context(), waitTimeout)
	defer cancel()
	var err error
	h.member, err = h.client.Group(sharedTopic, "g").Join(ctx, client.MemberName(h.name), client.MemberSessionTimeout(session), client.PollMaxWait(100*time.Millisecond))
	if err != nil {
		g.t.Fatal(err)
	}
	alive, die := context.WithCancel(g.t.Context())
	h.leaving, h.leave = context.WithCancel(alive)
	h.vanishing, h.vanish = context.WithCancel(alive)
	g.mu.Lock()
	g.here[h.name] = h
	g.mu.Unlock()
	g.over.Go(func() { h.run(alive) })
	g.t.Cleanup(func() {
		die()
		g.over.Wait()
	})
	return h
}

func (h *groupMember) run(ctx context.Context) {
	defer close(h.ended)
	var polled []record.Record // not yet committed
	for ctx.Err() == nil {
		from := time.Since(h.began)
		recs, err := h.member.PollMax(ctx, 1+h.rand.IntN(40))
		if h.failed(ctx, "poll", err); err != nil {
			continue
		}
		h.take(recs, from)
		polled = append(polled, recs...)
		if h.vanishing.Err() != nil {
			return
		}
		leaving := h.leaving.Err() != nil
		if !leaving && h.rand.IntN(4) == 0 {
			polled = nil // the next poll commits them, unless the member has been evicted
			continue
		}
		if err := h.member.Commit(ctx); err != nil {
			h.failed(ctx, "commit", err)
		} else {
			h.commit(polled)
		}
		polled = nil
		if leaving {
			h.failed(ctx, "farewell", h.member.Close())
			return
		}
	}
}

// take records the result of a poll that started at from. It fails the test if a record was committed before
// then.
func (h *groupMember) take(recs []record.Record, from time.Duration) {
	now := time.Since(h.began)
	h.mu.Lock()
	defer h.mu.Unlock()
	for i := range recs {
		key, value := string(recs[i].Key), string(recs[i].Value)
		n, err := strconv.Atoi(value)
		if err != nil {
			h.t.Errorf("record %s of key %s", value, key)
			continue
		}
		if at, ok := h.committed[key+"/"+value]; ok && at < from {
			h.t.Errorf("%s received %s/%s at %v from a poll started at %v, but it was committed at %v; first delivery: %+v", h.name, key, value, now, from, at, h.given[key][n])
		}
		if h.given[key] == nil {
			h.given[key] = map[int]firstDelivery{}
		}
		if _, again := h.given[key][n]; again {
			h.again++
			continue
		}
		for before := n - 1; before >= 0; before-- {
			if _, ok := h.given[key][before]; ok {
				break
			}
			h.skipped = append(h.skipped, fmt.Sprintf("%s/%d", key, before))
		}
		h.given[key][n] = firstDelivery{h.name, now}
	}
}

func (h *groupMember) commit(recs []record.Record) {
	now := time.Since(h.began)
	h.mu.Lock()
	defer h.mu.Unlock()
	fresh := 0
	for i := range recs {
		if id := fmt.Sprintf("%s/%s", recs[i].Key, recs[i].Value); h.committed[id] == 0 {
			h.committed[id] = now
			fresh++
		}
	}
	h.count(fresh)
}

// failed records an error, unless the member has been stopped.
func (h *groupMember) failed(ctx context.Context, what string, err error) {
	if ctx.Err() == nil {
		h.progress.failed(what+" of "+h.name, err)
	}
}

// leaveGracefully makes h leave the group and waits until it has stopped.
func (g *groupWorkload) leaveGracefully(h *groupMember) {
	h.leave()
	g.gone(h)
}

func (g *groupWorkload) vanishes(h *groupMember) {
	h.vanish()
	g.gone(h)
	_ = h.client.Close()
}

func (g *groupWorkload) gone(h *groupMember) {
	g.t.Helper()
	select {
	case <-h.ended:
	case <-time.After(waitTimeout):
		g.t.Fatalf("%s did not stop", h.name)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.here, h.name)
}

// end waits until the group has no lag and every member has an assignment. It then checks that every
// acknowledged record was delivered in key order.
func (g *groupWorkload) end(cl *client.Client) {
	g.t.Helper()
	for _, l := range g.loads {
		l.end()
	}
	var info client.GroupDescription
	began := time.Now()
	eventually(g.t, "everything is read", func() bool {
		var err error
		info, err = cl.Group(sharedTopic, "g").Describe(g.t.Context())
		if time.Since(began) > waitTimeout/2 {
			g.t.Fatalf("group did not catch up: %+v, %v", info, err)
		}
		return err == nil && info.Lag.Records == 0 && g.allAssigned(info.Members)
	})
	g.t.Logf("%d records committed by %d members, given again: %d, failed: %v", g.done, g.names, g.again, g.failures)
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, l := range g.loads {
		for key, sent := range l.sent {
			for n, o := range sent {
				if _, ok := g.given[key][n]; !ok && o == yes {
					g.t.Errorf("%s/%d was never delivered", key, n)
				}
				if o == yes && slices.Contains(g.skipped, fmt.Sprintf("%s/%d", key, n)) {
					g.t.Errorf("%s/%d was delivered after a later record: %+v", key, n, g.given[key][n])
				}
			}
		}
	}
}

// allAssigned reports whether the group has exactly the expected members, each with an assignment.
func (g *groupWorkload) allAssigned(members []client.MemberInfo) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, m := range members {
		if g.here[m.Name] == nil || m.Parts == 0 {
			return false
		}
	}
	return len(members) == len(g.here)
}
