//go:build ci

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

// The worker of docs/use/transactions.md is compiled and run unchanged.
func TestDocumentedTransactionWorkerBillsEachOrderOnce(t *testing.T) {
	must := func(err error) {
		if t.Helper(); err != nil {
			t.Fatal(err)
		}
	}
	page, err := os.ReadFile("../../../docs/use/transactions.md")
	must(err)
	_, program, _ := strings.Cut(string(page), "```go\n")
	program, _, _ = strings.Cut(program, "```")
	binary := filepath.Join(t.TempDir(), "worker")
	must(os.WriteFile(binary+".go", []byte(program), 0o600))
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-o", binary, binary+".go").CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}

	cluster := newCluster(t, 1)
	c := cluster.dial()
	for name, typ := range map[string]string{"orders": "log", "events": "log", "status": "cache", "revenue": "counter"} {
		_, err := c.Admin().CreateTopic(t.Context(), name, client.TopicConfig{Type: typ})
		must(err)
	}
	const orders = 50
	for i := range orders {
		_, err := c.Produce(t.Context(), "orders", record.Record{Key: fmt.Append(nil, i), Value: []byte("1250")})
		must(err)
	}
	worker := exec.CommandContext(t.Context(), binary)
	worker.Env, worker.Stderr = append(os.Environ(), "QUIRE_ADDR="+cluster.nodes[0].listen), os.Stderr
	must(worker.Start())
	eventually(t, "an empty queue", func() bool {
		d, err := c.Queue("orders", "billing").Describe(t.Context())
		return err == nil && d.Depth == 0
	})
	must(worker.Process.Signal(os.Interrupt))
	must(worker.Wait())

	revenue, err := c.Counter("revenue").Get(t.Context(), []byte("total"))
	must(err)
	reading, err := c.Read(t.Context(), "events", client.FromStart())
	must(err)
	events := 0
	for event, err := range reading.All() {
		must(err)
		if item, _, err := c.Cache("status").Get(t.Context(), event.Key); err != nil || string(item.Value) != "paid" {
			t.Errorf("order %s has the status %q, %v", event.Key, item.Value, err)
		}
		events++
	}
	if revenue != orders*1250 || events != orders {
		t.Errorf("got the revenue %d and %d events, want %d and %d", revenue, events, orders*1250, orders)
	}
}
