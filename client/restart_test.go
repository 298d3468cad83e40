package client_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/internal/server/native"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// restartable is a broker on an in-memory disk that can be restarted, each time on a new address.
type restartable struct {
	t      *testing.T
	mu     sync.Mutex
	conns  []net.Conn // the client side of each connection
	off    bool       // dials fail while set
	fs     *vfs.MemFS
	rng    *rand.Rand
	addr   atomic.Pointer[string]
	node   *node.Broker
	server *native.Server
	served sync.WaitGroup
}

func startBroker(t *testing.T) *restartable {
	r := &restartable{t: t, fs: vfs.NewCrashableMem(), rng: rand.New(rand.NewPCG(1, 2))}
	r.start()
	t.Cleanup(r.stop)
	return r
}

func (r *restartable) start() {
	r.t.Helper()
	var err error
	// Use a small journal and no reserved space, because both are written in full at each start.
	small := storage.Config{JournalFileBytes: 1 << 20, BallastReserve: -1}
	if r.node, err = node.Open(node.Config{Dir: "data", FS: r.fs, Store: small}); err != nil {
		r.t.Fatal(err)
	}
	if r.server, err = native.New(api.New(api.Config{Backend: api.NodeBackend(r.node)}), native.Config{}); err != nil {
		r.t.Fatal(err)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		r.t.Fatal(err)
	}
	server := r.server
	r.served.Go(func() { _ = server.Serve(ln) })
	addr := ln.Addr().String()
	r.addr.Store(&addr)
}

// stop shuts the broker down gracefully.
func (r *restartable) stop() {
	_ = r.server.Shutdown(context.Background())
	_ = r.node.Close()
	r.served.Wait()
}

func (r *restartable) restart() {
	r.t.Helper()
	r.stop()
	r.start()
}

// cut closes all connections abruptly.
func (r *restartable) cut() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, nc := range r.conns {
		_ = nc.Close()
	}
	r.conns = nil
}

func (r *restartable) client() *client.Client {
	r.t.Helper()
	dial := func(ctx context.Context, network, _ string) (net.Conn, error) {
		nc, err := new(net.Dialer).DialContext(ctx, network, *r.addr.Load())
		if err != nil {
			return nil, err
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.off {
			_ = nc.Close()
			return nil, errors.New("the broker has no power")
		}
		r.conns = append(r.conns, nc)
		return nc, nil
	}
	c, err := client.Dial(r.t.Context(), "broker", client.WithDialer(dial))
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() { _ = c.Close() })
	return c
}

// crash simulates a power loss. The broker restarts with its synced data and a random part of the rest.
func (r *restartable) crash() {
	r.t.Helper()
	// No response may reach a client after this point.
	r.mu.Lock()
	r.off = true
	r.mu.Unlock()
	r.cut()
	left := r.fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50, RNG: r.rng})
	r.stop()
	r.fs = left
	r.start()
	r.mu.Lock()
	r.off = false
	r.mu.Unlock()
}

// load produces increasing numbers, with several keys and without a key.
type load struct {
	next int
	acks chan int
}

const loadKeys = 5

// keyOf returns the key of record i. Every sixth record has none.
func keyOf(i int) []byte {
	if i%(loadKeys+1) == loadKeys {
		return nil
	}
	return strconv.AppendInt([]byte("key "), int64(i%(loadKeys+1)), 10)
}

// run sends until stop is closed.
func (l *load) run(t *testing.T, p *client.Producer, stop <-chan struct{}) {
	for ; ; l.next++ {
		select {
		case <-stop:
			return
		default:
		}
		i := l.next
		rec := record.Record{Key: keyOf(i), Value: []byte(strconv.Itoa(i))}
		err := p.Send(t.Context(), rec, func(err error) {
			if err != nil {
				t.Errorf("record %d: %v", i, err)
			}
			select {
			case l.acks <- i:
			default:
			}
		})
		if err != nil {
			t.Errorf("send %d: %v", i, err)
			return
		}
	}
}

// runWithFaults runs a producer and a subscriber while repeatedly injecting a fault. Every record must be
// acknowledged, and received once in key order.
func runWithFaults(t *testing.T, rounds int, befall func(r *restartable, round int)) {
	r := startBroker(t)
	c := r.client()
	if _, err := c.Admin().CreateTopic(t.Context(), "numbers", client.TopicConfig{}); err != nil {
		t.Fatal(err)
	}
	sub, err := r.client().Subscribe(t.Context(), "numbers", client.FromEnd())
	if err != nil {
		t.Fatal(err)
	}
	l := &load{acks: make(chan int)}
	p := c.NewProducer("numbers", client.ProducerBatchRecords(20), client.ProducerMaxBuffered(32<<10))
	stop := make(chan struct{})
	var sender sync.WaitGroup
	sender.Go(func() { l.run(t, p, stop) })
	for round := range rounds {
		for range 200 {
			<-l.acks
		}
		befall(r, round)
	}
	<-l.acks
	close(stop)
	sender.Wait()
	if err := p.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	l.check(t, sub)
}

// check reads as many records as were sent.
func (l *load) check(t *testing.T, sub *client.Subscription) {
	seen := make([]bool, l.next)
	last := map[string]int{}
	left := l.next
	for rec, err := range sub.All() {
		if err != nil {
			t.Fatal(err)
		}
		i, err := strconv.Atoi(string(rec.Value))
		key := string(keyOf(i))
		switch before, some := last[key]; {
		case err != nil || i < 0 || i >= l.next || string(rec.Key) != key:
			t.Fatalf("record %q was read and never written", rec.Value)
		case seen[i]:
			t.Fatalf("record %d was delivered twice", i)
		case some && i < before && rec.Key != nil:
			t.Fatalf("record %d of its key came after %d", i, before)
		}
		seen[i], last[key] = true, i
		if left--; left == 0 {
			return
		}
	}
}

func TestProducerIsExactlyOnceAcrossRestarts(t *testing.T) {
	runWithFaults(t, 3, func(r *restartable, _ int) { r.restart() })
}

func TestProducerIsExactlyOnceAcrossDisconnects(t *testing.T) {
	runWithFaults(t, 5, func(r *restartable, _ int) { r.cut() })
}

func TestProducerIsExactlyOnceAcrossCrashes(t *testing.T) {
	runWithFaults(t, 3, func(r *restartable, _ int) { r.crash() })
}

// splitOrMerge splits the topic three times, then merges it twice, and so on. A range with a single key is not
// split.
func (r *restartable) splitOrMerge(round int) {
	r.t.Helper()
	var err error
	if round%5 < 3 {
		err = r.node.Topics.Admin().SplitTopic(r.t.Context(), "numbers", nil)
	} else {
		err = r.node.Topics.Admin().MergeTopic(r.t.Context(), "numbers")
	}
	if err != nil && status.CodeOf(err) != status.InvalidArgument {
		r.t.Error(err)
	}
}

// Records without a key are spread over all ranges.
func TestKeylessRecordsSpreadOverRanges(t *testing.T) {
	r := startBroker(t)
	c := r.client()
	if _, err := c.Admin().CreateTopic(t.Context(), "numbers", client.TopicConfig{}); err != nil {
		t.Fatal(err)
	}
	for round := range 3 {
		r.splitOrMerge(round)
	}
	p := c.NewProducer("numbers")
	const records = 64 << 10
	for range records {
		if err := p.Send(t.Context(), record.Record{Value: []byte("v")}, nil); err != nil {
			t.Fatal(err)
		}
	}
	if err := p.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	d, err := r.node.Health.DescribeTopic(t.Context(), "numbers")
	if err != nil {
		t.Fatal(err)
	}
	var all uint64
	for _, rng := range d.Ranges {
		if all += rng.Records; len(rng.Children) == 0 && rng.Records < records/64 {
			t.Errorf("range %v has %d of %d records", rng.ID, rng.Records, records)
		}
	}
	if all != records {
		t.Errorf("ranges hold %d records, want %d", all, records)
	}
}

// Of two producers with the same name, only the newer one can write.
func TestNamedProducerIsFencedBySuccessor(t *testing.T) {
	r := startBroker(t)
	c := r.client()
	if _, err := c.Admin().CreateTopic(t.Context(), "numbers", client.TopicConfig{}); err != nil {
		t.Fatal(err)
	}
	write := func(p *client.Producer, value string) error {
		if err := p.Send(t.Context(), record.Record{Key: []byte("k"), Value: []byte(value)}, nil); err != nil {
			t.Fatal(err)
		}
		return p.Flush(t.Context())
	}
	first := c.NewProducer("numbers", client.ProducerName("the writer"))
	if err := write(first, "1"); err != nil {
		t.Fatal(err)
	}
	r.restart()
	next := c.NewProducer("numbers", client.ProducerName("the writer"))
	if err := write(next, "2"); err != nil {
		t.Fatal(err)
	}
	if err := write(first, "3"); status.CodeOf(err) != status.ProducerFenced {
		t.Errorf("write by the replaced producer = %v, want producer_fenced", err)
	}
	other := c.NewProducer("numbers", client.ProducerName("another"))
	for _, p := range []*client.Producer{next, other} {
		if err := write(p, "4"); err != nil {
			t.Error(err)
		}
	}
	for _, p := range []*client.Producer{first, next, other} {
		_ = p.Close(t.Context())
	}
	nameless := c.NewProducer("numbers", client.ProducerName(strings.Repeat("n", 256)))
	if err := write(nameless, "5"); status.CodeOf(err) != status.InvalidName {
		t.Errorf("a name of 256 bytes: %v", err)
	}
	_ = nameless.Close(t.Context())
}
