// Package quiretest gives a test its own Quire broker and a connected client.
//
//	func TestBilling(t *testing.T) {
//		broker := quiretest.New(t)
//		broker.CreateTopic("orders", client.TopicConfig{})
//		bill(t.Context(), broker.Client())
//		…
//	}
//
// It is the same broker that `quire serve` runs, but its disk and its connections are in memory. It can therefore
// run inside a [testing/synctest] bubble, where leases, sessions and TTLs expire without real waiting, and
// [Broker.Advance] skips days. Like any embedded broker, it has no tenants or identities.
package quiretest

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/server/embedded"
	"github.com/quirelog/quire/internal/storage"
)

// Broker is an in-memory broker for one test. Its methods fail the test on any error, so call them from the
// test's goroutine. Its clients are safe for concurrent use.
type Broker struct {
	t       testing.TB
	disk    vfs.FS
	running atomic.Pointer[embedded.Broker] // nil while stopped
	client  *client.Client
	// advanced is set during Advance, and closed at its end.
	advanced atomic.Pointer[chan struct{}]
}

// New starts an empty broker. The broker and its clients are closed when the test ends.
func New(t testing.TB) *Broker {
	t.Helper()
	b := &Broker{t: t, disk: vfs.NewMem()}
	b.Start()
	t.Cleanup(b.Stop)
	b.client = b.NewClient()
	return b
}

// Client returns the broker's default client.
func (b *Broker) Client() *client.Client { return b.client }

// NewClient returns an additional client with the given options. The broker must be running, unless the options
// include [client.WithLazyDial].
func (b *Broker) NewClient(opts ...client.Option) *client.Client {
	b.t.Helper()
	// The test's context is already canceled during cleanup, when a client may still be needed.
	c, err := client.Dial(context.Background(), embedded.Addr, append([]client.Option{client.WithDialer(b.dial)}, opts...)...)
	if err != nil {
		b.t.Fatalf("quiretest: connect to broker: %v", err)
	}
	b.t.Cleanup(func() { _ = c.Close() })
	return c
}

func (b *Broker) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	if advanced := b.advanced.Load(); advanced != nil {
		<-*advanced // without a timeout, because redialing for days would cost as much CPU time as a running broker
	}
	running := b.running.Load()
	if running == nil {
		return nil, errors.New("the test broker is stopped")
	}
	return running.Dial(ctx)
}

// CreateTopic creates a topic.
func (b *Broker) CreateTopic(name string, cfg client.TopicConfig) {
	b.t.Helper()
	if _, err := b.client.Admin().CreateTopic(context.Background(), name, cfg); err != nil {
		b.t.Fatalf("quiretest: create topic %q: %v", name, err)
	}
}

// Stop shuts the broker down cleanly and keeps its data. Clients see an outage until [Broker.Start] is called.
// Stop does nothing if the broker is stopped.
func (b *Broker) Stop() {
	b.t.Helper()
	if running := b.running.Swap(nil); running != nil {
		if err := running.Close(); err != nil {
			b.t.Fatalf("quiretest: stop broker: %v", err)
		}
	}
}

// Start starts a stopped broker on its existing data. Clients reconnect automatically. Start does nothing if the
// broker is running.
func (b *Broker) Start() {
	b.t.Helper()
	if b.running.Load() != nil {
		return
	}
	// The journal and the reserved space are written in full at each start, so keep them small.
	store := storage.Config{JournalFileBytes: 1 << 20, BallastReserve: -1}
	running, err := embedded.Open(node.Config{Dir: "data", FS: b.disk, Store: store})
	if err != nil {
		b.t.Fatalf("quiretest: start broker: %v", err)
	}
	b.running.Store(running)
}

// Restart stops the broker and starts it again.
func (b *Broker) Restart() {
	b.t.Helper()
	b.Stop()
	b.Start()
}

// Advance lets d pass inside a [testing/synctest] bubble, at a cost that does not depend on d. A plain [time.Sleep] works too, but
// the broker's periodic work then takes a few seconds of CPU time for each virtual day.
//
// The broker is stopped meanwhile, so clients see an outage and leases end. Delayed jobs and retries that become due are delivered
// afterwards. A stopped broker stays stopped. Outside a bubble, Advance really waits for d.
func (b *Broker) Advance(d time.Duration) {
	b.t.Helper()
	advanced := make(chan struct{})
	b.advanced.Store(&advanced)
	defer close(advanced)
	defer b.advanced.Store(nil)
	if b.running.Load() != nil {
		b.Stop()
		defer b.Start()
	}
	<-time.After(d)
}
