//go:build s3

package s3servers

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/cli/devcluster"
)

var siteNodes = flag.Int("nodes", 3, "number of brokers at each site")

// The offsets of a node's ports within its block.
const (
	nativePort = iota
	peerPort
	httpPort
	redisPort
	kafkaPort
	portsPerNode = 10
)

// site is a set of processes that is first a standby, unless it is the first primary, and then a cluster.
type site struct {
	t    testing.TB
	dir  string
	port int
	env  []string
	// bucket is where the site's cluster writes its manifests. A drill has none.
	bucket   string
	follower *devcluster.Process
	nodes    []*devcluster.Process
	*client.Client
}

func newSite(t testing.TB, s *store) *site {
	if os.Getenv("QUIRE") == "" {
		t.Fatal("QUIRE must be the path of the quire program")
	}
	port, err := devcluster.FreePort(*siteNodes)
	must(t, err)
	at := &site{t: t, dir: t.TempDir(), port: port, bucket: "s3://test/" + randomHex(4)}
	at.env = []string{
		"AWS_ENDPOINT_URL=http://" + s.addr, "AWS_ACCESS_KEY_ID=" + s.id, "AWS_SECRET_ACCESS_KEY=" + s.secret,
		"QUIRE_ADDR=" + at.addr(0, nativePort), "QUIRE_BACKUP_KEY=backup-key-of-the-sites-of-" + s.id,
	}
	must(t, os.WriteFile(at.dir+"/secret", []byte(randomHex(16)), 0o600))
	return at
}

// startPrimary starts a new cluster with a backup key and the topic orders, and waits for its first manifest.
func startPrimary(t testing.TB, s *store) *site {
	primary := newSite(t, s)
	primary.serve()
	primary.quire("backup", "key", "set")
	primary.quire("topic", "create", "orders")
	primary.awaitManifest()
	return primary
}

func (s *site) addr(node, kind int) string {
	return fmt.Sprint("127.0.0.1:", s.port+portsPerNode*node+kind)
}

func (s *site) data(node int) string { return fmt.Sprint(s.dir, "/n", node) }

func (s *site) try(args ...string) (string, error) {
	return output(s.t.Context(), s.env, append([]string{os.Getenv("QUIRE")}, args...)...)
}

func (s *site) quire(args ...string) string {
	s.t.Helper()
	out, err := s.try(args...)
	must(s.t, err)
	return out
}

// reject runs a command that must fail with the given text in its output.
func (s *site) reject(want string, args ...string) {
	s.t.Helper()
	if _, err := s.try(args...); err == nil || !strings.Contains(strings.Replace(err.Error(), strings.Join(args, " "), "", 1), want) {
		s.t.Fatalf("%s: got %v, want an error with %q", args, err, want)
	}
}

// serve starts the brokers, and waits until all are ready.
func (s *site) serve() {
	s.t.Helper()
	var join []string
	for node := range *siteNodes {
		join = append(join, s.addr(node, peerPort))
	}
	s.nodes = nil
	for node := range *siteNodes {
		line := []string{
			os.Getenv("QUIRE"), "serve", "--node", fmt.Sprint("n", node), "--data", s.data(node), "--memory", "512MiB",
			"--listen", s.addr(node, nativePort), "--peer", s.addr(node, peerPort), "--http", s.addr(node, httpPort),
			"--redis", s.addr(node, redisPort), "--kafka", s.addr(node, kafkaPort),
			"--secret-file", s.dir + "/secret", "--join", strings.Join(join, ","),
		}
		if s.bucket != "" {
			line = append(line, "--bucket", s.bucket, "--bucket-recovery-interval", "2s")
		}
		s.nodes = append(s.nodes, launch(s.t, s.data(node)+".log", s.env, line...))
	}
	ctx, cancel := context.WithTimeout(s.t.Context(), waitTimeout)
	defer cancel()
	for _, p := range s.nodes {
		_, err := p.Ready(ctx)
		must(s.t, err)
	}
	c, err := client.Dial(ctx, s.addr(0, nativePort))
	must(s.t, err)
	s.t.Cleanup(func() { _ = c.Close() })
	s.Client = c
}

func (s *site) awaitReady() {
	s.t.Helper()
	s.quire("health", "--http", s.addr(0, httpPort), "--wait", "2m")
}

func (s *site) kill() {
	_ = s.Close()
	for _, p := range s.nodes {
		p.Kill()
	}
}

func (s *site) awaitManifest() {
	s.t.Helper()
	eventually(s.t, "a recovery manifest", func() error {
		report, err := s.Admin().CheckBucket(s.t.Context(), client.BucketCheck{})
		if err == nil && report.Manifest.IsZero() {
			return errors.New("the bucket has none")
		}
		return err
	})
}

// follow starts the follower, and waits until it has caught up.
func (s *site) follow(primary *site, flags ...string) {
	s.t.Helper()
	line := []string{os.Getenv("QUIRE"), "standby", "follow", primary.bucket, "--data", s.data(0), "--http", s.addr(0, httpPort)}
	s.follower = launch(s.t, s.dir+"/follower.log", s.env, append(line, flags...)...)
	s.catchUp()
}

// catchUp waits until the follower reports a recovery point after the time of the call.
func (s *site) catchUp() {
	s.t.Helper()
	called := time.Now()
	eventually(s.t, "the follower", func() error {
		select {
		case <-s.follower.Exited():
			s.t.Fatalf("the follower has stopped: %s", s.follower.LogTail(3))
		default:
		}
		if _, err := s.get("/readyz"); err != nil {
			return err
		}
		waited := time.Since(called).Seconds()
		if lag := s.metric("quire_standby_lag_seconds"); lag >= waited {
			return fmt.Errorf("it is %.1f s behind", lag)
		}
		return nil
	})
}

func (s *site) stopFollower() {
	s.t.Helper()
	must(s.t, s.follower.Stop(waitTimeout))
}

// promote turns the directory of a stopped follower into a ready cluster.
func (s *site) promote(flags ...string) {
	s.t.Helper()
	s.quire(append([]string{"standby", "promote", "--data", s.data(0)}, flags...)...)
	s.serve()
	s.awaitReady()
}

func (s *site) get(path string) (string, error) {
	response, err := (&http.Client{Timeout: waitTimeout}).Get("http://" + s.addr(0, httpPort) + path)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s: %s: %s", path, response.Status, body)
	}
	return string(body), err
}

func (s *site) metric(name string) float64 {
	s.t.Helper()
	text, err := s.get("/metrics")
	must(s.t, err)
	_, text, _ = strings.Cut(text, "\n"+name+" ")
	text, _, _ = strings.Cut(text, "\n")
	value, err := strconv.ParseFloat(text, 64)
	must(s.t, err)
	return value
}
