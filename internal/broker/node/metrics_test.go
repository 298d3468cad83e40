//go:build ci

package node_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/testing/faultfs"
)

// scrape returns the value of each counter and gauge, by name followed by the label values.
func scrape(t *testing.T, b *node.Broker) map[string]float64 {
	t.Helper()
	families, err := b.Host.Registry().(prometheus.Gatherer).Gather()
	if err != nil {
		t.Fatal(err)
	}
	values := map[string]float64{}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			name := f.GetName()
			for _, l := range m.GetLabel() {
				name += " " + l.GetValue()
			}
			values[name] = m.GetGauge().GetValue() + m.GetCounter().GetValue()
		}
	}
	return values
}

// awaitMetrics waits until a broker exports the given values.
func awaitMetrics(t *testing.T, b *node.Broker, want map[string]float64) {
	t.Helper()
	var got map[string]float64
	defer func() {
		if t.Failed() {
			t.Logf("last scrape: %v", got)
		}
	}()
	eventually(t, fmt.Sprint("the metrics ", want), func() bool {
		got = scrape(t, b)
		for name, value := range want {
			if v, ok := got[name]; !ok || v != value {
				return false
			}
		}
		return true
	})
}

func TestMetricsShowDeadNodesAndLostQuorum(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		survivor := c.nodes[0].Broker
		eventually(t, "three voters", func() bool {
			s, err := survivor.Health.ClusterStatus(t.Context())
			return err == nil && len(s.Vnodes[0].Voters) == 3
		})
		create(t, survivor, "t", nil)
		appended := 0.0
		for _, m := range c.nodes {
			produceAll(t, m.Broker, "t", []string{"v"})
		}
		for _, m := range c.nodes {
			appended += scrape(t, m.Broker)["quire_topic_appended_records_total t"]
		}
		if appended != 3 {
			t.Errorf("the brokers count %v appended records, want 3: a forwarded append must count once", appended)
		}
		readAll(t, survivor, "t", logreader.Start{}, 0)
		awaitMetrics(t, survivor, map[string]float64{
			"quire_nodes": 3, "quire_nodes_alive": 3, "quire_control_plane_has_leader": 1, "quire_vnodes_leaderless": 0,
			"quire_ranges": 1, "quire_ranges_under_replicated": 0, "quire_topic_fetched_records_total t": 3,
		})

		for _, want := range []map[string]float64{
			{"quire_nodes_alive": 2, "quire_node_alive n2": 0, "quire_control_plane_has_leader": 1, "quire_ranges_under_replicated": 1, "quire_ranges_leaderless": 0},
			{"quire_nodes_alive": 1, "quire_node_alive n0": 1, "quire_control_plane_has_leader": 0, "quire_ranges_blocked": 1, "quire_ranges_leaderless": 1},
		} {
			if err := c.nodes[int(want["quire_nodes_alive"])].Close(); err != nil {
				t.Fatal(err)
			}
			awaitMetrics(t, survivor, want)
		}
	})
}

func TestSingleBrokerReportsHealthAndTenantStorage(t *testing.T) {
	b := open(t, faultfs.New(faultfs.Config{}))
	tenant := acl.Identity{Quota: acl.Quota{acl.Storage: 1 << 20}}
	_, token, _ := b.Access.AccessEntries()
	if err := b.Access.PutAccess(t.Context(), catalog.Access{Name: acl.TenantEntry + "acme", Value: tenant.Encode()}, token); err != nil {
		t.Fatal(err)
	}
	const topic = "acme/default/t"
	create(t, b, topic, nil)
	produceAll(t, b, topic, numbers(0, 5))
	awaitMetrics(t, b, map[string]float64{
		"quire_nodes": 1, "quire_nodes_alive": 1, "quire_control_plane_has_leader": 1, "quire_ranges": 1,
		"quire_ranges_leaderless": 0, "quire_ranges_blocked": 0, "quire_ranges_under_replicated": 0,
		"quire_tenant_storage_bytes acme": float64(describe(t, b, topic).Bytes), "quire_tenant_storage_quota_bytes acme": 1 << 20,
	})
}

func TestLastBackupTimeSurvivesRestart(t *testing.T) {
	const metric = "quire_last_backup_timestamp_seconds"
	fs := faultfs.New(faultfs.Config{})
	b := open(t, fs)
	awaitMetrics(t, b, map[string]float64{metric: 0})
	before := b.Now()
	if _, err := b.Backups.BackupCatalog(t.Context(), &quirev1.BackupCatalogRequest{Completed: true}); err != nil {
		t.Fatal(err)
	}
	recorded := scrape(t, b)[metric]
	if recorded < float64(before)/1e6 || recorded > float64(b.Now())/1e6 {
		t.Errorf("the backup time is %f, want the time of the request, %f", recorded, float64(before)/1e6)
	}
	if entries, _, _ := b.Access.AccessEntries(); len(slices.Collect(entries.All())) != 0 {
		t.Errorf("the backup time appears among the access entries: %v", entries)
	}
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	awaitMetrics(t, open(t, fs), map[string]float64{metric: recorded})
}

func TestDamageFoundByReadIsCounted(t *testing.T) {
	fs := faultfs.New(faultfs.Config{})
	b := open(t, fs)
	create(t, b, "t", nil)
	produceAll(t, b, "t", numbers(0, 50))
	r := describe(t, b, "t")
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	b = open(t, fs) // with an empty tail cache
	if err := fs.FlipBit(fmt.Sprintf("d/segments/%016x-2.seg", uint64(r.Segments[0].ID)), int64(r.Bytes/2), 1); err != nil {
		t.Fatal(err)
	}
	awaitMetrics(t, b, map[string]float64{"quire_damaged_segments_total": 0})
	_, _ = b.Logs.Fetch(t.Context(), logreader.FetchRequest{Topic: "t"}) // it may return the records before the damage
	awaitMetrics(t, b, map[string]float64{"quire_damaged_segments_total": 1, "quire_scrub_damage_total": 0})
}
