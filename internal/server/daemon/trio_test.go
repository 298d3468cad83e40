//go:build ci

package daemon

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/auth/rotation"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/internal/testing/pipenet"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

const oldSecret, newSecret = "the secret that has leaked", "the secret that replaces it"

// trio is a cluster of three nodes with TLS, on in-memory disks and connections. It must run in a synctest bubble.
type trio struct {
	t          *testing.T
	net        *pipenet.Network
	n1, n2, n3 *member
	// url is the first administrator's.
	url   atomic.Value
	ports atomic.Int32
}

type member struct {
	name  string
	fs    *faultfs.FS
	files atomic.Pointer[rotation.Files]
	stop  func() error // nil while the daemon is not running
}

func (m *member) setFiles(secret, next string) {
	m.files.Store(&rotation.Files{Secret: []byte(secret), Next: []byte(next)})
}

func startTrio(t *testing.T) *trio {
	virtual.Sleep(30 * 365 * 24 * time.Hour) // the bubble's clock starts before any CA is valid
	c := &trio{t: t, net: pipenet.New()}
	var joined sync.WaitGroup
	for i, m := range []**member{&c.n1, &c.n2, &c.n3} {
		*m = &member{name: fmt.Sprint("n", i+1), fs: faultfs.New(faultfs.Config{})}
		(*m).setFiles(oldSecret, "")
		t.Cleanup(func() { c.stop(*m) })
		joined.Go(func() {
			if err := c.start(*m); err != nil {
				t.Error(err)
			}
		})
	}
	joined.Wait()
	virtual.Sleep(2 * time.Second) // until all are voters
	return c
}

// start starts a daemon, and waits until it is ready or has exited.
func (c *trio) start(m *member) error {
	const host = "127.0.0.1"
	ready, ended := make(chan struct{}), make(chan error, 1)
	cfg := Config{
		Node:   node.Config{Dir: "d", FS: m.fs, Store: storage.Config{JournalFileBytes: 256 << 10, BallastReserve: -1}},
		Listen: host + ":4600", Advertise: m.name, Secure: true,
		Cluster: &ClusterConfig{
			Name: m.name, Peer: host + ":4601", Join: []string{"n1:4601", "n2:4601", "n3:4601"}, Dial: c.net.Dial,
			Secret: m.files.Load().Secret, ReadSecrets: func() (rotation.Files, error) { return *m.files.Load(), nil },
		},
		OpenListener: func(addr string) (net.Listener, error) {
			return numberedListener{c.net.Listen(m.name + strings.TrimPrefix(addr, host)), &c.ports}, nil
		},
		FirstAdmin: func(url string) (func(), error) { return func() { c.url.Store(url) }, nil },
		Ready:      func(Addresses) { close(ready) },
	}
	ctx, cancel := context.WithCancel(context.Background())
	go func() { ended <- Run(ctx, cfg) }()
	stop := func() error { cancel(); return <-ended }
	select {
	case <-ready:
		m.stop = stop
		return nil
	case err := <-ended:
		cancel()
		return err
	case <-time.After(20 * time.Second):
		return errors.Join(status.New(status.Timeout, "%s has not joined", m.name), stop())
	}
}

func (c *trio) stop(m *member) {
	if m.stop != nil {
		if err := m.stop(); err != nil {
			c.t.Errorf("%s: %v", m.name, err)
		}
		m.stop = nil
	}
}

// numberedListener gives each connection its own remote address, as TCP does.
type numberedListener struct {
	net.Listener
	ports *atomic.Int32
}

type numberedConn struct {
	net.Conn
	port int
}

func (l numberedListener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	return numberedConn{nc, int(l.ports.Add(1))}, err
}

func (c numberedConn) RemoteAddr() net.Addr {
	return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: c.port}
}

// dial connects to m as the administrator. An empty pin is that of the first CA.
func (c *trio) dial(m *member, pin string) (*client.Client, error) {
	login, rest, _ := strings.Cut(c.url.Load().(string), "@")
	if pin == "" {
		_, pin, _ = strings.Cut(rest, "?pin=")
	}
	ctx, cancel := context.WithTimeout(c.t.Context(), 10*time.Second)
	defer cancel()
	cl, err := client.Dial(ctx, login+"@"+m.name+":4600?pin="+pin, client.WithDialer(c.net.Dial))
	if err == nil {
		c.t.Cleanup(func() { _ = cl.Close() })
	}
	return cl, err
}

func (c *trio) client(m *member, pin string) *client.Client {
	c.t.Helper()
	cl, err := c.dial(m, pin)
	must(c.t, err)
	return cl
}

// load appends to the topic orders until stop is called, which returns the number of records. Any error fails the test,
// and so does an append that takes as long as a failover would.
func (c *trio) load(cl *client.Client, maxLatency time.Duration) (stop func() int) {
	done, count := make(chan struct{}), make(chan int, 1)
	go func() {
		for n := 0; ; n++ {
			select {
			case <-done:
				count <- n
				return
			case <-time.After(100 * time.Millisecond):
			}
			began := time.Now()
			if _, err := cl.Produce(context.Background(), "orders", record.Record{Value: []byte("x")}); err != nil || time.Since(began) > maxLatency {
				c.t.Errorf("append %d ended with %v after %v", n, err, time.Since(began))
			}
		}
	}()
	stop = sync.OnceValue(func() int { close(done); return <-count })
	c.t.Cleanup(func() { stop() })
	return stop
}

func (c *trio) wantRecords(cl *client.Client, want int) {
	c.t.Helper()
	page, err := cl.Fetch(c.t.Context(), "orders", client.FromStart())
	got := 0
	for ; err == nil && len(page.Records) > 0; page, err = cl.Fetch(c.t.Context(), "orders", client.FromCursor(page.Cursor)) {
		got += len(page.Records)
	}
	if err != nil || got != want || want == 0 {
		c.t.Errorf("orders has %d records (%v), and %d were acknowledged", got, err, want)
	}
}

func (c *trio) step(admin *client.Client, step client.RotationStep, force bool) client.Rotation {
	c.t.Helper()
	r, err := admin.Admin().Rotate(c.t.Context(), step, client.RotateOptions{Force: force})
	must(c.t, err)
	return r
}

func (c *trio) wantRejected(admin *client.Client, step client.RotationStep, force bool, advice string) {
	c.t.Helper()
	_, err := admin.Admin().Rotate(c.t.Context(), step, client.RotateOptions{Force: force})
	if status.CodeOf(err) != status.ConditionFailed || !strings.Contains(err.Error(), advice) {
		c.t.Fatalf("step %d ended with %v, want a rejection with %q", step, err, advice)
	}
}

// wantProblem checks the remedy of a kind of problem in the status. An empty one means that there is no such problem.
func (c *trio) wantProblem(admin *client.Client, kind, remedy string) {
	c.t.Helper()
	s, err := admin.Admin().ClusterStatus(c.t.Context())
	must(c.t, err)
	i := slices.IndexFunc(s.Problems, func(p client.Problem) bool { return p.Kind == kind })
	if (i < 0) != (remedy == "") || i >= 0 && !strings.Contains(s.Problems[i].Remedy, remedy) {
		c.t.Fatalf("the problems are %+v, want %s with %q", s.Problems, kind, remedy)
	}
}
