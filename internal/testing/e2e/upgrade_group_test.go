//go:build ci && upgrade

package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// A group must keep consuming during a rolling upgrade from a released build, while its topic is split and
// merged. No state that the old nodes cannot read may be committed until they are gone.
func TestGroupSurvivesUpgrade(t *testing.T) {
	released := os.Getenv("QUIRE_RELEASED")
	if released == "" {
		t.Fatal("QUIRE_RELEASED does not name the program of a released build")
	}
	const secret = "a secret of the tests, long enough"
	file := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(file, []byte(secret), 0o600); err != nil {
		t.Fatal(err)
	}
	c := &cluster{t: t, dir: t.TempDir()}
	for i := range 3 {
		m := c.prepare(fmt.Sprint("n", i+1))
		m.released, m.extra = released, []string{"--secret-file", file}
		c.start(m)
	}
	c.status("three released nodes", allAlive(3))
	g, cl := c.startGroup(c.nodes[0]), c.dial()
	merge := func(ctx context.Context, topic string, _ []byte) error { return cl.Admin().MergeTopic(ctx, topic) }
	for m, program := range c.upgradeSteps() {
		g.awaitProgress()
		if err := m.Stop(waitTimeout); err != nil {
			t.Fatal(err)
		}
		m.released, m.extra = program, secretFlags(program, secret, file)
		c.restart(m)
		c.reshape(cl.Admin().SplitTopic)
		g.awaitProgress()
		c.reshape(merge)
	}
	for range 3 { // may leave a single range that all members share
		c.reshape(merge)
	}
	g.awaitProgress()
	g.end(cl)
}
