package repolint

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/standby"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/internal/server/daemon"
	"github.com/quirelog/quire/internal/testing/faultbucket"
)

// metric is a row of docs/reference/metrics.md.
type metric struct {
	kind, help string
	labels     []string
}

var (
	// metricLiteral matches the name of a metric in Go source, and alertMetric matches one in a query or a document.
	metricLiteral = regexp.MustCompile(`"(quire_[a-z_]*[a-z])"`)
	alertMetric   = regexp.MustCompile(`\b(quire_[a-z_]*?[a-z])(?:_bucket)?\b`)
	// metricDesc matches the string form of a prometheus.Desc, which has no accessors.
	metricDesc = regexp.MustCompile(`^Desc\{fqName: "(\w+)", help: (".*?[^\\]"), .*constLabels: \{(.*)\}, variableLabels: \{(.*)\}\}$`)
)

// TestMetricsPageListsAllMetrics compares docs/reference/metrics.md with the registry of a running broker. It also checks that
// this broker has every metric that the sources define or that an alert, the dashboard or the runbook uses.
func TestMetricsPageListsAllMetrics(t *testing.T) {
	follower, err := standby.Follow(t.Context(), standby.Config{FS: vfs.NewMem(), Dir: "/data"})
	if err != nil {
		t.Fatal(err)
	}
	defer follower.Close()
	registry := startFullBroker(t)
	registry.MustRegister(follower.Metrics()...)
	metrics := describeMetrics(t, registry)
	var b strings.Builder
	b.WriteString("| metric | type | labels | description |\n|---|---|---|---|\n")
	for _, name := range slices.Sorted(maps.Keys(metrics)) {
		m := metrics[name]
		fmt.Fprintf(&b, "| `%s` | %s | %s | %s |\n", name, m.kind, strings.Join(m.labels, ", "), escapeCell(m.help))
	}
	checkTable(t, "docs/reference/metrics.md", "metrics", b.String())

	check := func(file string, pattern *regexp.Regexp) {
		for _, m := range pattern.FindAllStringSubmatch(string(repository(t).files[file]), -1) {
			if _, ok := metrics[m[1]]; !ok {
				t.Errorf("%s: the broker of startFullBroker does not register %s", file, m[1])
			}
		}
	}
	for _, file := range []string{alertsFile, dashboardFile, runbookFile, "docs/operate/monitoring.md"} {
		check(file, alertMetric)
	}
	for _, s := range repository(t).ofModule() {
		if !s.test && slices.Contains(s.imports(), "github.com/prometheus/client_golang/prometheus") {
			check(s.path, metricLiteral)
		}
	}
}

// describeMetrics returns the registered metrics by name. A metric with labels has no type until its first sample,
// so its type follows from the naming convention, which is checked on the others: only counters end in _total.
func describeMetrics(t *testing.T, registry *prometheus.Registry) map[string]metric {
	t.Helper()
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	kinds := map[string]string{}
	for _, f := range families {
		name, kind := f.GetName(), strings.ToLower(f.GetType().String())
		if kinds[name] = kind; strings.HasSuffix(name, "_total") != (kind == "counter") {
			t.Errorf("%s is a %s; a name must end in _total if and only if the metric is a counter", name, kind)
		}
	}
	descs := make(chan *prometheus.Desc)
	go func() {
		registry.Describe(descs)
		close(descs)
	}()
	metrics := map[string]metric{}
	for desc := range descs {
		match := metricDesc.FindStringSubmatch(desc.String())
		if match == nil {
			t.Errorf("cannot parse %s", desc)
			continue
		}
		name := match[1]
		m := metric{kind: "gauge"}
		if kind, ok := kinds[name]; ok {
			m.kind = kind
		} else if strings.HasSuffix(name, "_total") {
			m.kind = "counter"
		}
		if m.help, err = strconv.Unquote(match[2]); err != nil {
			t.Errorf("cannot parse the help of %s: %v", name, err)
		}
		for label := range strings.FieldsFuncSeq(match[3]+","+match[4], func(r rune) bool { return r == ',' }) {
			label, _, _ = strings.Cut(label, "=") // constant labels have a value
			m.labels = append(m.labels, "`"+label+"`")
		}
		metrics[name] = m
	}
	return metrics
}

// startFullBroker runs a broker with every feature that has metrics until the test ends, and returns its registry.
func startFullBroker(t *testing.T) *prometheus.Registry {
	t.Helper()
	const anyPort = "127.0.0.1:0"
	ready, stopped := make(chan struct{}), make(chan struct{})
	cfg := daemon.Config{
		Node:   node.Config{Dir: t.TempDir(), Registry: prometheus.NewRegistry(), Bucket: faultbucket.New()},
		Listen: anyPort, HTTP: anyPort, Redis: anyPort, Kafka: daemon.KafkaConfig{Listen: anyPort},
		Cluster:      &daemon.ClusterConfig{Name: "n1", Peer: anyPort, Secret: []byte(rand.Text())},
		Secure:       true,
		Certificates: writeCertificate(t),
		FirstAdmin:   func(string) (func(), error) { return func() {}, nil },
		Ready:        func(daemon.Addresses) { close(ready) },
	}
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		defer close(stopped)
		if err := daemon.Run(ctx, cfg); err != nil {
			t.Error(err)
		}
	}()
	t.Cleanup(func() {
		cancel()
		<-stopped
	})
	select {
	case <-ready:
	case <-stopped:
		t.Fatal("the broker stopped before it was ready")
	}
	return cfg.Node.Registry
}

// writeCertificate writes a self-signed certificate and its key to temporary files.
func writeCertificate(t *testing.T) tlsconf.Files {
	t.Helper()
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	write := func(kind string, der []byte, err error) string {
		if err != nil {
			t.Fatal(err)
		}
		name := filepath.Join(t.TempDir(), "file.pem")
		if err := os.WriteFile(name, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600); err != nil {
			t.Fatal(err)
		}
		return name
	}
	template := &x509.Certificate{DNSNames: []string{"localhost"}, NotAfter: time.Now().Add(time.Hour)}
	cert, certErr := x509.CreateCertificate(rand.Reader, template, template, public, private)
	key, keyErr := x509.MarshalPKCS8PrivateKey(private)
	return tlsconf.Files{Cert: write("CERTIFICATE", cert, certErr), Key: write("PRIVATE KEY", key, keyErr)}
}
