//go:build chart && linux

package chart

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/record"
)

// TestRenderedClusterKeepsAcknowledgedRecords follows docs/operate/kubernetes.md from installation to restore, while a client
// writes.
func TestRenderedClusterKeepsAcknowledgedRecords(t *testing.T) {
	t.Parallel()
	const values = "backup.enabled=true,backup.claim=backups,monitoring.serviceMonitor=true"
	k := newKubelet(t)
	k.release = render(t, values)
	three := []string{"quire-0", "quire-1", "quire-2"}
	for _, name := range []string{"quire-1", "quire-0", "quire-2", "quire-3"} {
		k.assignAddress(name)
	}
	began := time.Now()
	step := func(what string) { t.Logf("%5.1f s: %s", time.Since(began).Seconds(), what) }

	step("start on an unwritable volume")
	k.volumeMode = 0o500
	k.startBrokers("quire-0")
	if k.wait("quire-0") == 0 || k.logged("runs as user 65532 and group 65532, and /data belongs to") != 1 {
		t.Fatal("the error does not name the user and the path")
	}

	step("install")
	k.volumeMode = 0o700
	k.startBrokers(three...)
	k.awaitReady(three...)
	admin := k.connect()
	_, err := admin.Admin().CreateTopic(t.Context(), "orders", client.TopicConfig{})
	check(t, err)
	w := startWriter(t, k.connect())
	k.scrape("quire-2")
	inSync := func(nodes int) {
		t.Helper()
		s, err := admin.Admin().ClusterStatus(t.Context())
		if err != nil || len(s.Nodes) != nodes || slices.ContainsFunc(s.Nodes, func(n client.Node) bool { return !n.Alive }) {
			t.Fatalf("want %d live nodes, got %+v, %v", nodes, s, err)
		}
		w.awaitProgress()
	}
	inSync(3)

	step("SIGHUP")
	check(t, k.pods["quire-1"].cmd.Process.Signal(syscall.SIGHUP))
	eventually(t, "the reload", func() error {
		if k.logged("SIGHUP: reloaded") == 0 {
			return errors.New("not logged")
		}
		return nil
	})

	step("lose the first volume")
	k.stop(syscall.SIGKILL, "quire-0")
	k.deleteClaims("quire-0")
	k.startBrokers("quire-0")
	k.awaitReady("quire-0")
	inSync(3)

	step("move a pod to another address")
	k.stop(syscall.SIGKILL, "quire-2")
	k.assignAddress("quire-2")
	k.startBrokers("quire-2")
	k.awaitReady("quire-2")
	inSync(3)

	step("roll out a new setting")
	k.release = render(t, values+",settings.http-cors=https://console.example.com")
	for _, name := range slices.Backward(three) {
		k.stop(syscall.SIGTERM, name)
		k.startBrokers(name)
		k.awaitReady(name)
	}
	inSync(3)

	step("scale up and down")
	k.release = render(t, values+",replicas=4")
	k.startBrokers("quire-3")
	k.awaitReady("quire-3")
	check(t, admin.Admin().Rebalance(t.Context()))
	inSync(4)
	check(t, admin.Admin().DrainNode(t.Context(), "quire-3"))
	eventually(t, "the drain", func() error { return admin.Admin().RemoveNode(t.Context(), "quire-3") })
	k.stop(syscall.SIGTERM, "quire-3")
	inSync(3)

	step("back up")
	backedUp := w.acknowledged()
	k.runJob("CronJob/quire-backup", "spec", "jobTemplate", "spec", "template", "spec")
	w.stop()
	hasRecords(t, admin, w.acknowledged())

	step("restart at new addresses, without one pod")
	k.stop(syscall.SIGKILL, three...)
	for _, name := range three {
		k.assignAddress(name)
	}
	k.startBrokers(three[1:]...)
	k.awaitReady(three[1:]...)
	hasRecords(t, k.connect(), w.acknowledged())
	if n := k.logged("founded a new cluster"); n != 1 {
		t.Errorf("%d clusters were founded", n)
	}

	step("restore")
	k.stop(syscall.SIGKILL, three[1:]...)
	k.deleteClaims(three...)
	k.release = render(t, values+",restore.enabled=true")
	k.runJob("Job/quire-restore", "spec", "template", "spec")
	k.release = render(t, values+",backup.directory=restored")
	k.startBrokers(three...)
	k.awaitReady(three...)
	hasRecords(t, k.connect(), backedUp) // with the Secret's token and pin, although the backup has neither
	k.runJob("CronJob/quire-backup", "spec", "jobTemplate", "spec", "template", "spec")
	step(fmt.Sprintf("done, with %d acknowledged records", len(w.acknowledged())))
}

// connect returns a client with the administrator's credentials from the Secret.
func (k *kubelet) connect() *client.Client {
	k.t.Helper()
	url := tlsconf.URL(k.secret("quire", "admin-token"), serviceHost+":4600", k.secret("quire", "pin"))
	c, err := client.Dial(k.t.Context(), url, client.WithDialer(k.dial), client.WithReconnectTimeout(waitTimeout))
	check(k.t, err)
	k.t.Cleanup(func() { _ = c.Close() })
	return c
}

// scrape reads a broker's metrics with the credentials that the ServiceMonitor refers to.
func (k *kubelet) scrape(name string) {
	type secretKey struct{ Name, Key string }
	e := field[[]struct {
		Scheme        string
		Authorization struct{ Credentials secretKey }
		TLS           struct {
			ServerName string `yaml:"serverName"`
			CA         struct{ Secret secretKey }
		} `yaml:"tlsConfig"`
	}](k.t, k.release, "ServiceMonitor/quire", "spec", "endpoints")[0]
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(k.secret(e.TLS.CA.Secret.Name, e.TLS.CA.Secret.Key)))
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, ServerName: e.TLS.ServerName}, DisableKeepAlives: true}
	request, err := http.NewRequestWithContext(k.t.Context(), http.MethodGet, e.Scheme+"://"+k.pods[name].ip+":4680/metrics", nil)
	check(k.t, err)
	request.Header.Set("Authorization", "Bearer "+k.secret(e.Authorization.Credentials.Name, e.Authorization.Credentials.Key))
	response, err := transport.RoundTrip(request)
	check(k.t, err)
	defer response.Body.Close()
	if body, err := io.ReadAll(response.Body); err != nil || !strings.Contains(string(body), "\nquire_insecure 0\n") {
		k.t.Fatalf("scrape %s: %s, %v: %.300s", name, response.Status, err, body)
	}
}

// writer appends numbered records to the topic orders until it is stopped.
type writer struct {
	t    *testing.T
	stop func()

	mu    sync.Mutex
	acked []string
}

func startWriter(t *testing.T, c *client.Client) *writer {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	w := &writer{t: t, stop: func() { cancel(); running.Wait() }}
	t.Cleanup(w.stop)
	running.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			value := fmt.Sprint(i)
			if _, err := c.Produce(ctx, "orders", record.Record{Value: []byte(value)}); err == nil {
				w.mu.Lock()
				w.acked = append(w.acked, value)
				w.mu.Unlock()
			}
			tasks.Pause(ctx, 10*time.Millisecond)
		}
	})
	return w
}

func (w *writer) acknowledged() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.acked)
}

func (w *writer) awaitProgress() {
	w.t.Helper()
	before := len(w.acknowledged())
	eventually(w.t, "writes", func() error {
		if n := len(w.acknowledged()) - before; n < 10 {
			return fmt.Errorf("only %d were acknowledged", n)
		}
		return nil
	})
}

// hasRecords checks that the topic has the values in order. Writes with an unknown outcome may be among them.
func hasRecords(t *testing.T, c *client.Client, values []string) {
	t.Helper()
	r, err := c.Read(t.Context(), "orders", client.FromStart())
	check(t, err)
	for rec, err := range r.All() {
		check(t, err)
		if len(values) > 0 && string(rec.Value) == values[0] {
			values = values[1:]
		}
	}
	if len(values) > 0 {
		t.Fatalf("the acknowledged record %s is missing", values[0])
	}
}
