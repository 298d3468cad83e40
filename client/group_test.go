package client_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/testing/testscale"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/quiretest"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// groupChecker reads a topic through a group and checks the order of each key's records.
type groupChecker struct {
	t    testing.TB
	c    *client.Client
	over sync.WaitGroup

	mu   sync.Mutex
	next map[string]int // next expected record, by key
	seen int
	by   map[string]int // record count, by member
}

func (g *groupChecker) join(ctx context.Context, name string, opts ...client.MemberOption) {
	g.t.Helper()
	m, err := g.c.Group("t", "g").Join(g.t.Context(), append(opts, client.MemberName(name))...)
	if err != nil {
		g.t.Fatal(err)
	}
	g.over.Go(func() {
		defer m.Close()
		for {
			recs, err := m.Poll(ctx)
			for i := range recs {
				g.take(name, &recs[i])
			}
			if ctx.Err() != nil {
				if err := m.Commit(g.t.Context()); err != nil {
					g.t.Errorf("%s: the last commit: %v", name, err)
				}
				return
			}
			if err != nil {
				g.t.Errorf("%s: %v", name, err)
				return
			}
		}
	})
}

func (g *groupChecker) take(name string, r *record.Record) {
	g.mu.Lock()
	defer g.mu.Unlock()
	key, n := string(r.Key), 0
	_, _ = fmt.Sscan(string(r.Value), &n)
	if n != g.next[key] {
		g.t.Errorf("%s got record %d of %s, want %d", name, n, key, g.next[key])
	}
	g.next[key] = n + 1
	g.seen++
	g.by[name]++
}

func (g *groupChecker) count() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.seen
}

// shared returns a client of an embedded broker with an empty topic "t".
func shared(t *testing.T) *client.Client {
	t.Helper()
	broker := quiretest.New(t)
	broker.CreateTopic("t", client.TopicConfig{})
	return broker.Client()
}

// Each record is processed once and in key order, while members join and leave and ranges are split and merged.
func TestGroupMembersShareTopic(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := shared(t)
		const keys, rounds = 40, 12
		each := testscale.Pick(5, 25)
		g := &groupChecker{t: t, c: c, next: map[string]int{}, by: map[string]int{}}
		all, stop := context.WithCancel(t.Context())
		defer stop()
		some, leave := context.WithCancel(t.Context())
		defer leave()
		written := 0
		for round := range rounds {
			switch round {
			case 1, 3:
				g.join(all, fmt.Sprint("stays ", round))
			case 4:
				g.join(some, "leaves")
			case 2, 5, 6:
				if err := c.Admin().SplitTopic(t.Context(), "t", nil); err != nil {
					t.Fatal(err)
				}
			case 8:
				leave()
			case 7, 9:
				if err := c.Admin().MergeTopic(t.Context(), "t"); err != nil {
					t.Fatal(err)
				}
			}
			var recs []record.Record
			for n := range each {
				for k := range keys {
					recs = append(recs, record.Record{Key: fmt.Append(nil, "k", k), Value: fmt.Append(nil, round*each+n)})
				}
			}
			for part := range slices.Chunk(recs, 100) {
				for _, r := range part {
					if _, err := c.Produce(t.Context(), "t", r); err != nil {
						t.Fatal(err)
					}
				}
				written += len(part)
				virtual.Sleep(100 * time.Millisecond)
			}
		}
		deadline := time.After(30 * time.Second)
		for g.count() < written {
			select {
			case <-deadline:
				info, err := c.Group("t", "g").Describe(t.Context())
				at, _ := cursors.Decode(info.Cursor)
				d, _ := c.Admin().DescribeTopic(t.Context(), "t")
				for _, e := range at.Entries {
					t.Logf("%x-%x at %+v", e.KeyRange.First, e.KeyRange.Last, e.Place)
				}
				for _, r := range d.Ranges {
					t.Logf("%d: %x-%x %d to %d, children %v", r.ID, r.First, r.Last, r.Start, r.End, r.Children)
				}
				t.Fatalf("%d of %d records were read: %v; %+v, %v", g.count(), written, g.by, info, err)
			case <-time.After(10 * time.Millisecond):
			}
		}
		stop()
		g.over.Wait()
		if g.seen != written || len(g.by) < 3 {
			t.Errorf("read %d records, want %d from at least 3 members: %v", g.seen, written, g.by)
		}
		t.Log(g.by)
	})
}

// Retrying a rejected commit must not make it succeed.
func TestRejectedCommitStaysRejected(t *testing.T) {
	c := shared(t)
	if _, err := c.Produce(t.Context(), "t", record.Record{Value: []byte("v")}); err != nil {
		t.Fatal(err)
	}
	m, err := c.Group("t", "g").Join(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	for round := range 2 {
		if recs, err := m.Poll(t.Context()); err != nil || len(recs) != 1 {
			t.Fatalf("round %d: %v, %v", round, recs, err)
		}
		if round == 1 {
			break
		}
		if _, err := c.Group("t", "g").Reset(t.Context(), client.FromStart()); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			if err := m.Commit(t.Context()); status.CodeOf(err) != status.MemberFenced {
				t.Errorf("Commit of a reassigned range = %v, want member_fenced", err)
			}
		}
	}
	if err := m.Commit(t.Context()); err != nil {
		t.Error(err)
	}
}
