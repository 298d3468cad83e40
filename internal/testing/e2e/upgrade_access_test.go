//go:build ci && upgrade

package e2e

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/status"
)

// releasedLevel returns the feature level of the program that QUIRE_RELEASED names, up to 7. Only the first release lacks
// tenants, and only the first two cannot trim.
func releasedLevel(t *testing.T, cl *client.Client) int {
	t.Helper()
	_, err := client.Collect(cl.Admin().Tenants(t.Context()))
	switch {
	case status.CodeOf(err) == status.NotSupported:
		return 1
	case err != nil:
		t.Fatal(err)
	}
	if _, err := cl.Admin().PreviewTrim(t.Context(), "missing", client.FromEnd()); status.CodeOf(err) == status.NotSupported {
		return 3
	}
	return 7
}

// releasedData is a workload of Redis data, a Durable Stream and idempotent writes. Each round adds one item to
// each.
type releasedData struct {
	c      *cluster
	rounds int
}

func (d *releasedData) http(m *machine, method, path, body, idempotencyKey string) string {
	t := d.c.t
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, "http://"+m.http+"/v1/"+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	req.Close = true
	req.Header.Set("Content-Type", "text/plain")
	if idempotencyKey != "" {
		req.Header.Set("Idempotency-Key", idempotencyKey)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	got, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode >= 300 {
		t.Fatalf("%s %s at %s: %s: %s, %v", method, path, m.name, resp.Status, got, err)
	}
	return strings.TrimSpace(string(got))
}

// redis sends a command and returns the last item of the reply.
func (d *releasedData) redis(m *machine, args ...string) string {
	d.c.t.Helper()
	r := &redisClient{addr: m.redis}
	eventually(d.c.t, "the Redis topics", func() bool { // a node that has just started replies LOADING
		_, err := r.do("EXISTS", "rounds")
		return err == nil
	})
	items, err := r.do(args...)
	if err != nil {
		d.c.t.Fatalf("%v at %s: %v", args, m.name, err)
	}
	_ = r.conn.Close()
	return strings.TrimPrefix(items[len(items)-1], ":")
}

// round writes through one node. Then it retries the writes of all rounds and reads through every node.
func (d *releasedData) round(writer *machine) {
	t := d.c.t
	t.Helper()
	d.rounds++
	count := fmt.Sprint(d.rounds)
	d.redis(writer, "INCR", "rounds")
	d.redis(writer, "XADD", "events", count+"-1", "n", count)
	d.redis(writer, "XREADGROUP", "GROUP", "workers", "ada", "STREAMS", "events", ">")
	d.http(writer, "POST", "stream/chat", "x", "")
	for _, m := range slices.Concat([]*machine{writer}, d.c.nodes) {
		for i := range d.rounds {
			d.http(m, "POST", "topics/sums/keys/k/add?delta=1", "", fmt.Sprint("add-", i))
			d.http(m, "POST", "topics/payments/records", "paid", fmt.Sprint("append-", i))
		}
		for what, got := range map[string]string{
			"Redis string":    d.redis(m, "GET", "rounds"),
			"Redis stream":    d.redis(m, "XLEN", "events"),
			"pending entries": d.redis(m, "XPENDING", "events", "workers"),
			"Durable Stream":  fmt.Sprint(len(d.http(m, "GET", "stream/chat?offset=-1", "", ""))),
			"counter":         d.http(m, "GET", "topics/sums/keys/k", "", ""),
		} {
			if got != count {
				t.Errorf("round %s: the %s at %s counts %s", count, what, m.name, got)
			}
		}
	}
	if topic, err := d.c.dial(writer).Admin().DescribeTopic(t.Context(), "payments"); err != nil || topic.Records() != uint64(d.rounds) {
		t.Errorf("round %s: there are %d payments: %v", count, topic.Records(), err)
	}
}

// Redis data, streams, tenants and identities survive a rolling upgrade, and retries are deduplicated by old and new
// nodes alike.
func TestUpgradedClusterKeepsStreamsTenantsAndIdempotency(t *testing.T) {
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
		t.Setenv("QUIRE_REDIS", m.redis) // the first release ignores the variable, but would reject the flag
		m.released, m.extra = released, []string{"--secret-file", file}
		c.start(m)
	}
	c.status("three released nodes", allAlive(3))
	cl, ctx, data := c.dial(), t.Context(), &releasedData{c: c}
	level := releasedLevel(t, cl)
	if level >= 3 {
		data.prepare(cl)
	}
	t.Setenv("QUIRE_REDIS", "")
	for m, program := range c.upgradeSteps() {
		if err := m.Stop(waitTimeout); err != nil {
			t.Fatal(err)
		}
		m.released, m.extra = program, append(secretFlags(program, secret, file), "--redis", m.redis)
		if level < 3 {
			m.extra = m.extra[:2]
		}
		c.restart(m)
		if level >= 3 {
			data.round(m)
		}
	}
	eventually(t, "the backup key is accepted", func() bool {
		_, err := cl.Admin().SetBackupKey(ctx, secret)
		return err == nil
	})
	if level >= 3 {
		data.round(c.nodes[0])
		data.checkAccess(cl)
	}
}

// prepare creates everything with the released nodes, and runs the first round.
func (d *releasedData) prepare(cl *client.Client) {
	t, first := d.c.t, d.c.nodes[0]
	t.Helper()
	_, tenantErr := cl.Admin().CreateTenant(t.Context(), "acme", client.Quota{"topics": 3})
	_, grantErr := cl.Admin().Grant(t.Context(), client.Access{Name: "shop", Tenant: "acme", Allow: []string{"read:orders"}}, 0)
	_, sumsErr := cl.Admin().CreateTopic(t.Context(), "sums", client.TopicConfig{Type: "counter"})
	_, logErr := cl.Admin().CreateTopic(t.Context(), "payments", client.TopicConfig{Settings: map[string]string{"duplicate-window": "1h"}})
	if err := errors.Join(tenantErr, grantErr, sumsErr, logErr); err != nil {
		t.Fatal(err)
	}
	d.redis(first, "XGROUP", "CREATE", "events", "workers", "0", "MKSTREAM")
	d.http(first, "PUT", "stream/chat", "", "")
	d.round(first)
}

func (d *releasedData) checkAccess(cl *client.Client) {
	t := d.c.t
	t.Helper()
	if tenants, err := client.Collect(cl.Admin().Tenants(t.Context())); err != nil || tenants[0].Name != "acme" || tenants[0].Quota["topics"] != 3 {
		t.Errorf("tenants are %v: %v", tenants, err)
	}
	if allowed, why, err := cl.Admin().ExplainAccess(t.Context(), "shop", "read", "acme/default/orders"); err != nil || !allowed {
		t.Errorf("the identity lost its permission: %s, %v", why, err)
	}
}
