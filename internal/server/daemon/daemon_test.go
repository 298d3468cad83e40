//go:build ci

package daemon

import (
	"context"
	"io"
	"net"
	"net/http"
	"syscall"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/membudget"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// testTimeout limits every wait in these tests.
const testTimeout = time.Minute

// running is a daemon on an in-memory file system.
type running struct {
	native, http, redis, kafka string
	kafkaExternal              string
	stop                       context.CancelFunc
	ended                      chan error
}

// start runs a daemon and waits until it is ready.
func start(t *testing.T, fs *faultfs.FS) *running {
	t.Helper()
	return run(t, config(fs))
}

func run(t *testing.T, cfg Config) *running {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	r := &running{stop: stop, ended: make(chan error, 1)}
	ready := make(chan struct{})
	cfg.Ready = func(at Addresses) {
		if at.Redis != nil {
			r.redis = at.Redis.String()
		}
		if at.Kafka != nil {
			r.kafka = at.Kafka.String()
		}
		if at.KafkaExternal != nil {
			r.kafkaExternal = at.KafkaExternal.String()
		}
		r.native, r.http = at.Native.String(), at.HTTP.String()
		close(ready)
	}
	go func() { r.ended <- Run(ctx, cfg) }()
	t.Cleanup(stop)
	select {
	case <-ready:
	case err := <-r.ended:
		t.Fatalf("the daemon ended: %v", err)
	}
	return r
}

func config(fs *faultfs.FS) Config {
	return Config{
		Node:   node.Config{Dir: "data", FS: fs, Store: storage.Config{JournalFileBytes: 1 << 20}},
		Listen: "127.0.0.1:0",
		HTTP:   "127.0.0.1:0",
	}
}

// end waits for the daemon to exit and returns its error.
func (r *running) end(t *testing.T) error {
	t.Helper()
	select {
	case err := <-r.ended:
		return err
	case <-time.After(testTimeout):
		t.Fatal("daemon did not stop")
		return nil
	}
}

func (r *running) client(t *testing.T) *client.Client {
	t.Helper()
	c, err := client.Dial(t.Context(), r.native)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// ready queries the HTTP server's readiness endpoint.
func (r *running) ready(t *testing.T) (code int, body string) {
	t.Helper()
	resp, err := http.Get("http://" + r.http + "/readyz")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(b)
}

func TestDaemonStopsCleanlyWhileReadersWait(t *testing.T) {
	fs := faultfs.New(faultfs.Config{})
	d := start(t, fs)
	if code, body := d.ready(t); code != http.StatusOK {
		t.Errorf("readyz: %d %s", code, body)
	}
	c := d.client(t)
	if _, err := c.Admin().CreateTopic(t.Context(), "t", client.TopicConfig{}); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Produce(t.Context(), "t", record.Record{Value: []byte("hello")}); err != nil {
		t.Fatal(err)
	}
	sub, err := c.Subscribe(t.Context(), "t", client.FromStart())
	if err != nil {
		t.Fatal(err)
	}
	seen, over := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(over)
		for _, err := range sub.All() {
			if err == nil {
				seen <- struct{}{}
			}
		}
	}()
	<-seen // the reader now waits for a second record
	begin := time.Now()
	d.stop()
	if err := d.end(t); err != nil {
		t.Errorf("a clean stop: %v", err)
	}
	if took := time.Since(begin); took > DrainTimeout {
		t.Errorf("stopping took %s: a subscription held it up", took)
	}
	_ = c.Close()
	<-over

	d = start(t, fs)
	got, err := d.client(t).Fetch(t.Context(), "t", client.FromStart())
	if err != nil || len(got.Records) != 1 || string(got.Records[0].Value) != "hello" {
		t.Errorf("after a restart: %v, %v", got.Records, err)
	}
}

func TestDaemonExitsWithErrorOnDiskFailure(t *testing.T) {
	fs := faultfs.New(faultfs.Config{})
	d := start(t, fs)
	c := d.client(t)
	if _, err := c.Admin().CreateTopic(t.Context(), "t", client.TopicConfig{}); err != nil {
		t.Fatal(err)
	}
	fs.SetInjector(func(op faultfs.Op) (f faultfs.Fault) {
		if op.Kind.IsSync() {
			f.Err = syscall.EIO
		}
		return f
	})
	if _, err := c.Produce(t.Context(), "t", record.Record{Value: []byte("lost")}); err == nil {
		t.Error("record was acknowledged without a successful sync")
	}
	if err := d.end(t); status.CodeOf(err) != status.StoreFailed {
		t.Errorf("the daemon ended with %v, want %s", err, status.StoreFailed)
	}
}

func TestAddressInUseFailsWithoutLockingDirectory(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	fs := faultfs.New(faultfs.Config{})
	for name, set := range map[string]func(*Config){
		"native": func(c *Config) { c.Listen = taken.Addr().String() },
		"http":   func(c *Config) { c.HTTP = taken.Addr().String() },
	} {
		cfg := config(fs)
		set(&cfg)
		if err := Run(t.Context(), cfg); status.CodeOf(err) != status.Unavailable {
			t.Errorf("%s: %v, want %s", name, err, status.Unavailable)
		}
	}
	start(t, fs)
}

func TestConnectionLimitReservesFilesForStore(t *testing.T) {
	for files, want := range map[int]int{64: 16, 256: 64, 1024: 448, 20_000: 9936} {
		if got := connectionLimit(files, membudget.Shares{}); got != want {
			t.Errorf("%d files: got a limit of %d connections, want %d", files, got, want)
		}
	}
}

func TestSecondDaemonOnSameDirectoryIsRejected(t *testing.T) {
	fs := faultfs.New(faultfs.Config{})
	start(t, fs)
	if err := Run(t.Context(), config(fs)); status.CodeOf(err) != status.DataLocked {
		t.Errorf("%v, want %s", err, status.DataLocked)
	}
}
