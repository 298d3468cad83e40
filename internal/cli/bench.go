package cli

import (
	"cmp"
	"context"
	crand "crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/quirelog/quire/internal/cli/bench"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

func (a *app) benchCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "bench",
		Short: "Benchmark a broker and verify every record",
		Long: "Benchmark a broker's throughput and latency. Without --addr, each run starts its own\n" +
			"broker process on free ports in a temporary directory, and removes both afterwards.\n" +
			"QUIRE_ADDR is ignored, so that a benchmark never loads a broker by accident.\n\n" +
			"Every record is read back and verified. The exit status is 1 if a record is lost or not\n" +
			"acknowledged. The result includes all settings and, for topics that sync every write,\n" +
			"the floor: a baseline measured on the same disk without a broker.\n\n" +
			"--network-delay and --sync-delay imitate brokers in several zones with cloud disks. The\n" +
			"result then shows the delays that were achieved, and no floor.",
		Example: "  quire bench produce --unbatched --in-flight 1\n" +
			"  quire bench produce --payload 4KiB --json\n" +
			"  quire bench produce --nodes 3 --network-delay 1.5ms --sync-delay 2.5ms\n" +
			"  quire bench fanout --subscribers 10",
		GroupID: groupBroker,
	}
	cmd.AddCommand(
		a.benchWorkloadCommand(bench.Produce, "Measure write throughput and latency",
			"  quire bench produce\n  quire bench produce --unbatched --in-flight 64\n  quire bench produce --topics 1000 --rate 100000"),
		a.benchWorkloadCommand(bench.Fetch, "Measure reads of records that are not in the broker's memory",
			"  quire bench fetch --records 1000000\n  quire bench fetch --readers 2 --cold"),
		a.benchWorkloadCommand(bench.Fanout, "Measure delivery to subscribers that follow the tail of a topic",
			"  quire bench fanout --subscribers 10\n  quire bench fanout --subscribers 1 --rate 1000"),
		a.benchWorkloadCommand(bench.Recovery, "Measure recovery time after kill -9",
			"  quire bench recovery --bytes 2GiB --cold\n  quire bench recovery --topics 10000 --bytes 16MiB --unbatched --in-flight 64"),
		a.benchWorkloadCommand(bench.Split, "Measure client pauses while a topic is split under load",
			"  quire bench split\n  quire bench split --splits 20 --rate 10000 --duration 10s\n  quire bench split --mixed --nodes 3 --duration 60s"),
		a.benchWorkloadCommand(bench.Failover, "Measure how long writes stall when a cluster node is killed",
			"  quire bench failover\n  quire bench failover --topics 1000 --follower"),
		a.benchWorkloadCommand(bench.Cache, "Measure cache puts and gets",
			"  quire bench cache\n  quire bench cache --connections 1 --in-flight 1 --writers 1\n  quire bench cache --nodes 3"),
		a.benchWorkloadCommand(bench.Counter, "Measure counter adds and gets",
			"  quire bench counter\n  quire bench counter --keys 1"),
		a.benchWorkloadCommand(bench.Watch, "Measure cache watches: the initial snapshot, then updates of one key",
			"  quire bench watch\n  quire bench watch --subscribers 100 --rate 100"),
		a.benchWorkloadCommand(bench.Queue, "Measure queue claim and acknowledgement throughput",
			"  quire bench queue\n  quire bench queue --batch 100\n  quire bench queue --batch 100 --rate 50000"),
		a.benchWorkloadCommand(bench.Group, "Measure consumer group throughput and rebalance pauses",
			"  quire bench group\n  quire bench group --members 3 --ranges 16 --rate 50000\n"+
				"  quire bench group --ranges 1 --records 30000 --work 5ms"),
		a.benchWorkloadCommand(bench.Groups, "Measure the effect of many consumer groups on write throughput",
			"  quire bench groups\n  quire bench groups --groups 100 --poll-every 100ms"),
		a.benchWorkloadCommand(bench.Vnodes, "Measure client latency while the catalog grows to 16 vnodes",
			"  quire bench vnodes\n  quire bench vnodes --nodes 1"),
		a.benchWorkloadCommand(bench.Secure, "Measure TLS overhead and the effect of failed logins on writers",
			"  quire bench secure\n  quire bench secure --writers 64"),
		a.benchWorkloadCommand(bench.Topics, "Measure the overhead of many idle topics",
			"  quire bench topics\n  quire bench topics --topics 10000"),
		a.benchWorkloadCommand(bench.Rebuild, "Measure how long a cache is unavailable after its broker is killed",
			"  quire bench rebuild --keys 10000000\n  quire bench rebuild --nodes 3"),
		a.benchRefuser(), a.benchBroker(),
	)
	a.addBenchHTTP(cmd)
	return cmd
}

// benchRefuser returns a hidden command that runs a server which only rejects logins. `bench secure` uses it as
// a baseline.
func (a *app) benchRefuser() *cobra.Command {
	cmd := &cobra.Command{Use: "refuser", Short: "Run a baseline server that rejects every login", Hidden: true, Args: cobra.NoArgs}
	listen := cmd.Flags().String("listen", "127.0.0.1:0", "address to listen on")
	cmd.RunE = a.run(func(ctx context.Context, _ []string) error { return bench.Refuse(ctx, *listen, cmd.ErrOrStderr()) })
	return cmd
}

// benchFlags holds the flags that do not map directly to a field of bench.Settings.
type benchFlags struct {
	unbatched, noVerify bool
	metrics, dir        string
	floor               time.Duration
}

func (a *app) benchWorkloadCommand(shape, short, example string) *cobra.Command {
	s := bench.Defaults(shape)
	var f benchFlags
	cmd := &cobra.Command{
		Use: shape, Short: short, Example: example, Args: cobra.NoArgs,
	}
	flags := cmd.Flags()
	addBenchFlags(flags, shape, &s, &f)
	cmd.RunE = a.run(func(ctx context.Context, _ []string) error {
		if f.unbatched {
			if s.Batched = false; !flags.Changed("in-flight") {
				s.InFlight = 1
			}
		}
		if flags.Changed("records") && !flags.Changed("duration") {
			s.Duration = 0
		}
		s.Verify = !f.noVerify
		if !flags.Changed("seed") {
			var b [8]byte
			_, _ = crand.Read(b[:]) // never fails
			s.Seed = binary.LittleEndian.Uint64(b[:])
		}
		opts := bench.Options{Metrics: f.metrics, Dir: f.dir, Timeout: a.timeout, FloorTime: f.floor, Tell: a.printBenchProgress}
		if flags.Changed("addr") {
			addr, err := a.address()
			if err != nil {
				return err
			}
			opts.Addr = addr
		}
		return a.bench(ctx, shape, s, opts)
	})
	return cmd
}

// addBenchFlags registers the flags that apply to the named workload.
func addBenchFlags(flags *pflag.FlagSet, shape string, s *bench.Settings, f *benchFlags) {
	is := func(shapes ...string) bool { return slices.Contains(shapes, shape) }
	flags.Var(sizeOf(&s.Payload), "payload", "size of each value in bytes")
	flags.IntVar(&s.Keys, "keys", s.Keys, "number of distinct keys, chosen uniformly at random")
	flags.StringVar(&s.Fsync, "fsync", s.Fsync, "fsync setting of the topics: always, never, or an interval")
	flags.Uint64Var(&s.Seed, "seed", 0, "random seed for keys and values (default: a new seed for each run)")
	flags.StringVar(&f.dir, "dir", "", "parent of the temporary directory (default: the system's temporary directory)")
	if !is(bench.Secure) {
		flags.DurationVar(&f.floor, "floor-time", time.Second, "duration of each baseline measurement without a broker")
		flags.StringVar(&f.metrics, "metrics", "",
			"HTTP address of the broker at --addr, used to read its CPU time and sync count")
		flags.DurationVar(&s.NetworkDelay, "network-delay", 0, "round-trip time to add between brokers, and between clients and brokers")
		flags.DurationVar(&s.SyncDelay, "sync-delay", 0, "time to add to each sync of the brokers")
	}
	switch {
	case is(bench.Rebuild, bench.Topics, bench.Vnodes, bench.Secure):
	case is(bench.Watch):
		flags.IntVar(&s.Connections, "connections", s.Connections, "number of connections shared by the watchers")
	case is(bench.Queue):
		flags.IntVar(&s.Connections, "connections", s.Connections, "number of connections shared by the workers")
	case is(bench.Cache, bench.Counter):
		flags.IntVar(&s.Connections, "connections", s.Connections, "number of connections shared by reads and writes")
		flags.IntVar(&s.InFlight, "in-flight", s.InFlight, "number of reads in flight across all connections")
		flags.IntVar(&s.Writers, "writers", s.Writers, "number of writes in flight across all connections")
	default:
		flags.IntVar(&s.Connections, "connections", s.Connections, "number of producer connections")
		flags.BoolVar(&f.noVerify, "no-verify", false, "skip reading back and verifying the records")
		addProducerFlags(flags, shape, s, f)
	}
	if !is(bench.Fetch, bench.Recovery, bench.Topics, bench.Secure) {
		flags.IntVar(&s.Nodes, "nodes", s.Nodes, "number of brokers to start; more than one forms a cluster")
	}
	if is(bench.Produce, bench.Fetch, bench.Recovery, bench.Failover, bench.Topics, bench.Vnodes) {
		flags.IntVar(&s.Topics, "topics", s.Topics, "number of topics, written concurrently")
	}
	if !is(bench.Failover) {
		flags.IntVar(&s.Ranges, "ranges", s.Ranges, "initial number of ranges per topic")
	}
	if is(bench.Produce, bench.Fetch, bench.Fanout, bench.Queue) {
		flags.Uint64Var(&s.Records, "records", s.Records, "number of records to write")
	}
	switch {
	case is(bench.Vnodes):
		flags.DurationVar(&s.Duration, "duration", s.Duration, "duration of each phase: before and during vnode growth")
	case is(bench.Cache, bench.Counter):
		flags.DurationVar(&s.Duration, "duration", s.Duration, "duration of each phase: writing, then reading")
	case is(bench.Produce, bench.Fanout, bench.Split, bench.Failover, bench.Group):
		flags.DurationVar(&s.Duration, "duration", s.Duration, "how long to write, unless --records is set")
		flags.Float64Var(&s.Rate, "rate", s.Rate, "total records per second; 0 means unthrottled")
	}
	switch shape {
	case bench.Queue:
		flags.DurationVar(&s.Duration, "duration", s.Duration,
			"maximum run time; if only --records is set, run until the queue is empty")
		flags.Float64Var(&s.Rate, "rate", s.Rate, "total records claimed per second; 0 means unthrottled")
		flags.Uint64Var(&s.Retries, "retries", 0, "first leave this many jobs waiting for a retry, each with another error of 1 KiB")
		flags.StringVar(&s.MemoryBudget, "memory", "", "memory budget of each broker, such as 256MiB")
		flags.IntVar(&s.Workers, "workers", s.Workers, "number of workers, each with one claim at a time")
		flags.IntVar(&s.Batch, "batch", s.Batch, "number of records per claim and acknowledgement")
		flags.BoolVar(&s.Prefetch, "prefetch", false, "claim the next records while acknowledging the previous ones")
		flags.BoolVar(&s.Typed, "typed", false, "run workers of the Go package jobs, each with --batch concurrent handlers")
		flags.BoolVar(&s.Direct, "direct", s.Direct, "with --nodes: connect the workers to the queue's coordinator instead of to all nodes")
	case bench.Group:
		flags.IntVar(&s.Members, "members", s.Members, "number of members in the consumer group")
		flags.IntVar(&s.Joins, "joins", s.Joins, "number of times that an extra member joins and leaves")
		flags.Uint64Var(&s.Records, "records", s.Records,
			"write this many records before the members join, and none afterwards")
		flags.DurationVar(&s.Work, "work", s.Work, "with --records: processing time per record")
		flags.BoolVar(&s.Keyless, "keyless", s.Keyless, "with --records: write records without keys")
	case bench.Secure:
		flags.DurationVar(&s.Duration, "duration", s.Duration, "duration of each write phase")
		flags.IntVar(&s.Alternations, "alternations", s.Alternations, "number of times to repeat each comparison")
		flags.IntVar(&s.Logins, "logins", s.Logins, "failed logins per second")
		flags.IntVar(&s.Writers, "writers", s.Writers, "number of writes in flight during the failed logins")
	case bench.Groups:
		flags.DurationVar(&s.Duration, "duration", s.Duration, "duration of each write phase")
		flags.Float64Var(&s.Rate, "rate", s.Rate, "total records per second; 0 means unthrottled")
		flags.IntVar(&s.Groups, "groups", s.Groups, "number of consumer groups, each with one member")
		flags.DurationVar(&s.PollEvery, "poll-every", s.PollEvery, "interval at which each member polls one record and commits")
		flags.IntVar(&s.Alternations, "alternations", s.Alternations,
			"number of times to alternate between writing without and with the groups")
	case bench.Watch:
		flags.DurationVar(&s.Duration, "duration", s.Duration, "how long to write the key")
		flags.Float64Var(&s.Rate, "rate", s.Rate, "writes per second to the watched key")
		flags.IntVar(&s.Subscribers, "subscribers", s.Subscribers, "number of watchers of the key")
	case bench.Fetch:
		flags.IntVar(&s.Readers, "readers", s.Readers, "number of concurrent readers, each reading all records")
		flags.Var(sizeOf(&s.ProbeBytes), "probe-bytes", "bytes requested by each timed fetch")
		flags.IntVar(&s.Probes, "probes", s.Probes, "number of single fetches to time")
	case bench.Fanout:
		flags.IntVar(&s.Subscribers, "subscribers", s.Subscribers, "number of subscribers")
		flags.Uint64Var(&s.Ahead, "ahead", s.Ahead,
			"maximum number of records by which the writer may lead the slowest subscriber")
	case bench.Failover:
		flags.BoolVar(&s.Follower, "follower", false, "kill a follower instead of the leader")
	case bench.Split:
		flags.IntVar(&s.Splits, "splits", s.Splits, "number of splits")
		flags.BoolVar(&s.Mixed, "mixed", false,
			"also reassign and merge after each split, and read with a consumer group and a queue")
	case bench.Recovery:
		flags.Var(sizeOf(&s.Bytes), "bytes", "bytes to write before the broker is killed")
	}
	if is(bench.Fetch, bench.Recovery) {
		flags.BoolVar(&s.Cold, "cold", s.Cold, "drop the data files from the page cache before the restart (Linux only)")
	}
}

// addProducerFlags registers the flags that control batching and compression.
func addProducerFlags(flags *pflag.FlagSet, shape string, s *bench.Settings, f *benchFlags) {
	if shape != bench.Failover {
		flags.BoolVar(&f.unbatched, "unbatched", false, "write one record per request")
	}
	flags.IntVar(&s.InFlight, "in-flight", s.InFlight,
		"requests in flight per producer; with --unbatched, in total (and 1 by default)")
	flags.Var(sizeOf(&s.BatchBytes), "batch-bytes", "maximum batch size in bytes")
	flags.DurationVar(&s.Linger, "linger", s.Linger, "how long a batch waits for more records")
	flags.Var(sizeOf(&s.Buffer), "buffer", "maximum unacknowledged bytes across all producers")
	flags.StringVar(&s.Compression, "compression", s.Compression, "batch compression: none, s2 or zstd")
}

func (a *app) printBenchProgress(what string) { fmt.Fprintf(a.stderr, "quire bench: %s\n", what) }

// bench runs a workload and prints its result. If the run fails after the measurement, the result is printed
// before the error is returned.
func (a *app) bench(ctx context.Context, shape string, s bench.Settings, opts bench.Options) error {
	if opts.Addr == "" {
		program, err := os.Executable()
		if err != nil {
			return status.New(status.Internal, "locate the quire executable to start a broker: %w", err)
		}
		opts.Program, opts.Env = bench.BrokerCommand(program, s.SyncDelay), withoutSettings(a.environ)
		if s.MemoryBudget != "" {
			opts.Env = append(opts.Env, envPrefix+"MEMORY="+s.MemoryBudget)
		}
		opts.Refuser = []string{program, "bench", "refuser"}
	}
	result, err := bench.Run(ctx, shape, s, opts)
	if result == nil {
		return err
	}
	if e := a.printBench(result); e != nil {
		return e
	}
	if err == nil {
		return nil
	}
	var coded *status.Error
	if !errors.As(err, &coded) {
		return err
	}
	return failed(status.New(coded.Code, "%s", cmp.Or(err.Error(), string(coded.Code))))
}

// printBench prints the full result as JSON, or a table of the main figures.
func (a *app) printBench(r *bench.Result) error {
	if a.json {
		return a.printJSON(r)
	}
	us := func(v float64) string { return strconv.FormatFloat(v, 'f', 1, 64) + " us" }
	rows := [][]string{
		{"operations", fmt.Sprintf("%d in %.2f s", r.Operations, r.Seconds)},
		{"per second", fmt.Sprintf("%.0f, %.1f MiB", r.PerSecond, r.BytesPerSecond/(1<<20))},
	}
	if !r.Settings.Typed {
		rows = append(rows,
			[]string{"p50, p99", us(r.P50) + ", " + us(r.P99)}, []string{"p99.9, max", us(r.P999) + ", " + us(r.Max)}, []string{"measured", r.Latency})
	}
	rows = append(rows, delayRows(r)...)
	if r.CPU != nil {
		rows = append(rows, []string{"broker CPU", us(*r.CPU) + " per operation"})
		rows = append(rows, []string{"broker memory", fmt.Sprintf("%.1f MiB", float64(*r.Memory)/(1<<20))})
		rows = append(rows, []string{"fdatasyncs", number(*r.Fdatasyncs)})
	}
	switch {
	case r.Floor == nil:
	case r.Shape == bench.Fetch:
		rows = append(rows, []string{"floor", fmt.Sprintf("%.1f MiB/s read, checked and sent", r.Floor.Streaming/(1<<20))})
	default:
		floor := fmt.Sprintf("4 KiB sync %s, synced round trip %s, loopback %s", us(r.Floor.SyncP50), us(r.Floor.AnsweredP50), us(r.Floor.LoopbackP50))
		if r.Floor.FlushBytes > 0 {
			floor += fmt.Sprintf(", %.1f MiB/s in writes of %d bytes, %.1f MiB/s from a socket", r.Floor.Growing/(1<<20), r.Floor.FlushBytes, r.Floor.Received/(1<<20))
		}
		rows = append(rows, []string{"floor", floor})
		if r.Floor.AnsweredRate > 0 {
			rows = append(rows, []string{"baseline server", fmt.Sprintf("%.0f per second; Quire reaches %.2f of that", r.Floor.AnsweredRate, *r.RateToAnswered)})
		}
		if r.Floor.AnsweredWrites > 0 {
			rows = append(rows, []string{"baseline writes", fmt.Sprintf("%.0f per second; Quire reaches %.2f of that", r.Floor.AnsweredWrites, *r.WritesToAnswered)})
		}
	}
	if t := r.SplitTimes; t != nil {
		rows = append(rows,
			[]string{"splits", fmt.Sprintf("%d, p50 %s, p99 %s", t.Splits, us(t.SplitP50), us(t.SplitP99))},
			[]string{"writer pause", fmt.Sprintf("p50 %s, p99 %s, max %s",
				us(t.WriterPauseP50), us(t.WriterPauseP99), us(t.WriterPauseMax))},
			[]string{"reader pause", fmt.Sprintf("p50 %s, p99 %s, max %s",
				us(t.ReaderPauseP50), us(t.ReaderPauseP99), us(t.ReaderPauseMax))})
	}
	if t := r.SplitTimes; t != nil && t.Changes > 0 {
		rows = append(rows,
			[]string{"group pause", fmt.Sprintf("p50 %s, p99 %s, max %s", us(t.GroupPauseP50), us(t.GroupPauseP99), us(t.GroupPauseMax))},
			[]string{"queue pause", fmt.Sprintf("p50 %s, p99 %s, max %s", us(t.QueuePauseP50), us(t.QueuePauseP99), us(t.QueuePauseMax))},
			[]string{"changes", fmt.Sprintf("%d splits, reassignments and merges", t.Changes)})
	}
	if t := r.FailoverTimes; t != nil {
		rows = append(rows, []string{"first new record", fmt.Sprintf("p50 %s, p99 %s, max %s after killing the %s",
			us(t.FirstP50), us(t.FirstP99), us(t.FirstMax), t.Killed)})
	}
	if t := r.KeyedTimes; t != nil {
		rows = append(rows, []string{"writes", fmt.Sprintf("%.0f per second, p50 %s, p99 %s, max %s",
			t.WritesPerSecond, us(t.WriteP50), us(t.WriteP99), us(t.WriteMax))})
	}
	if t := r.QueueTimes; t != nil {
		rows = append(rows, []string{"claims", fmt.Sprintf("p50 %s, p99 %s, max %s", us(t.ClaimP50), us(t.ClaimP99), us(t.ClaimMax))},
			[]string{"left in the queue", number(t.Left)})
	}
	if t := r.GroupTimes; t != nil {
		rows = append(rows,
			[]string{"commits", fmt.Sprintf("p50 %s, p99 %s, max %s", us(t.CommitP50), us(t.CommitP99), us(t.CommitMax))},
			[]string{"joins", fmt.Sprintf("%d, rebalanced after p50 %s, max %s", t.Joins, us(t.SettleP50), us(t.SettleMax))},
			[]string{"polls during joins", fmt.Sprintf("%d by members that kept their assignment, p50 %s, p99 %s, max %s",
				t.KeptPolls, us(t.KeptP50), us(t.KeptP99), us(t.KeptMax))})
	}
	if t := r.BacklogTimes; t != nil {
		rows = append(rows,
			[]string{"speedup", fmt.Sprintf("%.2f times one member's %.0f per second; %.2f times in the first second", t.Speedup, t.One, t.FirstSecond)},
			[]string{"all members busy", "after " + us(t.Started)})
	}
	if t := r.GroupsTimes; t != nil {
		rows = append(rows,
			[]string{"without groups", fmt.Sprintf("%.0f per second; with groups %.2f of that (%.2f to %.2f)",
				t.Without, t.Ratio.Median, t.Ratio.Min, t.Ratio.Max)},
			[]string{"group polls", "p50 " + us(t.PollP50) + ", p99 " + us(t.PollP99)},
			[]string{"group commits", "p50 " + us(t.CommitP50) + ", p99 " + us(t.CommitP99)})
		if t.Least.Median > 0 {
			rows = append(rows, []string{"baseline server", fmt.Sprintf("%.2f of the rate without groups when it "+
				"serves the same requests (%.2f to %.2f)",
				t.Least.Median, t.Least.Min, t.Least.Max)})
		}
	}
	if t := r.WatchTimes; t != nil {
		rows = append(rows, []string{"initial snapshot", us(t.Join)})
	}
	if t := r.VnodeTimes; t != nil {
		both := func(before, growing bench.Quantiles) string {
			return fmt.Sprintf("%s with one vnode, %s during growth: %.2f times", us(before.P99), us(growing.P99), growing.P99/before.P99)
		}
		rows = append(rows, []string{"growth", us(t.Growth)}, []string{"produce, p99", both(t.Before.Produce, t.Growing.Produce)},
			[]string{"fetch, p99", both(t.Before.Fetch, t.Growing.Fetch)}, []string{"create, p99", both(t.Before.Create, t.Growing.Create)})
	}
	if t := r.SecureTimes; t != nil {
		spread := func(s bench.Spread, unit string) string {
			return fmt.Sprintf("%.2f %s (%.2f to %.2f)", s.Median, unit, s.Min, s.Max)
		}
		rows = append(rows, []string{"batches", spread(t.Batches, "of the rate without TLS")},
			[]string{"single record, p50", spread(t.LoneRecord, "us more")},
			[]string{"failed logins", fmt.Sprintf("%.0f per second: writer p99 is %.2f times as high", t.Refused, t.Refusals)},
			[]string{"baseline server", fmt.Sprintf("writer p99 is %.2f times as high when it rejects the logins", t.LeastRefusals)})
	}
	if t := r.TopicsTimes; t != nil {
		rows = append(rows,
			[]string{"requests, p99", fmt.Sprintf("create %s, describe %s, list a page %s", us(t.CreateP99), us(t.DescribeP99), us(t.ListP99))},
			[]string{"when idle", fmt.Sprintf("%.1f%% of a core; %.1f MiB right after writing to all topics", 100*t.Idle, float64(t.BusyMemory)/(1<<20))},
			[]string{"next start", fmt.Sprintf("%s after a stop, %s after kill -9, then %.1f MiB", us(t.Stopped), us(t.Killed), float64(t.StartMemory)/(1<<20))})
	}
	if t := r.RecoveryTimes; t != nil {
		rows = append(rows, []string{"ready, first record", us(t.Ready) + ", " + us(t.First)})
	}
	verified := "no"
	if r.Verified {
		verified = "all records, compared in order"
		if r.Shape == bench.Queue {
			verified = "all records, each delivered once"
		}
	}
	rows = append(rows, []string{"errors", number(r.Errors)}, []string{"verified", verified})
	return a.table("BENCH "+r.Shape, rows)
}

// size is a flag value for a byte count with an optional unit.
type size[T int | int64] struct{ to *T }

func sizeOf[T int | int64](to *T) *size[T] { return &size[T]{to} }

func (s *size[T]) String() string {
	if s.to == nil {
		return "0"
	}
	return catalog.FormatSize(uint64(*s.to))
}

func (s *size[T]) Set(text string) error {
	n, err := catalog.ParseSize(text)
	if err == nil && n > 1<<62 {
		err = fmt.Errorf("size %q is too large", text)
	}
	if err == nil {
		*s.to = T(n)
	}
	return err
}

func (s *size[T]) Type() string { return "size" }
