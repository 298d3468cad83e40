//go:build ci && upgrade

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

// This test performs a rolling upgrade under load from the binary in QUIRE_RELEASED, through the floor, to the current build. It
// then enables TLS between the nodes.
func TestReleasedClusterUpgradesUnderLoad(t *testing.T) {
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
	hasKafka := servesKafka(t, released)
	withPorts := func(m *machine, flags ...string) []string {
		if hasKafka {
			return append(flags, "--kafka", m.kafka)
		}
		return flags
	}
	for i := range 3 {
		m := c.prepare(fmt.Sprint("n", i+1))
		m.released, m.extra = released, withPorts(m, "--secret-file", file)
		c.start(m)
	}
	c.status("three released nodes", allAlive(3))
	cl, ctx := c.dial(), t.Context()
	c.create("t", c.nodes[0])
	for name, typ := range map[string]string{"values": "cache", "sums": "counter", "work": "log"} {
		if _, err := cl.Admin().CreateTopic(ctx, name, client.TopicConfig{Type: typ}); err != nil {
			t.Fatal(err)
		}
	}
	must := func(what string, err error) {
		t.Helper()
		if err != nil {
			t.Errorf("%s: %v", what, err)
		}
	}
	l := write(t, cl, "t", "k")
	var kafka *kafkaLoad
	if hasKafka {
		kafka = startKafkaLoad(c, t)
	}
	rounds := 0
	// everybody exercises, through each node, the features that the released build also supports.
	everybody := func() {
		t.Helper()
		rounds++
		l.awaitProgress()
		kafka.awaitProgress()
		for _, m := range c.nodes {
			one := c.dial(m)
			_, err := one.Cache("values").Put(ctx, []byte("key"), fmt.Append(nil, rounds))
			must("a put by "+m.name, err)
			got, _, err := one.Cache("values").Get(ctx, []byte("key"))
			must("a get by "+m.name, err)
			if string(got.Value) != fmt.Sprint(rounds) {
				t.Errorf("%s returned value %q in round %d", m.name, got.Value, rounds)
			}
			sum, err := one.Counter("sums").Add(ctx, []byte("key"), 1)
			must("an add by "+m.name, err)
			if want := int64(3*(rounds-1) + 1 + indexOf(c, m)); sum != want {
				t.Errorf("%s counts %d, want %d", m.name, sum, want)
			}
			_, err = one.Produce(ctx, "work", record.Record{Key: []byte("key"), Value: []byte(m.name)})
			must("a record by "+m.name, err)
			jobs, err := one.Queue("work", "q").Claim(ctx, 1, client.ClaimMaxWait(10*time.Second))
			must("a claim by "+m.name, err)
			for _, j := range jobs {
				must("an acknowledgement by "+m.name, one.Queue("work", "q").Ack(ctx, j.Receipt))
			}
		}
		must("a split", cl.Admin().SplitTopic(ctx, "t", nil))
		must("a merge", cl.Admin().MergeTopic(ctx, "t"))
	}
	message := record.Record{Key: []byte("key"), Headers: []record.Header{record.MessageID("m")}}
	everybody()
	for m, program := range c.upgradeSteps() {
		if err := m.Stop(waitTimeout); err != nil {
			t.Fatal(err)
		}
		m.released, m.extra = program, withPorts(m, secretFlags(program, secret, file)...)
		c.restart(m)
		everybody()
	}
	eventually(t, "what is new is taken", func() bool {
		_, err := cl.Produce(ctx, "work", message)
		return err == nil
	})
	_, err := cl.Admin().AlterTopic(ctx, "t", map[string]string{"duplicate-window": "1m"})
	must("a new setting", err)
	must("further vnodes", cl.Admin().GrowVnodes(ctx, 4))
	everybody()
	// Enable TLS between the nodes with another rolling restart.
	for _, m := range c.nodes {
		if err := m.Stop(waitTimeout); err != nil {
			t.Fatal(err)
		}
		m.extra = append(m.extra, "--secure-peers")
		c.restart(m)
		everybody()
	}
	kafka.check()
	l.end()
	l.check(c.dial(c.nodes[0]), c.dial(c.nodes[1]), c.dial(c.nodes[2]))
}

func indexOf(c *cluster, m *machine) int {
	for i := range c.nodes {
		if c.nodes[i] == m {
			return i
		}
	}
	return -1
}
