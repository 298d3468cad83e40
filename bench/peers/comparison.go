package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"strings"

	"github.com/quirelog/quire/internal/cli/bench"
)

// comparison is one workload at one durability setting, run against Quire and against a competing system (the
// peer) in one of its client modes.
type comparison struct {
	Shape string
	// Fsync is the setting of Quire's topics. The peer's syncs method says what it does in comparison.
	Fsync string
	// Records, if not zero, is the size of a workload that has no duration.
	Records uint64
	// Quire holds the arguments of `quire bench`, and Peer is the equivalent job for the competing system.
	Quire []string
	Peer  peerJob
	// Writes compares the write phase of a key workload instead of the read phase.
	Writes bool
}

// The values of comparison.Fsync.
const (
	fsyncAlways   = "always"
	fsyncInterval = "1s"
	fsyncNever    = "never"
)

func (c comparison) always() bool { return c.Fsync == fsyncAlways }

// Name returns the comparison's name, in the form workload/durability/mode.
func (c comparison) Name() string {
	durability := c.Fsync
	if c.Fsync == fsyncInterval {
		durability = "interval"
	}
	return c.Shape + "/" + durability + "/" + c.Peer.mode()
}

// JetStream's publish modes: one request per message (modeSync), a window of asynchronous messages (modeAsync),
// atomic batches (modeAtomic), and incrementally acknowledged batches (modeFast). Window and batch sizes are the
// ones that were fastest for JetStream on the original benchmark machine.
const (
	modeSync   = "sync"
	modeAsync  = "async"
	modeAtomic = "atomic"
	modeFast   = "fast"
)

// connections is the number of connections that concurrent writers share in each system.
const connections = 4

// comparisons returns all comparisons.
func comparisons() (all []comparison) {
	for _, fsync := range []string{fsyncAlways, fsyncInterval} {
		add := func(shape string, quire string, peer job) {
			all = append(all, comparison{Shape: shape, Fsync: fsync, Quire: strings.Fields(quire), Peer: peer})
		}
		add("one-in-flight", "produce --unbatched --in-flight 1",
			job{Mode: modeSync, Payload: 256, InFlight: 1, Connections: 1})
		add("64-in-flight", fmt.Sprintf("produce --unbatched --in-flight 64 --connections %d", connections),
			job{Mode: modeSync, Payload: 256, InFlight: 64, Connections: connections})
		for _, size := range []struct {
			shape   string
			payload int
		}{{"batched", 256}, {"batched-4k", 4096}} {
			quire := "produce --payload " + strconv.Itoa(size.payload)
			add(size.shape, quire, job{Mode: modeAsync, Payload: size.payload, InFlight: 1024, Connections: 1})
			add(size.shape, quire, job{Mode: modeAtomic, Payload: size.payload, InFlight: 4, Connections: connections})
			add(size.shape, quire, job{Mode: modeFast, Payload: size.payload, Connections: 1})
		}
		// The fan-out writer uses the fastest publish mode for the durability setting.
		writer := job{Mode: modeAsync, Payload: 256, InFlight: 1024, Connections: 1, Ahead: 16_384}
		if fsync == fsyncAlways {
			writer.Mode, writer.InFlight = modeAtomic, 1
		}
		for _, n := range []int{1, 10} {
			writer.Subscribers = n
			add("fanout-"+strconv.Itoa(n), "fanout --subscribers "+strconv.Itoa(n), writer)
		}
	}
	return slices.Concat(all, keyedComparisons(), queueComparisons(), streamComparisons())
}

// modePull is the mode of JetStream queue workers, which use pull consumers.
const modePull = "pull"

// queueComparisons returns the queue workloads, in which eight workers claim and acknowledge 1 or 100 records
// at a time. RabbitMQ's queues sync every write. JetStream's queues are filled with its fastest publish mode.
func queueComparisons() (all []comparison) {
	const workers = 8
	for _, n := range []struct {
		batch   int
		records uint64
	}{{1, 50_000}, {100, 200_000}} {
		shape := "queue-" + strconv.Itoa(n.batch)
		quire := []string{
			"queue", "--connections", strconv.Itoa(connections), "--workers", strconv.Itoa(workers),
			"--batch", strconv.Itoa(n.batch), "--records", strconv.FormatUint(n.records, 10),
		}
		nats := job{
			Mode: modeAtomic, Payload: 256, InFlight: connections, Connections: connections,
			Workers: workers, Batch: n.batch, Records: n.records,
		}
		rabbit := rabbitJob{Payload: 256, Workers: workers, Batch: n.batch, Connections: connections, Records: n.records}
		// JetStream's workers prefetch one batch, and RabbitMQ's do not.
		prefetching := append(slices.Clip(quire), "--prefetch")
		all = append(all,
			comparison{Shape: shape, Fsync: fsyncAlways, Quire: prefetching, Peer: nats},
			comparison{Shape: shape, Fsync: fsyncInterval, Quire: prefetching, Peer: nats},
			comparison{Shape: "typed-" + shape, Fsync: fsyncInterval, Quire: append(slices.Clip(quire), "--typed"), Peer: nats},
			comparison{Shape: shape, Fsync: fsyncAlways, Quire: quire, Peer: rabbit})
	}
	return all
}

// keyedComparisons returns the Redis workloads. They use either 50 connections with 64 concurrent writes and
// then 800 concurrent reads, or one request at a time.
func keyedComparisons() (all []comparison) {
	for _, n := range []struct {
		suffix                         string
		connections, writers, inFlight int
	}{{"", 50, 64, 800}, {"-one", 1, 1, 1}} {
		for _, counters := range []bool{false, true} {
			shape, change, read := "cache", "put", "get"
			if counters {
				shape, change, read = "counter", "add", "get"
			}
			quire := []string{
				shape, "--connections", strconv.Itoa(n.connections), "--writers", strconv.Itoa(n.writers),
				"--in-flight", strconv.Itoa(n.inFlight),
			}
			peer := redisJob{Counters: counters, Payload: 256, Writers: n.writers, InFlight: n.inFlight, Connections: n.connections}
			all = append(all,
				comparison{Shape: shape + "-" + change + n.suffix, Fsync: fsyncAlways, Quire: quire, Peer: peer, Writes: true},
				comparison{Shape: shape + "-" + read + n.suffix, Fsync: fsyncAlways, Quire: quire, Peer: peer})
		}
	}
	return all
}

// quire runs Quire's side of a comparison.
func (c comparison) quire(ctx context.Context, sys systems, s settings, dir string, seed uint64) (r bench.Result, err error) {
	args := append(c.quireArgs(s), "--seed", strconv.FormatUint(seed, 10), "--dir", dir)
	return result(ctx, sys.quire, args...)
}

// quireArgs returns the `quire bench` arguments that are the same for every run.
func (c comparison) quireArgs(s settings) []string {
	args := append([]string{"bench"}, c.Quire...)
	args = append(args, "--floor-time", "100ms") // the other system is the baseline here
	if !c.always() {
		args = append(args, "--fsync", c.Fsync)
	}
	if s.nodes > 1 {
		args = append(args, "--nodes", strconv.Itoa(s.nodes))
	}
	if c.Quire[0] == bench.Queue && !s.spread {
		args = append(args, "--direct")
	}
	if s.networkDelay > 0 {
		args = append(args, "--network-delay", s.networkDelay.String())
	}
	_, keyed := c.Peer.(redisJob)
	if records := cmp.Or(s.records, c.Records); records > 0 && !keyed {
		args = append(args, "--records", strconv.FormatUint(records, 10))
	} else {
		args = append(args, "--duration", s.duration.String())
	}
	return append(args, "--json")
}

// peer runs the competing system's side of a comparison.
func (c comparison) peer(ctx context.Context, sys systems, s settings, dir string, seed uint64) (r bench.Result, err error) {
	text, err := json.Marshal(c.Peer.forRun(runParams{settings: s, systems: sys, always: c.always(), seed: seed, dir: dir}))
	if err != nil {
		return r, err
	}
	return result(ctx, sys.self, c.Peer.system(), string(text))
}

// result runs a benchmark command and decodes its JSON output. A run with errors or unverified data is an
// error.
func result(ctx context.Context, name string, args ...string) (r bench.Result, err error) {
	cmd := exec.CommandContext(ctx, name, args...)
	// Use SIGTERM, so that the benchmark process stops its server before it exits.
	cmd.Cancel = func() error { return cmd.Process.Signal(interrupt) }
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return r, fmt.Errorf("%w: %s", err, strings.TrimSpace(stderr.String()))
	}
	if err := json.Unmarshal(out, &r); err != nil {
		return r, fmt.Errorf("invalid result %q: %w", out, err)
	}
	if r.Errors > 0 || !r.Verified {
		return r, fmt.Errorf("the benchmark run failed: %d errors, data verified: %v", r.Errors, r.Verified)
	}
	return r, nil
}
