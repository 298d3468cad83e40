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
		Short: "Measure a broker, and check every record on the way",
		Long: "Measure a broker. Without --addr each run starts one as a process of its own, on\n" +
			"free ports and in a temporary directory, and removes both; the address in\n" +
			"QUIRE_ADDR is not used, so that no load reaches a broker that was not named.\n\n" +
			"Every record is read back and compared; a run that loses one, or in which one was\n" +
			"not acknowledged, ends with status 1. The result has all settings and, for topics\n" +
			"that sync each write, the floor: what the same disk does without a broker.",
		Example: "  quire bench produce --unbatched --in-flight 1\n" +
			"  quire bench produce --payload 4KiB --json\n" +
			"  quire bench fanout --subscribers 10",
		GroupID: groupBroker,
	}
	cmd.AddCommand(
		a.benchWorkloadCommand(bench.Produce, "Measure writing",
			"  quire bench produce\n  quire bench produce --unbatched --in-flight 64\n  quire bench produce --topics 1000 --rate 100000"),
		a.benchWorkloadCommand(bench.Fetch, "Measure reading what is not in the broker's memory",
			"  quire bench fetch --records 1000000\n  quire bench fetch --readers 2 --cold"),
		a.benchWorkloadCommand(bench.Fanout, "Measure subscribers that follow the tail",
			"  quire bench fanout --subscribers 10\n  quire bench fanout --subscribers 1 --rate 1000"),
		a.benchWorkloadCommand(bench.Recovery, "Measure the start after kill -9",
			"  quire bench recovery --bytes 2GiB --cold\n  quire bench recovery --topics 10000 --bytes 16MiB --unbatched --in-flight 64"),
		a.benchWorkloadCommand(bench.Split, "Measure the pauses of splitting a topic under load",
			"  quire bench split\n  quire bench split --splits 20 --rate 10000 --duration 10s\n  quire bench split --mixed --nodes 3 --duration 60s"),
		a.benchWorkloadCommand(bench.Failover, "Measure how long writers wait when a node of a cluster is killed",
			"  quire bench failover\n  quire bench failover --topics 1000 --follower"),
		a.benchWorkloadCommand(bench.Cache, "Measure a cache: puts, then gets",
			"  quire bench cache\n  quire bench cache --connections 1 --in-flight 1 --writers 1\n  quire bench cache --nodes 3"),
		a.benchWorkloadCommand(bench.Counter, "Measure counters: adds, then gets",
			"  quire bench counter\n  quire bench counter --keys 1"),
		a.benchWorkloadCommand(bench.Watch, "Measure watchers of a cache: of all values, then of one key",
			"  quire bench watch\n  quire bench watch --subscribers 100 --rate 100"),
		a.benchWorkloadCommand(bench.Queue, "Measure workers that claim from a queue and acknowledge",
			"  quire bench queue\n  quire bench queue --batch 100\n  quire bench queue --batch 100 --rate 50000"),
		a.benchWorkloadCommand(bench.Group, "Measure members that share a topic, and what they see when one more joins",
			"  quire bench group\n  quire bench group --members 3 --ranges 16 --rate 50000\n"+
				"  quire bench group --ranges 1 --records 30000 --work 5ms"),
		a.benchWorkloadCommand(bench.Groups, "Measure what many groups cost the writers of a topic",
			"  quire bench groups\n  quire bench groups --groups 100 --poll-every 100ms"),
		a.benchWorkloadCommand(bench.Vnodes, "Measure what clients notice while the catalog grows to 16 vnodes",
			"  quire bench vnodes\n  quire bench vnodes --nodes 1"),
		a.benchWorkloadCommand(bench.Secure, "Measure what TLS costs, and what writers notice of refused logins",
			"  quire bench secure\n  quire bench secure --writers 64"),
		a.benchWorkloadCommand(bench.Topics, "Measure what many topics cost that nobody uses",
			"  quire bench topics\n  quire bench topics --topics 10000"),
		a.benchWorkloadCommand(bench.Rebuild, "Measure how long a cache is away when its broker is killed",
			"  quire bench rebuild --keys 10000000\n  quire bench rebuild --nodes 3"),
		a.benchRefuser(),
	)
	a.addBenchHTTP(cmd)
	return cmd
}

// benchRefuser returns a hidden command that runs a server which only rejects logins. `bench secure` uses it as
// a baseline.
func (a *app) benchRefuser() *cobra.Command {
	cmd := &cobra.Command{Use: "refuser", Short: "Refuse logins, and do nothing else", Hidden: true, Args: cobra.NoArgs}
	listen := cmd.Flags().String("listen", "127.0.0.1:0", "where to listen")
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
	flags.Var(sizeOf(&s.Payload), "payload", "size of each value")
	flags.IntVar(&s.Keys, "keys", s.Keys, "how many distinct keys, drawn uniformly")
	flags.StringVar(&s.Fsync, "fsync", s.Fsync, "setting of the topics: always, never, or an interval")
	flags.Uint64Var(&s.Seed, "seed", 0, "what keys and values follow from (default a new one each run)")
	flags.StringVar(&f.dir, "dir", "", "where to make the temporary directory (default the system's)")
	if !is(bench.Secure) {
		flags.DurationVar(&f.floor, "floor-time", time.Second, "how long to measure each part of what the machine does without a broker")
		flags.StringVar(&f.metrics, "metrics", "", "HTTP address of the broker at --addr, for its CPU time and syncs")
	}
	switch {
	case is(bench.Rebuild, bench.Topics, bench.Vnodes, bench.Secure):
	case is(bench.Watch):
		flags.IntVar(&s.Connections, "connections", s.Connections, "connections that the watchers share")
	case is(bench.Queue):
		flags.IntVar(&s.Connections, "connections", s.Connections, "connections that the workers share")
	case is(bench.Cache, bench.Counter):
		flags.IntVar(&s.Connections, "connections", s.Connections, "connections, which reads and writes share")
		flags.IntVar(&s.InFlight, "in-flight", s.InFlight, "reads under way, on all connections together")
		flags.IntVar(&s.Writers, "writers", s.Writers, "changes under way, on all connections together")
	default:
		flags.IntVar(&s.Connections, "connections", s.Connections, "connections of the writers")
		flags.BoolVar(&f.noVerify, "no-verify", false, "do not read back and compare")
		addProducerFlags(flags, shape, s, f)
	}
	if !is(bench.Fetch, bench.Recovery, bench.Topics, bench.Secure) {
		flags.IntVar(&s.Nodes, "nodes", s.Nodes, "brokers to start; several are a cluster")
	}
	if is(bench.Produce, bench.Fetch, bench.Recovery, bench.Failover, bench.Topics, bench.Vnodes) {
		flags.IntVar(&s.Topics, "topics", s.Topics, "topics, all written at once")
	}
	if !is(bench.Failover) {
		flags.IntVar(&s.Ranges, "ranges", s.Ranges, "ranges that each topic is split into first")
	}
	if is(bench.Produce, bench.Fetch, bench.Fanout, bench.Queue) {
		flags.Uint64Var(&s.Records, "records", s.Records, "how many records to write")
	}
	switch {
	case is(bench.Vnodes):
		flags.DurationVar(&s.Duration, "duration", s.Duration, "how long to measure before the growth, and from its beginning on")
	case is(bench.Cache, bench.Counter):
		flags.DurationVar(&s.Duration, "duration", s.Duration, "how long to write, and then how long to read")
	case is(bench.Produce, bench.Fanout, bench.Split, bench.Failover, bench.Group):
		flags.DurationVar(&s.Duration, "duration", s.Duration, "how long to write, unless --records says how much")
		flags.Float64Var(&s.Rate, "rate", s.Rate, "records a second in all; 0 is as fast as it goes")
	}
	switch shape {
	case bench.Queue:
		flags.DurationVar(&s.Duration, "duration", s.Duration, "how long to work at most; with --records and without it until all is done")
		flags.Float64Var(&s.Rate, "rate", s.Rate, "records a second that are claimed in all; 0 is as fast as it goes")
		flags.IntVar(&s.Workers, "workers", s.Workers, "how many claim and acknowledge, one claim after the other each")
		flags.IntVar(&s.Batch, "batch", s.Batch, "records that are claimed, and acknowledged, at a time")
	case bench.Group:
		flags.IntVar(&s.Members, "members", s.Members, "how many share the topic")
		flags.IntVar(&s.Joins, "joins", s.Joins, "how often one more joins, and leaves again")
		flags.Uint64Var(&s.Records, "records", s.Records, "write so many before the members join, and none meanwhile")
		flags.DurationVar(&s.Work, "work", s.Work, "with --records: how long a member works on each of them")
		flags.BoolVar(&s.Keyless, "keyless", s.Keyless, "with --records: write them without keys")
	case bench.Secure:
		flags.DurationVar(&s.Duration, "duration", s.Duration, "how long each turn writes")
		flags.IntVar(&s.Alternations, "alternations", s.Alternations, "how often each comparison is made")
		flags.IntVar(&s.Logins, "logins", s.Logins, "bad logins a second")
		flags.IntVar(&s.Writers, "writers", s.Writers, "records under way beside them")
	case bench.Groups:
		flags.DurationVar(&s.Duration, "duration", s.Duration, "how long each turn writes")
		flags.Float64Var(&s.Rate, "rate", s.Rate, "records a second in all; 0 is as fast as it goes")
		flags.IntVar(&s.Groups, "groups", s.Groups, "how many groups, of one member each")
		flags.DurationVar(&s.PollEvery, "poll-every", s.PollEvery, "how often each member polls a record and commits")
		flags.IntVar(&s.Alternations, "alternations", s.Alternations, "how often to write without the groups and then with them")
	case bench.Watch:
		flags.DurationVar(&s.Duration, "duration", s.Duration, "how long to write the key")
		flags.Float64Var(&s.Rate, "rate", s.Rate, "how often a second the key is written")
		flags.IntVar(&s.Subscribers, "subscribers", s.Subscribers, "how many watch one key")
	case bench.Fetch:
		flags.IntVar(&s.Readers, "readers", s.Readers, "how many read everything at the same time")
		flags.Var(sizeOf(&s.ProbeBytes), "probe-bytes", "what each single fetch asks for that is timed")
		flags.IntVar(&s.Probes, "probes", s.Probes, "how many single fetches are timed")
	case bench.Fanout:
		flags.IntVar(&s.Subscribers, "subscribers", s.Subscribers, "how many follow")
		flags.Uint64Var(&s.Ahead, "ahead", s.Ahead, "records that the writer may be ahead of the slowest")
	case bench.Failover:
		flags.BoolVar(&s.Follower, "follower", false, "kill a node that leads nothing")
	case bench.Split:
		flags.IntVar(&s.Splits, "splits", s.Splits, "how often the topic is split")
		flags.BoolVar(&s.Mixed, "mixed", false, "reassign and merge after each split, while a group and a queue read too")
	case bench.Recovery:
		flags.Var(sizeOf(&s.Bytes), "bytes", "how much to write before the kill")
	}
	if is(bench.Fetch, bench.Recovery) {
		flags.BoolVar(&s.Cold, "cold", s.Cold, "drop the files from the page cache before the start (Linux)")
	}
}

// addProducerFlags registers the flags that control batching and compression.
func addProducerFlags(flags *pflag.FlagSet, shape string, s *bench.Settings, f *benchFlags) {
	if shape != bench.Failover {
		flags.BoolVar(&f.unbatched, "unbatched", false, "write one record a request")
	}
	flags.IntVar(&s.InFlight, "in-flight", s.InFlight,
		"requests under way: of each producer, or with --unbatched of all (then 1)")
	flags.Var(sizeOf(&s.BatchBytes), "batch-bytes", "size at which a batch is full")
	flags.DurationVar(&s.Linger, "linger", s.Linger, "how long a batch waits for more records")
	flags.Var(sizeOf(&s.Buffer), "buffer", "bytes that are not acknowledged yet, of all producers together")
	flags.StringVar(&s.Compression, "compression", s.Compression, "none, s2 or zstd")
}

func (a *app) printBenchProgress(what string) { fmt.Fprintf(a.stderr, "quire bench: %s\n", what) }

// bench runs a workload and prints its result. If the run fails after the measurement, the result is printed
// before the error is returned.
func (a *app) bench(ctx context.Context, shape string, s bench.Settings, opts bench.Options) error {
	if opts.Addr == "" {
		program, err := os.Executable()
		if err != nil {
			return status.New(status.Internal, "cannot find the program to start as a broker: %w", err)
		}
		opts.Program, opts.Env = []string{program, "serve"}, withoutSettings(a.environ)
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
		{"p50, p99", us(r.P50) + ", " + us(r.P99)},
		{"p99.9, max", us(r.P999) + ", " + us(r.Max)},
		{"measured", r.Latency},
	}
	if r.CPU != nil {
		rows = append(rows, []string{"broker CPU", us(*r.CPU) + " an operation"})
		rows = append(rows, []string{"broker memory", fmt.Sprintf("%.1f MiB", float64(*r.Memory)/(1<<20))})
		rows = append(rows, []string{"fdatasyncs", number(*r.Fdatasyncs)})
	}
	switch {
	case r.Floor == nil:
	case r.Shape == bench.Fetch:
		rows = append(rows, []string{"floor", fmt.Sprintf("%.1f MiB/s read, checked and sent", r.Floor.Streaming/(1<<20))})
	default:
		floor := fmt.Sprintf("sync of 4 KiB %s, answered %s, loopback %s", us(r.Floor.SyncP50), us(r.Floor.AnsweredP50), us(r.Floor.LoopbackP50))
		if r.Floor.FlushBytes > 0 {
			floor += fmt.Sprintf(", %.1f MiB/s by %d bytes, %.1f received", r.Floor.Growing/(1<<20), r.Floor.FlushBytes, r.Floor.Received/(1<<20))
		}
		rows = append(rows, []string{"floor", floor})
		if r.Floor.AnsweredRate > 0 {
			rows = append(rows, []string{"least server", fmt.Sprintf("%.0f a second; this is %.2f of it", r.Floor.AnsweredRate, *r.RateToAnswered)})
		}
		if r.Floor.AnsweredWrites > 0 {
			rows = append(rows, []string{"its writes", fmt.Sprintf("%.0f a second; this is %.2f of it", r.Floor.AnsweredWrites, *r.WritesToAnswered)})
		}
	}
	if t := r.SplitTimes; t != nil {
		rows = append(rows,
			[]string{"splits", fmt.Sprintf("%d, p50 %s, p99 %s", t.Splits, us(t.SplitP50), us(t.SplitP99))},
			[]string{"pause of writers", fmt.Sprintf("p50 %s, p99 %s, max %s",
				us(t.WriterPauseP50), us(t.WriterPauseP99), us(t.WriterPauseMax))},
			[]string{"pause of a reader", fmt.Sprintf("p50 %s, p99 %s, max %s",
				us(t.ReaderPauseP50), us(t.ReaderPauseP99), us(t.ReaderPauseMax))})
	}
	if t := r.SplitTimes; t != nil && t.Changes > 0 {
		rows = append(rows,
			[]string{"pause of a group", fmt.Sprintf("p50 %s, p99 %s, max %s", us(t.GroupPauseP50), us(t.GroupPauseP99), us(t.GroupPauseMax))},
			[]string{"pause of a queue", fmt.Sprintf("p50 %s, p99 %s, max %s", us(t.QueuePauseP50), us(t.QueuePauseP99), us(t.QueuePauseMax))},
			[]string{"changes", fmt.Sprintf("%d splits, reassignments and merges", t.Changes)})
	}
	if t := r.FailoverTimes; t != nil {
		rows = append(rows, []string{"first new record", fmt.Sprintf("p50 %s, p99 %s, max %s after the kill of the %s",
			us(t.FirstP50), us(t.FirstP99), us(t.FirstMax), t.Killed)})
	}
	if t := r.KeyedTimes; t != nil {
		rows = append(rows, []string{"writes", fmt.Sprintf("%.0f a second, p50 %s, p99 %s, max %s",
			t.WritesPerSecond, us(t.WriteP50), us(t.WriteP99), us(t.WriteMax))})
	}
	if t := r.QueueTimes; t != nil {
		rows = append(rows, []string{"claims", fmt.Sprintf("p50 %s, p99 %s, max %s", us(t.ClaimP50), us(t.ClaimP99), us(t.ClaimMax))},
			[]string{"left in the queue", number(t.Left)})
	}
	if t := r.GroupTimes; t != nil {
		rows = append(rows,
			[]string{"commits", fmt.Sprintf("p50 %s, p99 %s, max %s", us(t.CommitP50), us(t.CommitP99), us(t.CommitMax))},
			[]string{"joins", fmt.Sprintf("%d, settled after p50 %s, max %s", t.Joins, us(t.SettleP50), us(t.SettleMax))},
			[]string{"polls meanwhile", fmt.Sprintf("%d of members that keep their shares, p50 %s, p99 %s, max %s",
				t.KeptPolls, us(t.KeptP50), us(t.KeptP99), us(t.KeptMax))})
	}
	if t := r.BacklogTimes; t != nil {
		rows = append(rows,
			[]string{"of one member", fmt.Sprintf("%.2f times %.0f a second, in the first second %.2f times", t.Speedup, t.One, t.FirstSecond)},
			[]string{"all had records", "after " + us(t.Started)})
	}
	if t := r.GroupsTimes; t != nil {
		rows = append(rows,
			[]string{"without groups", fmt.Sprintf("%.0f a second; with them %.2f of that (%.2f to %.2f)",
				t.Without, t.Ratio.Median, t.Ratio.Min, t.Ratio.Max)},
			[]string{"polls of groups", "p50 " + us(t.PollP50) + ", p99 " + us(t.PollP99)},
			[]string{"commits of groups", "p50 " + us(t.CommitP50) + ", p99 " + us(t.CommitP99)})
		if t.Least.Median > 0 {
			rows = append(rows, []string{"least server", fmt.Sprintf("beside it, with as many requests, %.2f of the rate without groups (%.2f to %.2f)",
				t.Least.Median, t.Least.Min, t.Least.Max)})
		}
	}
	if t := r.WatchTimes; t != nil {
		rows = append(rows, []string{"told all values", us(t.Join)})
	}
	if t := r.VnodeTimes; t != nil {
		both := func(before, growing bench.Quantiles) string {
			return fmt.Sprintf("%s with one vnode, %s while they grow: %.2f times", us(before.P99), us(growing.P99), growing.P99/before.P99)
		}
		rows = append(rows, []string{"growth", us(t.Growth)}, []string{"produce, p99", both(t.Before.Produce, t.Growing.Produce)},
			[]string{"fetch, p99", both(t.Before.Fetch, t.Growing.Fetch)}, []string{"create, p99", both(t.Before.Create, t.Growing.Create)})
	}
	if t := r.SecureTimes; t != nil {
		spread := func(s bench.Spread, unit string) string {
			return fmt.Sprintf("%.2f %s (%.2f to %.2f)", s.Median, unit, s.Min, s.Max)
		}
		rows = append(rows, []string{"batches", spread(t.Batches, "of the rate without TLS")},
			[]string{"lone record, p50", spread(t.LoneRecord, "us more")},
			[]string{"bad logins", fmt.Sprintf("%.0f a second: p99 of writers %.2f times", t.Refused, t.Refusals)},
			[]string{"least server", fmt.Sprintf("when it refuses them: %.2f times", t.LeastRefusals)})
	}
	if t := r.TopicsTimes; t != nil {
		rows = append(rows,
			[]string{"requests, p99", fmt.Sprintf("create %s, describe %s, list a page %s", us(t.CreateP99), us(t.DescribeP99), us(t.ListP99))},
			[]string{"at rest", fmt.Sprintf("%.1f%% of a core; %.1f MiB when all were just written", 100*t.Idle, float64(t.BusyMemory)/(1<<20))},
			[]string{"next start", fmt.Sprintf("%s after a stop, %s after kill -9, then %.1f MiB", us(t.Stopped), us(t.Killed), float64(t.StartMemory)/(1<<20))})
	}
	if t := r.RecoveryTimes; t != nil {
		rows = append(rows, []string{"ready, first record", us(t.Ready) + ", " + us(t.First)})
	}
	verified := "no"
	if r.Verified {
		verified = "all records, compared in order"
		if r.Shape == bench.Queue {
			verified = "all records, each handed out once"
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
		err = fmt.Errorf("%q is too much", text)
	}
	if err == nil {
		*s.to = T(n)
	}
	return err
}

func (s *size[T]) Type() string { return "size" }
