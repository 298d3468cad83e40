//go:build ci && monitoring

package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/cli/devcluster"
)

// alertTimeout limits each wait for Prometheus. On a loaded machine, a scrape that times out restarts the "for" period
// of the alerts.
const alertTimeout = 3 * time.Minute

// prometheus is a Prometheus process that scrapes a cluster every second and evaluates the shipped alerts.
type prometheus struct {
	t    *testing.T
	addr string
	// names replaces the addresses of the nodes by their names.
	names *strings.Replacer
}

func packagedFile(t *testing.T, name string) []byte {
	t.Helper()
	content, err := os.ReadFile(filepath.Join("..", "..", "..", "packaging", name))
	if err != nil {
		t.Fatal(err)
	}
	return content
}

// ruleDuration matches the three forms of a duration in the alert rules: "for: 5m", "[5m]" and "5 * 60".
var ruleDuration = regexp.MustCompile(`(for: |\[)(\d+)([mhd])\b|(\d+) \* (60|3600|86400)\b`)

// shortenDurations turns each duration of n minutes into n+2 seconds. That keeps their order, and leaves a few scrapes
// in the shortest one.
func shortenDurations(rules []byte) string {
	minutes := map[string]int{"m": 1, "60": 1, "h": 60, "3600": 60, "d": 1440, "86400": 1440}
	return ruleDuration.ReplaceAllStringFunc(string(rules), func(text string) string {
		m := ruleDuration.FindStringSubmatch(text)
		n, _ := strconv.Atoi(m[2] + m[4]) // the pattern matched digits
		seconds := strconv.Itoa(n*minutes[m[3]+m[5]] + 2)
		if m[1] == "" {
			return seconds
		}
		return m[1] + seconds + "s"
	})
}

// startPrometheus starts Prometheus with the scrape configuration of docs/operate/monitoring.md.
func startPrometheus(t *testing.T, c *cluster, token string, ca []byte) *prometheus {
	t.Helper()
	program, err := exec.LookPath("prometheus")
	if err != nil {
		t.Fatalf("this test needs Prometheus: %v", err)
	}
	var targets, names []string
	for _, m := range c.nodes {
		targets, names = append(targets, strconv.Quote(m.http)), append(names, m.http, m.name)
	}
	dir := t.TempDir()
	for name, content := range map[string]string{
		"quire.token": token, "quire-ca.pem": string(ca), "alerts.yaml": shortenDurations(packagedFile(t, "alerts.yaml")),
		"prometheus.yaml": `
global: {scrape_interval: 1s, scrape_timeout: 1s, evaluation_interval: 500ms}
rule_files: [alerts.yaml]
scrape_configs:
  - job_name: quire
    scheme: https
    authorization: {credentials_file: quire.token}
    tls_config: {ca_file: quire-ca.pem}
    static_configs:
      - targets: [` + strings.Join(targets, ", ") + "]\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	port, err := devcluster.FreePort(1)
	if err != nil {
		t.Fatal(err)
	}
	p := &prometheus{t: t, addr: fmt.Sprint("127.0.0.1:", port), names: strings.NewReplacer(names...)}
	process, err := devcluster.Start(devcluster.Command{Log: filepath.Join(dir, "log"), Line: []string{
		program, "--config.file", filepath.Join(dir, "prometheus.yaml"), "--storage.tsdb.path", filepath.Join(dir, "data"),
		"--web.listen-address", p.addr,
	}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		process.Kill()
		if t.Failed() {
			t.Logf("the log of Prometheus ends with: %s", process.LogTail(10))
		}
	})
	p.waitForData(`count(up == 1) == ` + strconv.Itoa(len(c.nodes)))
	return p
}

// series is one element of the result of an instant query. Value holds the time and the number.
type series struct {
	Metric map[string]string
	Value  [2]any
}

func (p *prometheus) query(expr string) ([]series, error) {
	resp, err := http.PostForm("http://"+p.addr+"/api/v1/query", url.Values{"query": {expr}})
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	var body struct {
		Error string
		Data  struct{ Result []series }
	}
	if err := json.NewDecoder(resp.Body).Decode(&body); err != nil || body.Error != "" {
		return nil, fmt.Errorf("%s: %s %v", resp.Status, body.Error, err)
	}
	return body.Data.Result, nil
}

// waitFor polls check until it returns nil, and fails the test with the last error after alertTimeout.
func (p *prometheus) waitFor(what string, check func() error) {
	p.t.Helper()
	deadline := time.After(alertTimeout)
	tick := time.NewTicker(200 * time.Millisecond)
	defer tick.Stop()
	for err := check(); err != nil; err = check() {
		select {
		case <-deadline:
			p.t.Fatalf("%s: timed out after %s: %v", what, alertTimeout, err)
		case <-tick.C:
		}
	}
}

// waitForData waits until a query returns a number.
func (p *prometheus) waitForData(expr string) {
	p.t.Helper()
	p.waitFor(expr, func() error {
		result, err := p.query(expr)
		if err == nil && !slices.ContainsFunc(result, func(s series) bool { return s.Value[1] != "NaN" }) {
			err = fmt.Errorf("no data in %v", result)
		}
		return err
	})
}

// waitForAlerts waits until exactly the given alerts are firing. No other alert may be pending, because it could still
// fire later. An alert is written as its name, followed by the node, group, queue or tenant that it names.
func (p *prometheus) waitForAlerts(situation string, want ...string) {
	p.t.Helper()
	began := time.Now()
	slices.Sort(want)
	p.waitFor(situation, func() error {
		result, err := p.query("ALERTS")
		var got []string
		for _, s := range result {
			m := s.Metric
			text := m["alertname"] + " " + p.names.Replace(m["instance"]) + m["node"] + m["group"] + m["queue"] + m["tenant"]
			if m["alertstate"] != "firing" {
				if m["severity"] == "info" {
					continue // these take a day or more, and never notify
				}
				text += " (pending)"
			}
			got = append(got, strings.TrimSpace(text))
		}
		if slices.Sort(got); err == nil && !slices.Equal(got, want) {
			err = fmt.Errorf("got the alerts %q, want %q", got, want)
		}
		return err
	})
	p.t.Logf("%s: %q after %.1f s", situation, want, time.Since(began).Seconds())
}
