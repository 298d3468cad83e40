package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/cli/delay"
	"github.com/quirelog/quire/internal/cli/devcluster"
	"github.com/quirelog/quire/status"
)

// Options configures the environment of a run. Either Program or Addr must be set.
type Options struct {
	// Program is the command line that runs a broker; flags for the data directory and the addresses are
	// appended to it. Env is its environment.
	Program []string
	Env     []string
	// Refuser is the command line of a baseline server that only rejects logins (see Refuse). Only the Secure
	// workload needs it.
	Refuser []string
	// Addr is the address of an existing broker to use. Metrics is its HTTP address, if its metrics should be
	// read.
	Addr, Metrics string
	// Dir is the parent of the temporary directory for the broker's data and the baseline measurements. If it
	// is empty, the system default is used.
	Dir string
	// Timeout is how long to wait for an unreachable broker. Zero means the client's default.
	Timeout time.Duration
	// FloorTime is the duration of each baseline measurement. Zero means one second.
	FloorTime time.Duration
	// Tell, if not nil, receives progress messages.
	Tell func(what string)
}

// run holds the state of one benchmark run.
type run struct {
	Options
	Settings
	shape workload

	// home is the run's temporary directory, and data is the broker's directory inside it.
	home, data string
	broker     *devcluster.Broker
	cluster    *cluster
	// network delays the connections to the brokers. It is nil without a network delay.
	network *delay.Network
	// metricsAddrs holds the HTTP addresses of the brokers to scrape.
	metricsAddrs []string
	clients      []*client.Client
	// names holds the topic names.
	names []string

	content *Content
	ledger  *Ledger
	// These histograms hold sync latencies measured without a broker: "syncs" for local syncs, and "answered"
	// for syncs requested over loopback TCP.
	syncs, answered *Latencies
	result          *Result
	// measured is set once the result contains measurements.
	measured bool
}

// Run runs the named workload. It returns both a result and an error if the measurement completed but records
// were lost or not acknowledged. It stops every process that it started and removes the data that it wrote.
func Run(ctx context.Context, shape string, s Settings, opts Options) (*Result, error) {
	r, err := newRun(shape, s, opts)
	if err != nil {
		return nil, err
	}
	return r.run(ctx)
}

func newRun(shape string, s Settings, opts Options) (*run, error) {
	s.OwnBroker = opts.Addr == ""
	x, err := workloadByName(shape)
	if err != nil {
		return nil, err
	}
	if err := s.complete(&x); err != nil {
		return nil, err
	}
	plan := s.plan()
	if plan.Workers > maxWorkers {
		return nil, status.New(status.UsageError, "too many writers: %d", plan.Workers)
	}
	if opts.FloorTime < 0 {
		return nil, status.New(status.UsageError, "--floor-time must not be negative, got %s", opts.FloorTime)
	}
	opts.FloorTime = cmp.Or(opts.FloorTime, time.Second)
	return &run{
		Options: opts, Settings: s, shape: x,
		content: NewContent(s.Seed, s.Payload, s.Keys, plan), ledger: NewLedger(plan.Workers),
		syncs: NewLatencies(), answered: NewLatencies(), result: &Result{Shape: shape, Settings: s},
	}, nil
}

// run sets up the broker, runs the workload and cleans up.
func (r *run) run(ctx context.Context) (_ *Result, err error) {
	remove, err := r.prepare()
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, remove()) }()
	r.network = delay.NewNetwork(r.NetworkDelay)
	defer r.network.Close()
	if err := r.open(ctx); err != nil {
		return nil, errors.Join(r.explain(err), r.close())
	}
	if err = r.measure(ctx); err != nil {
		err = r.explain(err)
	}
	if e := r.close(); err == nil {
		err = e
	}
	if !r.measured || err != nil && ctx.Err() != nil {
		return nil, err
	}
	return r.result, err
}

// measure runs the workload and checks for failed records.
func (r *run) measure(ctx context.Context) error {
	if err := r.shape.run(r, ctx); err != nil {
		return err
	}
	r.reportDelays(ctx)
	return r.failures()
}

// count stores the operation count and duration, and marks the result as valid.
func (r *run) count(operations uint64, took time.Duration) {
	r.measured = true
	r.result.Count(operations, took, r.weight())
}

// failures returns an error if any record was not acknowledged.
func (r *run) failures() error {
	if r.result.Errors == 0 {
		return nil
	}
	_, first := r.ledger.Errors()
	return fmt.Errorf("%d records were not acknowledged; first error: %w", r.result.Errors, first)
}

// prepare creates the run's temporary directory and returns a function that removes it.
func (r *run) prepare() (remove func() error, err error) {
	r.home, err = os.MkdirTemp(r.Dir, "quire-bench-")
	if err != nil {
		return nil, status.New(status.UsageError, "create the benchmark directory: %w", err)
	}
	r.data = filepath.Join(r.home, "data")
	r.result.Machine = MachineOf(r.home)
	if r.OwnBroker && r.durable() && r.SyncDelay == 0 && r.result.Machine.Filesystem == "tmpfs" {
		r.progressf("the data is on an in-memory tmpfs; use --dir to choose a directory on a disk")
	}
	return func() error {
		if err := os.RemoveAll(r.home); err != nil {
			return status.New(status.Internal, "remove the benchmark directory: %w", err)
		}
		return nil
	}, nil
}

// open starts the broker if necessary, connects, and creates the topics.
func (r *run) open(ctx context.Context) error {
	if err := r.start(ctx); err != nil {
		return err
	}
	return r.createTopics(ctx)
}

// start starts the broker or cluster, unless an external one is used, and opens the connections.
func (r *run) start(ctx context.Context) (err error) {
	switch {
	case r.Nodes > 1:
		err = r.startCluster(ctx)
	case r.OwnBroker:
		if r.broker, err = r.launch(ctx); err == nil {
			r.metricsAddrs = []string{r.broker.HTTP}
			r.Addr, err = r.network.Proxy(r.broker.Addr)
		}
	case r.Metrics != "":
		r.metricsAddrs = []string{r.Metrics}
	}
	if err != nil {
		return err
	}
	for range r.Connections {
		if _, err := r.dial(ctx); err != nil {
			return err
		}
	}
	return nil
}

// startTimeout and stopTimeout limit how long a broker started by the run may take to become ready and to shut
// down.
const (
	startTimeout = 10 * time.Minute
	stopTimeout  = 30 * time.Second
)

// launch starts a broker on the run's data directory.
func (r *run) launch(ctx context.Context) (*devcluster.Broker, error) { return r.launchOn(ctx, r.data) }

func (r *run) launchOn(ctx context.Context, data string, flags ...string) (*devcluster.Broker, error) {
	line := slices.Concat(r.Program, []string{"--data", data, "--http", "127.0.0.1:0", "--log-level", "warn"}, flags)
	if r.network != nil {
		line = append(line, "--advertise", delay.Host)
	}
	return devcluster.Launch(ctx, devcluster.Command{Line: line, Env: r.Env, Log: data + ".log"}, startTimeout)
}

// stop shuts the broker down with SIGTERM.
func (r *run) stop() error {
	if err := r.broker.Stop(stopTimeout); err != nil {
		return status.New(status.Internal, "the broker did not stop cleanly: %w: %s", err, r.broker.LogTail(logTailLines))
	}
	return nil
}

// logTailLines is the number of broker log lines included in an error.
const logTailLines = 4

// dial opens another connection. The run closes it at the end.
func (r *run) dial(ctx context.Context) (*client.Client, error) {
	opts := []client.Option{client.WithName("quire-bench")}
	if r.Timeout > 0 {
		opts = append(opts, client.WithDialTimeout(r.Timeout), client.WithReconnectTimeout(r.Timeout))
	}
	c, err := client.Dial(ctx, r.address(len(r.clients)), opts...)
	if err == nil {
		r.clients = append(r.clients, c)
	}
	return c, err
}

// disconnect closes the connections.
func (r *run) disconnect() {
	for _, c := range r.clients {
		_ = c.Close()
	}
	r.clients = nil
}

// close deletes the topics from an external broker, or stops the brokers that the run started.
func (r *run) close() (err error) {
	if !r.OwnBroker {
		err = r.deleteTopics()
	}
	r.disconnect()
	if r.broker != nil {
		err = r.stop()
	}
	if r.cluster != nil {
		err = r.cluster.stop()
	}
	return err
}

// explain appends the end of the broker's log to err, since the broker may be the cause.
func (r *run) explain(err error) error {
	if r.broker == nil {
		return err
	}
	if said := r.broker.LogTail(logTailLines); said != "" {
		return fmt.Errorf("%w; last lines of the broker's log: %s", err, said)
	}
	return err
}

func (r *run) progressf(format string, args ...any) {
	if r.Tell != nil {
		r.Tell(fmt.Sprintf(format, args...))
	}
}

// measureUsage calls the given function and measures the resource usage of the broker and of this process
// meanwhile. The returned function stores the usage in the result; call it after the operation count has been
// set.
func (r *run) measureUsage(ctx context.Context, work func() error) (spent func(), err error) {
	var u usage
	look := func(m *metricValues) (err error) {
		*m, err = scrape(ctx, r.metricsAddrs)
		return err
	}
	if err := look(&u.before); err != nil {
		return nil, err
	}
	before, known := ownCPU()
	roundTrips := r.network.RoundTrips()
	if err := work(); err != nil {
		return nil, err
	}
	after, _ := ownCPU()
	if err := look(&u.after); err != nil {
		return nil, err
	}
	if r.delayed() {
		r.result.Delays = DelaysOf(r.network.RoundTrips().Since(roundTrips), u.after.delayedSyncs().Since(u.before.delayedSyncs()))
	}
	if r.result.Floor != nil {
		r.result.Floor.FlushBytes = u.flushBytes()
	}
	return func() { r.result.setUsage(u, after-before, known) }, nil
}

// hasFloor reports whether a baseline can be measured. The run must be able to write to the broker's disk, and must
// add no delays, which the baseline would lack.
func (r *run) hasFloor() bool { return (r.OwnBroker || r.Dir != "") && !r.delayed() }

// floorBefore takes the hardware baseline measurements that precede the load, if writes are durable and the
// broker's disk is accessible.
func (r *run) floorBefore(ctx context.Context) error {
	if !r.durable() || r.shape.name == Fetch || !r.hasFloor() {
		return nil
	}
	r.progressf("measuring the floor: small syncs, synced round trips, sequential writes and loopback latency")
	r.result.Floor = &Floor{}
	return r.smallSyncs(ctx)
}

// smallSyncs measures sync latency. It runs both before and after the load, because a shared disk's performance
// varies.
func (r *run) smallSyncs(ctx context.Context) error {
	n, err := syncFloor(ctx, r.home, r.FloorTime, r.copies(), r.syncs, r.answered)
	r.result.Floor.Syncs += n
	return err
}

// floorAfter takes the hardware baseline measurements that follow the load.
func (r *run) floorAfter(ctx context.Context) error {
	f := r.result.Floor
	if f == nil {
		return nil
	}
	if err := r.smallSyncs(ctx); err != nil {
		return err
	}
	q := r.syncs.Quantiles()
	f.SyncP50, f.SyncP99 = q.P50, q.P99
	q = r.answered.Quantiles()
	f.AnsweredP50, f.AnsweredP99 = q.P50, q.P99
	if err := r.exchanges(ctx); err != nil {
		return err
	}
	if f.FlushBytes > 0 {
		var err error
		if f.Growing, f.Received, err = fileFloors(ctx, r.home, r.FloorTime, f.FlushBytes); err != nil {
			return err
		}
	}
	trips := NewLatencies()
	if err := loopbackFloor(trips); err != nil {
		return err
	}
	q = trips.Quantiles()
	f.LoopbackP50, f.LoopbackP99 = q.P50, q.P99
	r.result.ratios()
	return nil
}

// exchanges runs the workload's request pattern against a minimal server, to get an upper bound for the
// broker's throughput.
func (r *run) exchanges(ctx context.Context) (err error) {
	f := r.result.Floor
	measure := func(callers int, steps ...request) float64 {
		if err != nil {
			return 0
		}
		var perSecond float64
		perSecond, err = exchange{callers: callers, connections: r.Connections, steps: steps}.perSecond(ctx, r.home, r.FloorTime)
		return perSecond
	}
	if r.shape.exchanges != nil {
		r.shape.exchanges(r, f, measure)
	}
	return err
}

// readingFloor measures the baseline for reads, if the broker's disk is accessible.
func (r *run) readingFloor(ctx context.Context) error {
	if !r.hasFloor() {
		return nil
	}
	var f Floor
	var err error
	if f.Streaming, err = streamingFloor(ctx, r.home, r.FloorTime); err != nil {
		return err
	}
	r.result.Floor = &f
	r.result.ratios()
	return nil
}

// stallTimeout is how long a run waits without progress before it gives up.
const stallTimeout = 30 * time.Second
