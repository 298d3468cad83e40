package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/quirelog/quire/internal/cli/bench"
	"github.com/quirelog/quire/internal/cli/delay"
)

// peerJob is one benchmark run against a peer system. It runs in a child process of this program, whose
// arguments are the system's name and the job as JSON.
type peerJob interface {
	system() string
	// mode returns the client mode under test, such as "async".
	mode() string
	// syncs returns when the peer syncs, given whether it is asked to sync every write.
	syncs(always bool) string
	// forRun returns a copy of the job with the per-run parameters filled in.
	forRun(runParams) peerJob
	run(context.Context) (*bench.Result, error)
}

// runParams holds the parameters of a single run.
type runParams struct {
	settings
	systems systems
	always  bool
	seed    uint64
	dir     string
}

// runFields holds the per-run fields that all job types share.
type runFields struct {
	Duration time.Duration `json:"duration,omitempty"`
	Seed     uint64        `json:"seed,omitempty"`
	Server   string        `json:"server,omitempty"`
	Dir      string        `json:"dir,omitempty"`
}

// fields returns the per-run job fields for the given server executable.
func (t *runParams) fields(server string) runFields {
	return runFields{t.duration, t.seed, server, t.dir}
}

const jetstreamCommand = "jetstream"

// job is one benchmark run against JetStream.
type job struct {
	Mode    string `json:"way"`
	Payload int    `json:"payload_bytes"`
	// InFlight limits concurrency. Depending on the publish mode, it counts requests (sync mode),
	// unacknowledged messages per connection (async mode) or batches (atomic mode).
	InFlight    int    `json:"in_flight,omitempty"`
	Connections int    `json:"connections"`
	Subscribers int    `json:"subscribers,omitempty"`
	Ahead       uint64 `json:"ahead,omitempty"`
	// Workers is the number of consumers that drain a prefilled work queue, Batch messages at a time.
	Workers int `json:"workers,omitempty"`
	Batch   int `json:"batch,omitempty"`
	// Nodes is the number of servers and of stream replicas.
	Nodes int `json:"nodes,omitempty"`
	// Spread spreads the connections over all servers. Otherwise they all go to the stream's leader.
	Spread bool `json:"spread,omitempty"`
	// NetworkDelay is the round-trip time added to all connections, also between servers.
	NetworkDelay time.Duration `json:"network_delay,omitempty"`

	Always  bool   `json:"always,omitempty"`
	Records uint64 `json:"records,omitempty"`
	runFields
}

// The stream has a single subject, and the key is a prefix of the message data. One subject per key would be
// the closer equivalent of Quire's keys, but is slower in JetStream.
const (
	streamName = "bench"
	subject    = "bench"
	keys       = 10_000
)

func (j job) system() string { return jetstreamCommand }

func (j job) mode() string {
	if j.Workers > 0 {
		return modePull
	}
	return j.Mode
}

func (j job) syncs(always bool) string {
	if always {
		return fsyncAlways
	}
	return "2min" // the default
}

func (j job) forRun(t runParams) peerJob {
	j.Spread, j.NetworkDelay = t.spread, t.networkDelay
	j.Nodes, j.Always, j.runFields = t.nodes, t.always, t.fields(t.systems.nats)
	if t.records > 0 || j.Workers == 0 {
		j.Records = t.records
	}
	if t.records > 0 {
		j.Duration = 0
	}
	return j
}

// isJob reports whether args are those of a child process that runs a peerJob.
func isJob(args []string) bool {
	return len(args) == 2 && slices.Contains([]string{jetstreamCommand, redisCommand, rabbitCommand, streamCommand}, args[0])
}

// runJob decodes a job from JSON, runs it and prints the result.
func runJob(ctx context.Context, system, text string, stdout io.Writer) error {
	var j peerJob
	var err error
	switch system {
	case redisCommand:
		j, err = decode[redisJob](text)
	case rabbitCommand:
		j, err = decode[rabbitJob](text)
	case streamCommand:
		j, err = decode[streamJob](text)
	default:
		j, err = decode[job](text)
	}
	if err != nil {
		return err
	}
	r, err := j.run(ctx)
	if err != nil {
		return err
	}
	return json.NewEncoder(stdout).Encode(r)
}

func decode[J peerJob](text string) (j J, err error) {
	err = json.Unmarshal([]byte(text), &j)
	return j, err
}

// peer is the state of a running JetStream job.
type peer struct {
	job
	servers []*server
	network *delay.Network
	// leader is the index of the server that leads the stream.
	leader  int
	conns   []jetstream.JetStream
	stream  jetstream.Stream
	content *bench.Content
	ledger  *bench.Ledger
	times   *bench.Latencies
	plan    bench.Plan
	started time.Time

	// Fan-out state. gate limits how far the writer runs ahead of the subscribers, sentAt holds send times, and
	// deliveries holds delivery latencies. target is the number of messages that each subscriber must receive,
	// set when writing ends.
	gate       *bench.Gate
	sentAt     sendTimes
	deliveries *bench.Latencies
	target     atomic.Uint64
}

// run runs the job in a temporary directory.
func (j job) run(ctx context.Context) (*bench.Result, error) {
	dir, err := os.MkdirTemp(j.Dir, "jetstream-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	p, err := j.start(ctx, dir)
	if err != nil {
		return nil, err
	}
	defer p.close()
	return p.measure(ctx)
}

// start starts the servers with their data in dir and connects to them.
func (j job) start(ctx context.Context, dir string) (p *peer, err error) {
	p = &peer{job: j, times: bench.NewLatencies(), plan: bench.Plan{Workers: j.writers(), Topics: 1}}
	p.content = bench.NewContent(j.Seed, j.Payload, keys, p.plan)
	p.ledger = bench.NewLedger(p.plan.Workers)
	p.network = delay.NewNetwork(j.NetworkDelay)
	if p.servers, err = serveNATSCluster(ctx, j.Server, dir, j.Always, max(j.Nodes, 1), p.network); err != nil {
		p.close()
		return nil, err
	}
	if err := p.connect(ctx); err != nil {
		p.close()
		return nil, err
	}
	return p, nil
}

// close closes the connections and stops the servers.
func (p *peer) close() {
	for _, js := range p.conns {
		js.Conn().Close()
	}
	stopAll(p.servers)
	p.network.Close()
}

// writers returns the number of concurrent writers.
func (j job) writers() int {
	if j.Mode == modeSync || j.Mode == modeAtomic {
		return j.InFlight
	}
	return j.Connections
}

// connect creates the stream and opens the connections.
func (p *peer) connect(ctx context.Context) error {
	if err := p.dial(); err != nil {
		return err
	}
	if err := p.create(ctx); err != nil {
		return err
	}
	info, err := p.stream.Info(ctx)
	if err != nil {
		return err
	}
	if p.Nodes > 1 {
		for i := range p.servers {
			if info.Cluster != nil && info.Cluster.Leader == serverName(i) {
				p.leader = i
			}
		}
		p.conns[0].Conn().Close()
		p.conns = nil
	}
	for len(p.conns) < p.Connections {
		if err := p.dial(); err != nil {
			return err
		}
	}
	p.stream, err = p.conns[0].Stream(ctx, streamName)
	return err
}

// create creates the stream, retrying until a new cluster has elected a leader.
func (p *peer) create(ctx context.Context) (err error) {
	retention := jetstream.LimitsPolicy
	if p.Workers > 0 {
		retention = jetstream.WorkQueuePolicy
	}
	timeout := 250*time.Millisecond + 10*p.NetworkDelay
	for end := time.Now().Add(serverTimeout); ctx.Err() == nil && time.Now().Before(end); {
		// Without a leader, the request gets no response. Later attempts allow for a slow one.
		attempt, cancel := context.WithTimeout(ctx, timeout)
		timeout += timeout / 4
		p.stream, err = p.conns[0].CreateOrUpdateStream(attempt, jetstream.StreamConfig{
			Name: streamName, Subjects: []string{subject}, Storage: jetstream.FileStorage, Replicas: max(p.Nodes, 1),
			Retention:          retention,
			AllowAtomicPublish: p.Mode == modeAtomic, AllowBatchPublish: p.Mode == modeFast,
		})
		if err == nil || p.Nodes <= 1 && attempt.Err() == nil {
			cancel()
			return err
		}
		<-attempt.Done()
		cancel()
	}
	return err
}

// nextServer returns the server for the next connection. Spread connections start at the leader in the first round,
// whose seed is 1, and one server further in each later round. A single connection thus visits all servers.
func (p *peer) nextServer() *server {
	if !p.Spread {
		return p.servers[p.leader]
	}
	n := len(p.servers)
	return p.servers[(p.leader+len(p.conns)+int(p.Seed%uint64(n))+n-1)%n]
}

func (p *peer) dial() error {
	conn, err := nats.Connect(p.nextServer().url)
	if err != nil {
		return err
	}
	js, err := jetstream.New(conn, jetstream.WithPublishAsyncMaxPending(2*max(p.InFlight, 1)))
	if err != nil {
		conn.Close()
		return err
	}
	p.conns = append(p.conns, js)
	return nil
}

// measure runs the workload, verifies the data and returns the result.
func (p *peer) measure(ctx context.Context) (*bench.Result, error) {
	if p.Workers > 0 {
		p.started = time.Now()
		if err := p.write(ctx); err != nil {
			return nil, err
		}
	}
	roundTrips := p.network.RoundTrips()
	r, err := measureUsage(p.servers, p.Payload, func() (uint64, time.Duration, error) { return p.work(ctx) })
	if err != nil {
		return nil, err
	}
	if p.network != nil {
		r.Delays = bench.DelaysOf(p.network.RoundTrips().Since(roundTrips), delay.Total{})
	}
	r.Shape, r.Quantiles = bench.Produce, p.times.Quantiles()
	var first error
	if r.Errors, first = p.ledger.Errors(); first != nil {
		return nil, fmt.Errorf("%d messages failed; first error: %w", r.Errors, first)
	}
	if p.Subscribers == 0 && p.Workers == 0 {
		if err := p.verify(ctx); err != nil {
			return nil, err
		}
	}
	r.Verified = true
	return r, nil
}

// measureUsage runs work and returns its throughput with the servers' CPU and memory usage.
func measureUsage(servers []*server, payload int, work func() (operations uint64, elapsed time.Duration, err error)) (*bench.Result, error) {
	before, _, err := usageOf(servers)
	if err != nil {
		return nil, err
	}
	operations, elapsed, err := work()
	if err != nil {
		return nil, err
	}
	after, memory, err := usageOf(servers)
	if err != nil {
		return nil, err
	}
	cpu := float64((after - before).Microseconds()) / float64(max(operations, 1))
	r := &bench.Result{CPU: &cpu, Memory: &memory}
	r.Count(operations, elapsed, float64(payload+bench.KeySize))
	return r, nil
}

// work runs the measured phase and returns its operation count and duration.
func (p *peer) work(ctx context.Context) (operations uint64, elapsed time.Duration, err error) {
	if p.Subscribers > 0 {
		return p.fanout(ctx)
	}
	if p.Workers > 0 {
		return p.queue(ctx)
	}
	p.started = time.Now()
	err = p.write(ctx)
	return p.ledger.Acked(), time.Since(p.started), err
}
