//go:build s3

package s3servers

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/cli/devcluster"
	"github.com/quirelog/quire/internal/testing/faults3"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

const (
	logsURL    = "s3://test/logs"
	backupsURL = "s3://test/backups"
)

// cluster is three broker processes that reach a store through a proxy with injectable faults.
type cluster struct {
	t     *testing.T
	store *store
	proxy *faults3.Server
	dir   string
	env   []string
	port  int
	nodes [3]*devcluster.Process
	*client.Client
	// records is the number of acknowledged records in the topic orders.
	records int
}

func newCluster(t *testing.T, s *store) *cluster {
	if os.Getenv("QUIRE") == "" {
		t.Fatal("QUIRE must be the path of the quire program")
	}
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: s.addr})
	forward.ErrorLog = log.New(io.Discard, "", 0)
	c := &cluster{t: t, store: s, proxy: faults3.Wrap(forward), dir: t.TempDir()}
	proxy := httptest.NewServer(c.proxy)
	t.Cleanup(proxy.Close)
	var err error
	c.port, err = devcluster.FreePort(len(c.nodes))
	must(t, err)
	must(t, os.WriteFile(c.dir+"/secret", []byte(randomHex(16)), 0o600))
	c.env = []string{"AWS_ENDPOINT_URL=" + proxy.URL, "AWS_ACCESS_KEY_ID=" + s.id, "AWS_SECRET_ACCESS_KEY=" + s.secret, "QUIRE_ADDR=" + c.addr(0, 0)}
	return c
}

func (c *cluster) addr(node, kind int) string { return fmt.Sprint("127.0.0.1:", c.port+10*node+kind) }

func (c *cluster) data(node int) string { return filepath.Join(c.dir, fmt.Sprint("n", node)) }

// start runs a node with serve, or with another command that takes the same flags.
func (c *cluster) start(node int, command ...string) {
	if command == nil {
		command = []string{"serve"}
	}
	line := append(append([]string{os.Getenv("QUIRE")}, command...), "--node", fmt.Sprint("n", node), "--data", c.data(node),
		"--listen", c.addr(node, 0), "--peer", c.addr(node, 1), "--http", "off", "--secret-file", c.dir+"/secret", "--memory", "256MiB",
		"--join", c.addr(0, 1)+","+c.addr(1, 1)+","+c.addr(2, 1), "--bucket", logsURL, "--bucket-recovery-interval", "1s")
	c.nodes[node] = launch(c.t, c.data(node)+".log", c.env, line...)
}

// connect waits until the given nodes are ready, and replaces the client.
func (c *cluster) connect(nodes ...int) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), waitTimeout)
	defer cancel()
	var addrs []string
	for _, node := range nodes {
		_, err := c.nodes[node].Ready(ctx)
		must(c.t, err)
		addrs = append(addrs, c.addr(node, 0))
	}
	next, err := client.Dial(ctx, strings.Join(addrs, ","), client.WithReconnectTimeout(waitTimeout))
	must(c.t, err)
	c.t.Cleanup(func() { _ = next.Close() })
	c.Client = next
}

func (c *cluster) killAll() {
	_ = c.Close()
	for _, p := range c.nodes {
		p.Kill()
	}
}

func (c *cluster) quire(args ...string) string {
	c.t.Helper()
	out, err := output(c.t.Context(), c.env, append([]string{os.Getenv("QUIRE"), "--timeout", waitTimeout.String()}, args...)...)
	must(c.t, err)
	return out
}

func value(n int) []byte {
	b := make([]byte, 30_000)
	_, _ = rand.NewChaCha8([32]byte{byte(n), byte(n >> 8)}).Read(b)
	return b
}

func (c *cluster) produce(records int) {
	c.t.Helper()
	for range records {
		_, err := c.Produce(c.t.Context(), "orders", record.Record{Key: []byte("k"), Value: value(c.records)})
		must(c.t, err)
		c.records++
	}
}

// checkRecords reads a topic to its end. It retries while the bucket is unavailable, but accepts no gap.
func (c *cluster) checkRecords(topic string, from client.From, first int) {
	c.t.Helper()
	eventually(c.t, "all records", func() error {
		for {
			page, err := c.Fetch(c.t.Context(), topic, from)
			if status.CodeOf(err) == status.Unavailable {
				return err
			}
			must(c.t, err)
			for _, rec := range page.Records {
				if !bytes.Equal(rec.Value, value(first)) {
					c.t.Fatalf("record %d of %s differs", first, topic)
				}
				first++
			}
			if from = client.FromCursor(page.Cursor); page.AtEnd {
				return nil
			}
		}
	})
	if first != c.records {
		c.t.Fatalf("%s has %d records, want %d", topic, first, c.records)
	}
}

// awaitBucket waits until a check of the bucket satisfies ok. No object may ever be missing.
func (c *cluster) awaitBucket(what string, options client.BucketCheck, ok func(*client.BucketReport) bool) (report client.BucketReport) {
	c.t.Helper()
	eventually(c.t, what, func() (err error) {
		if report, err = c.Admin().CheckBucket(c.t.Context(), options); report.Missing > 0 {
			c.t.Fatalf("objects are missing: %+v", report)
		}
		if err == nil && !ok(&report) {
			err = fmt.Errorf("%+v", report)
		}
		return err
	})
	return report
}

// awaitManifest waits for a recovery manifest that was started after the call.
func (c *cluster) awaitManifest() {
	c.t.Helper()
	var last time.Time
	for range 3 { // the current one, one that may be under way, and the next
		_, err := c.Cache("prices").Put(c.t.Context(), []byte("pear"), []byte("4")) // an idle cluster writes no manifests
		must(c.t, err)
		last = c.awaitBucket("a recovery manifest", client.BucketCheck{}, func(r *client.BucketReport) bool { return r.Manifest.After(last) }).Manifest
	}
}

// flaky fails a tenth of all requests in various ways.
func (c *cluster) flaky(*http.Request) faults3.Fault {
	faults := []faults3.Fault{
		{Status: 503, Code: "SlowDown"}, {Status: 500, Code: "InternalError"}, {Status: 502, Applied: true}, {CutAfter: 5000}, {Delay: time.Second}, 49: {},
	}
	return faults[rand.New(rand.NewPCG(1, uint64(c.proxy.Requests()))).IntN(len(faults))]
}

// testCluster takes one cluster through its life, because starting a cluster for each step would take too long.
func testCluster(t *testing.T, s *store) {
	c := newCluster(t, s)
	for node := range c.nodes {
		c.start(node)
	}
	c.connect(0, 1, 2)
	c.awaitBucket("the cluster to claim the bucket", client.BucketCheck{}, func(*client.BucketReport) bool { return true })
	c.quire("topic", "create", "orders", "--segment-bytes", "256KiB", "--local-bytes", "1")
	c.quire("topic", "create", "prices", "--type", "cache")
	c.quire("cache", "put", "prices", "apple", "3")
	began := time.Now()
	for _, step := range []struct {
		name string
		run  func()
	}{
		{"kills during uploads", c.killDuringUploads},
		{"outages", c.surviveOutages},
		{"backup", c.backUp},
		{"loss of all nodes", c.recoverFromBucket},
		{"loss of a majority", c.recoverFromSurvivor},
	} {
		step.run()
		t.Logf("%s: done after %v", step.name, time.Since(began).Round(time.Second))
	}
	for node := range c.nodes {
		text, err := os.ReadFile(c.data(node) + ".log")
		if must(t, err); bytes.Contains(text, []byte(s.secret)) {
			t.Errorf("the log of node %d contains the secret key", node)
		}
	}
}

func isTiered(r *http.Request) bool {
	return strings.HasPrefix(r.URL.Path, "/test/logs/") && strings.Contains(r.URL.Path, "/segments/")
}

// killDuringUploads kills every broker while one of them is storing a segment, and again while one verifies it.
func (c *cluster) killDuringUploads() {
	for _, method := range []string{http.MethodPut, http.MethodGet} {
		reached := make(chan struct{})
		var once atomic.Bool
		c.proxy.Inject(func(r *http.Request) faults3.Fault {
			if r.Method != method || !isTiered(r) {
				return c.flaky(r)
			}
			if once.CompareAndSwap(false, true) {
				close(reached)
			}
			_, _ = io.Copy(io.Discard, r.Body) // only then does the server notice a closed connection
			return faults3.Fault{Delay: waitTimeout}
		})
		c.produce(20)
		select {
		case <-reached:
		case <-time.After(waitTimeout):
			c.t.Fatalf("no %s request for a segment", method)
		}
		c.killAll()
		c.proxy.Inject(c.flaky)
		for node := range c.nodes {
			c.start(node)
		}
		c.connect(0, 1, 2)
	}
	c.quire("topic", "split", "orders")
	c.produce(20)
	c.awaitBucket("the uploads", client.BucketCheck{}, func(r *client.BucketReport) bool { return r.Bytes >= uint64(c.records-10)*30_000 })
	c.checkRecords("orders", client.FromStart(), 0)
}

// surviveOutages writes and reads new records while the bucket rejects all requests.
func (c *cluster) surviveOutages() {
	for code, fault := range map[string]int{"SlowDown": 503, "ExpiredToken": 400, "AccessDenied": 403, "XMinioStorageFull": 507, "NoSuchBucket": 404} {
		c.proxy.Inject(func(*http.Request) faults3.Fault {
			return faults3.Fault{Status: fault, Code: code, Message: c.store.secret}
		})
		end, err := c.Fetch(c.t.Context(), "orders", client.FromEnd())
		must(c.t, err)
		c.produce(3)
		c.checkRecords("orders", client.FromCursor(end.Cursor), c.records-3)
		_, err = output(c.t.Context(), c.env, os.Getenv("QUIRE"), "bucket", "check")
		if err == nil || !strings.Contains(err.Error(), code) || strings.Contains(err.Error(), c.store.secret) {
			c.t.Errorf("the check during %s: %v", code, err)
		}
	}
	c.proxy.Inject(c.flaky)
}

func (c *cluster) backUp() {
	// This topic's first segment needs an upload in parts, and has several pieces in a backup.
	c.quire("topic", "create", "large", "--segment-bytes", "18MiB", "--local-bytes", "1")
	for range 22 {
		_, err := c.Produce(c.t.Context(), "large", record.Record{Value: randomBytes(1_000_000)})
		must(c.t, err)
	}
	c.awaitBucket("the large upload", client.BucketCheck{}, func(r *client.BucketReport) bool { return r.Bytes > 18<<20 })
	c.quire("backup", "create", backupsURL)
	c.produce(5)
	c.quire("backup", "create", backupsURL, "--keep", "1")
	if out := c.quire("backup", "verify", backupsURL); !strings.Contains(out, "backups=1 ") {
		c.t.Errorf("verify printed %q", out)
	}
	c.quire("backup", "restore", backupsURL, "--data", c.dir+"/restored")
	c.quire("backup", "restore", backupsURL, "--topic", "orders", "--as", "again")
	c.checkRecords("again", client.FromStart(), 0)
	must(c.t, c.Admin().DeleteTopic(c.t.Context(), "again"))
}

func (c *cluster) recoverFromBucket() {
	ctx := c.t.Context()
	c.quire("consume", "orders", "--group", "billing", "--max", "7")
	page, err := c.Fetch(ctx, "orders", client.FromStart(), client.FetchMaxRecords(3))
	must(c.t, err)
	c.awaitManifest()
	c.killAll()
	for node := range c.nodes {
		must(c.t, os.RemoveAll(c.data(node)))
	}
	c.quire("bucket", "recover", "--bucket", logsURL, "--data", c.dir+"/downloaded", "--download", "--no-start")
	c.start(0, "bucket", "recover")
	c.connect(0)
	c.start(1)
	c.start(2)
	c.connect(0, 1, 2)
	c.produce(10)
	c.checkRecords("orders", client.FromCursor(page.Cursor), 3)
	if group, err := c.Group("orders", "billing").Describe(ctx); err != nil || int(group.Lag.Records) != c.records-7 {
		c.t.Errorf("the group lags by %d records, want %d: %v", group.Lag.Records, c.records-7, err)
	}
	if got := c.quire("cache", "get", "prices", "apple"); strings.TrimSpace(got) != "3" {
		c.t.Errorf("the cache has %q", got)
	}
	c.awaitBucket("inherited objects", client.BucketCheck{}, func(r *client.BucketReport) bool { return len(r.Others) == 1 && r.Others[0].Inherited > 0 })
	c.quire("bucket", "adopt", "--force")
	c.quire("bucket", "check")
}

func (c *cluster) recoverFromSurvivor() {
	eventually(c.t, "three voters", func() error {
		s, err := c.Admin().ClusterStatus(c.t.Context())
		for _, n := range s.Nodes {
			if n.Role != "leader" && n.Role != "voter" {
				err = errors.Join(err, fmt.Errorf("%s is %s", n.Name, n.Role))
			}
		}
		return err
	})
	before := c.awaitBucket("a check", client.BucketCheck{}, func(*client.BucketReport) bool { return true })
	c.killAll()
	c.quire("cluster", "recover", c.data(0), "--lost", "n1,n2", "--accept-loss")
	c.start(0)
	c.connect(0)
	c.awaitBucket("a new owner", client.BucketCheck{}, func(r *client.BucketReport) bool { return r.Owner != before.Owner && len(r.Others) == 2 })
}
