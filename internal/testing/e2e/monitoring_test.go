//go:build ci && monitoring

package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/cli"
	"github.com/quirelog/quire/record"
)

// monitoredCluster is a secure three-node cluster with a topic, a tenant and a Prometheus.
type monitoredCluster struct {
	*cluster
	*prometheus
	t        *testing.T
	adminURL string
	admin    *client.Client
}

func TestMonitoringRaisesExactlyTheRightAlerts(t *testing.T) {
	c := startMonitoredCluster(t)
	n1, n2, n3 := c.nodes[0], c.nodes[1], c.nodes[2]
	stopConsumers, stopProducer := c.startConsumers(), c.startProducer()
	c.waitForData(`count(quire_last_backup_timestamp_seconds == 0) == 3`)
	c.backUp()
	for _, expr := range dashboardQueries(t) {
		c.waitForData(expr)
	}
	c.waitForAlerts("healthy under load")

	stopConsumers()
	c.waitForAlerts("consumers stopped", "QuireGroupIsStalled billing", "QuireQueueIsStalled packing")
	stopProducer()
	group, queue := c.admin.Group("orders", "billing"), c.admin.Queue("orders", "packing")
	c.must(errors.Join(group.Pause(t.Context()), queue.Pause(t.Context())))
	c.waitForData(`count(quire_group_paused == 1 or quire_queue_paused == 1) == 2`)
	c.waitForAlerts("consumers paused")
	c.must(errors.Join(group.Resume(t.Context()), queue.Resume(t.Context())))
	c.waitForAlerts("consumers resumed, but still stopped", "QuireGroupIsStalled billing", "QuireQueueIsStalled packing")
	c.startConsumers()
	c.waitForAlerts("consumers restarted")

	n2.fault("disk full")
	c.waitForAlerts("disk full", "QuireDiskIsFull n2", "QuireDiskFillsUp n2")
	n2.fault("disk empty")
	c.waitForAlerts("disk freed")

	n1.Kill()
	c.waitForAlerts("node killed", "QuireIsDown n1", "QuireNodeIsDead n1", "QuireRangesAreUnderReplicated")

	// The scrape timeout is one second, so a slower response would also raise QuireIsDown for n3.
	n2.Kill()
	c.waitForAlerts("quorum lost",
		"QuireIsDown n1", "QuireIsDown n2", "QuireHasNoLeader", "QuireRangesAreUnavailable", "QuireRangesAreUnderReplicated")
	c.waitForData(`quire_measurement_complete{source="readers"} == 0 unless on () quire_group_lag_records`)
	c.waitForData(fmt.Sprintf(`quire_last_backup_timestamp_seconds{instance=%q} > 0`, n3.http))

	n1.join = n3.peer
	c.startNodes(n1, n2)
	c.waitForData(`count(quire_nodes_alive == 3) == 3`)
	c.waitForAlerts("nodes restarted")
	c.waitForData(`count_values("time", quire_last_backup_timestamp_seconds > 0) == 3`)
}

func startMonitoredCluster(t *testing.T) *monitoredCluster {
	t.Helper()
	c := &monitoredCluster{cluster: &cluster{t: t, dir: t.TempDir()}, t: t}
	urlFile := filepath.Join(c.dir, "admin.url")
	for _, name := range []string{"n1", "n2", "n3"} {
		c.prepare(name).extra = []string{"--admin-url", urlFile}
	}
	// Start the founder first, so that no other node offers an administrator that is then not created.
	c.startNodes(c.nodes[0])
	c.startNodes(c.nodes[1:]...)
	content, err := os.ReadFile(urlFile)
	c.must(err)
	c.adminURL = string(content)
	ctx := t.Context()
	c.admin, err = client.Dial(ctx, c.adminURL, client.WithReconnectTimeout(2*alertTimeout))
	c.must(err)
	t.Cleanup(func() { _ = c.admin.Close() })
	admin := c.admin.Admin()
	eventually(t, "three nodes", func() bool {
		s, err := admin.ClusterStatus(ctx)
		return err == nil && allAlive(3)(&s)
	})
	_, err = admin.CreateTopic(ctx, "orders", client.TopicConfig{})
	c.must(err)
	_, err = admin.CreateTenant(ctx, "acme", client.Quota{client.QuotaStorage: 1 << 20})
	c.must(err)
	grant, err := admin.Grant(ctx, client.Access{Name: "prometheus", Roles: []string{"monitor"}}, 0)
	c.must(err)
	_, login, _ := strings.Cut(grant.URL, "//")
	token, _, _ := strings.Cut(login, "@")
	ca, err := admin.Authority(ctx)
	c.must(err)
	c.prometheus = startPrometheus(t, c.cluster, token, ca)
	return c
}

func (c *monitoredCluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// startNodes starts nodes that report an empty disk, so that the alerts do not depend on the host's free space.
func (c *monitoredCluster) startNodes(nodes ...*machine) {
	c.t.Helper()
	c.start(nodes...)
	for _, m := range nodes {
		m.fault("disk empty")
	}
}

// backUp runs `quire backup create`.
func (c *monitoredCluster) backUp() {
	c.t.Helper()
	var output strings.Builder
	args, environ := []string{"backup", "create", c.t.TempDir()}, []string{"QUIRE_ADDR=" + c.adminURL}
	if exit := cli.Main(c.t.Context(), args, strings.NewReader(""), io.Discard, &output, environ); exit != 0 {
		c.t.Fatalf("the backup exited with %d: %s", exit, output.String())
	}
}

// background runs each function until the returned function is called or the test ends.
func (c *monitoredCluster) background(jobs ...func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(c.t.Context())
	var running sync.WaitGroup
	for _, job := range jobs {
		running.Go(func() {
			if err := job(ctx); ctx.Err() == nil {
				c.t.Errorf("a producer or consumer stopped: %v", err)
			}
		})
	}
	stop = func() {
		cancel()
		running.Wait()
	}
	c.t.Cleanup(stop)
	return stop
}

func (c *monitoredCluster) startProducer() (stop func()) {
	return c.background(func(ctx context.Context) error {
		tick := time.NewTicker(100 * time.Millisecond)
		defer tick.Stop()
		for {
			if _, err := c.admin.Produce(ctx, "orders", record.Record{Value: []byte("1 book")}); err != nil {
				return err
			}
			<-tick.C
		}
	})
}

func (c *monitoredCluster) startConsumers() (stop func()) {
	return c.background(
		func(ctx context.Context) error {
			return c.admin.Group("orders", "billing").Process(ctx, func(context.Context, client.GroupRecord) error { return nil })
		},
		func(ctx context.Context) error {
			return c.admin.Queue("orders", "packing").Process(ctx, func(context.Context, client.Job) error { return nil })
		},
	)
}

// dashboardQueries returns all queries of the dashboard, with its variables replaced as Grafana would.
func dashboardQueries(t *testing.T) (queries []string) {
	t.Helper()
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	if err := json.Unmarshal(packagedFile(t, "dashboard.json"), &dashboard); err != nil {
		t.Fatal(err)
	}
	variables := strings.NewReplacer("$job", "quire", "$__rate_interval", "1m")
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			queries = append(queries, variables.Replace(target.Expr))
		}
	}
	if len(queries) == 0 {
		t.Fatal("the dashboard has no queries")
	}
	return queries
}
