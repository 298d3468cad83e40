//go:build ci && upgrade

package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/record"
)

// A cluster below the floor refuses the current build on one node, and goes on. Once it is stopped, it opens directly, even without
// one of its nodes, and keeps that out until it is upgraded too.
func TestFloorIsSkippedOnlyByStoppedCluster(t *testing.T) {
	released := os.Getenv("QUIRE_RELEASED")
	if os.Getenv("QUIRE_FLOOR") == "" {
		t.Fatal("QUIRE_RELEASED must name a release below the floor, and QUIRE_FLOOR the floor")
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	const secret = "a secret of the tests, long enough"
	c := &cluster{t: t, dir: t.TempDir()}
	file := filepath.Join(c.dir, "secret")
	must(os.WriteFile(file, []byte(secret), 0o600))
	install := func(program string, nodes ...*machine) {
		for _, m := range nodes {
			m.released, m.extra = program, secretFlags(program, secret, file)
		}
	}
	for i := range 3 {
		m := c.prepare(fmt.Sprint("n", i+1))
		install(released, m)
		c.start(m)
	}
	c.status("three released nodes", allAlive(3))
	cl, ctx, n1, n2, n3 := c.dial(), t.Context(), c.nodes[0], c.nodes[1], c.nodes[2]
	c.create("t", n1)
	_, err := cl.Admin().CreateTopic(ctx, "values", client.TopicConfig{Type: "cache"})
	must(err)
	_, err = cl.Cache("values").Put(ctx, []byte("key"), []byte("value"))
	must(err)
	l := write(t, cl, "t", "k")
	l.awaitProgress()

	must(n1.Stop(waitTimeout))
	empty := c.prepare("n4")
	empty.join, c.nodes = n2.peer, c.nodes[:3]
	for _, m := range []*machine{n1, empty} {
		install("", m)
		m.launch()
		m.expectRefusal()
	}
	install(released, n1)
	c.restart(n1)
	l.awaitProgress()
	l.end()

	// A node that finds nobody opens its topics, and is refused only when an old node starts.
	stopAll := func() {
		for _, m := range c.nodes {
			must(m.Stop(waitTimeout))
		}
	}
	stopAll()
	install("", n1)
	n1.launch()
	eventually(t, "an attempt to join", func() bool { return strings.Contains(n1.LogTail(20), "has not joined the cluster yet") })
	n2.launch()
	n1.expectRefusal()
	install(released, n1)
	c.restart(n1, n3)

	stopAll()
	install("", n1, n2)
	c.start(n1, n2)
	n3.launch()
	eventually(t, "the reason in the old node's log", func() bool { return strings.Contains(n3.LogTail(100), "no longer admits") })
	upgraded := c.dial(n1, n2)
	var tx client.Tx
	tx.Append("effects", record.Record{Value: []byte("v")})
	_, err = upgraded.Admin().CreateTopic(ctx, "effects", client.TopicConfig{})
	must(err)
	_, err = upgraded.Commit(ctx, &tx, "first")
	must(err)

	n3.Kill()
	install("", n3)
	c.restart(n3)
	l.check(c.dial(n1), c.dial(n2), c.dial(n3))
	if got, _, err := c.dial(n3).Cache("values").Get(ctx, []byte("key")); err != nil || string(got.Value) != "value" {
		t.Errorf("the key has the value %q: %v", got.Value, err)
	}
}

// expectRefusal waits for the node to exit, with the release to install as the reason.
func (m *machine) expectRefusal() {
	m.t.Helper()
	text := "upgrade all nodes to release " + feature.Floor.Release() + " first"
	ctx, cancel := context.WithTimeout(m.t.Context(), time.Minute)
	defer cancel()
	if _, err := m.Ready(ctx); err == nil || ctx.Err() != nil || !strings.Contains(m.LogTail(5), text) {
		m.t.Fatalf("%s has not exited with %q: %v", m.name, text, err)
	}
}
