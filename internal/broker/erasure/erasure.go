// Package erasure removes deleted data from the disks of all nodes, within a deadline and on request.
//
// A deletion makes data unreadable, but leaves its bytes in three places, which an erasure clears in order:
//
//  1. Sweep: the state stores hold copies of a deleted topic's records, such as dead letters. Their keys are deleted.
//  2. Compact: the logs of caches, counters and Redis streams hold deleted and overwritten values. So do the state stores, which
//     are caches. The live data is copied, and the old segments are dropped from the catalog.
//  3. Wipe: each node deletes the files of dropped segments, and zeroes the copies in its journal.
//
// No progress is stored. When a record became obsolete follows from the log, so every leader knows it, and a new process assumes
// that a sweep and a wipe are due. Restarts and failovers therefore cannot postpone an erasure.
//
// For the deadline, each node takes the steps on its own timer. For a request, one node has all nodes finish each step before the
// next begins.
//
// The erasure of keys from a log is stored in the catalog. Package rewrite removes the records from the log. The control plane's leader
// then has the queues delete their copies, takes the three steps for the state stores, and clears the bucket; see completer.
package erasure

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/broker/redisstreams"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/broker/tier"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/controlplane"
	"github.com/quirelog/quire/internal/storage"
)

// Config configures an Eraser. Only Tier, Stuck and Deadline are optional.
type Config struct {
	Self     ident.StoreID
	Control  *controlplane.Control
	Topics   *topics.Manager
	Members  *membership.Members
	Clock    *membership.Clock
	Store    *storage.Store
	RPC      *rpc.Endpoint
	Log      *slog.Logger
	Registry prometheus.Registerer
	// Standalone is set on a single-node broker.
	Standalone bool
	// Tier is nil if the broker has no bucket.
	Tier *tier.Tier
	// PurgeManifests reports whether the bucket's recovery manifests have no data from before a time, and otherwise works towards that.
	PurgeManifests func(ctx context.Context, before ident.Timestamp) (done bool, err error)
	Queues         Queues
	// Stuck describes a rewrite of segments that keeps failing on this node, or returns "".
	Stuck func() string
	// Context is done when the node is closed. Go runs f in a goroutine that the node waits for, or returns false if it is closed.
	Context context.Context
	Go      func(f func()) bool
	// Sweep deletes what the state stores hold for deleted topics, and reports whether this node is the one to do that.
	Sweep func(context.Context) (swept bool, err error)
	// Streams reads and writes the logs of Redis streams.
	Streams redisstreams.Broker
	// Deadline is the time within which deleted data leaves the disks. Default 24 h.
	Deadline time.Duration
}

// Queues is the part of coordinator.Coordinator that an erasure of keys needs.
type Queues interface {
	// AwaitTransactions returns once the topic has the records of all transactions that were committed before the call.
	AwaitTransactions(ctx context.Context, topic ident.TopicID) error
	// EraseCopies deletes the queues' copies of the records that the erasures up to a number cover.
	EraseCopies(ctx context.Context, topic ident.TopicID, through uint64) error
}

// The timers are fractions of the deadline. With the default, data waits at most an hour for a sweep, 16 hours until it is
// due, and an hour for a wipe, which leaves about six hours for compaction. Waiting that long limits how often a large cache is copied.

// checkInterval is the time from the start to the first check for due data, and between two checks: 5 minutes.
func (c *Config) checkInterval() time.Duration { return c.Deadline / 288 }

// wipeInterval is the time between two sweeps or wipes: an hour.
func (c *Config) wipeInterval() time.Duration { return c.Deadline / 24 }

// dueAge is how long a record may be obsolete before it is compacted away: 16 hours.
func (c *Config) dueAge() time.Duration { return c.Deadline / 3 * 2 }

// lateAge is the age of an obsolete record from which the node reports a delay: 20 hours.
func (c *Config) lateAge() time.Duration { return c.Deadline / 6 * 5 }

// Eraser erases the deleted data of one node, and serves the requests to do so on all nodes. It is safe for concurrent use.
type Eraser struct {
	cfg Config
	// ctx is done when the node is closed.
	ctx       context.Context
	topics    candidates
	streams   streamEraser
	delays    delays
	completer *completer
	// counts has an element for each CountKeys that is reading.
	counts chan struct{}

	mu sync.Mutex
	// wipe and keyWipe are the latest wipes that were requested for deleted data and for keys.
	wipe, keyWipe *wipeJob
}

// New returns an eraser that takes the steps which other nodes request.
func New(cfg Config) *Eraser {
	cfg.Deadline = cmp.Or(cfg.Deadline, 24*time.Hour)
	e := &Eraser{cfg: cfg, ctx: cfg.Context, counts: make(chan struct{}, maxCounts)}
	e.completer, e.delays.rewriting = newCompleter(e), cfg.Stuck
	rpc.ErasureReport.Handle(cfg.RPC, e.completer.handleReport)
	e.streams.cfg = &e.cfg
	rpc.EraseStep.HandleWithPayload(cfg.RPC, e.step)
	cfg.Registry.MustRegister(e.delays.gauge())
	return e
}

// Start starts the loops that keep the deadline and complete the erasures of keys. They run until the node is closed.
func (e *Eraser) Start() {
	e.cfg.Go(e.sweepLoop)
	e.cfg.Go(e.compactLoop)
	e.cfg.Go(e.wipeLoop)
	e.cfg.Go(e.completer.run)
}

// Delay returns why the node may miss the deadline, or "".
func (e *Eraser) Delay() string { return e.delays.reason() }

// UseStreams makes the eraser share the Redis server's cache of streams, so that no stream is in memory twice.
func (e *Eraser) UseStreams(s *redisstreams.Store) { e.streams.use(s) }

// pause sleeps, and reports whether the node is still open.
func (e *Eraser) pause(d time.Duration) bool {
	tasks.Pause(e.ctx, d)
	return e.ctx.Err() == nil
}

// workPollInterval is how often compactLoop starts more work while some is in progress.
const workPollInterval = time.Second

// compactLoop compacts the ranges that this node leads once their obsolete records are due.
func (e *Eraser) compactLoop() {
	for next := time.Now().Add(e.cfg.checkInterval()); e.pause(time.Until(next)); {
		next = time.Now().Add(e.cfg.checkInterval())
		cutoff := e.cfg.Clock.Timestamp().Add(-e.cfg.dueAge())
		p := e.compact(cutoff, false)
		for p.working > 0 && time.Now().Before(next) && e.pause(workPollInterval) {
			p = e.compact(cutoff, false)
		}
		e.warn("failed to compact deleted records away; retrying", p.failure)
		if p.pending() != "" {
			p = e.compact(e.cfg.Clock.Timestamp().Add(-e.cfg.lateAge()), false)
		}
		e.delays.set(compacting, p.pending())
	}
}

// sweepLoop sweeps the state stores after topics were deleted or trimmed. A sweep stays due until this node has done it,
// because the duty can pass to it from a node that has not.
func (e *Eraser) sweepLoop() {
	// A queue can store a copy just after its topic was swept, so each deletion is followed by two sweeps.
	const sweepsPerDeletion = 2
	for due, wait := 0, e.cfg.checkInterval(); e.pause(wait); {
		if wait = e.cfg.checkInterval(); e.topics.takeRemovals(e.cfg.Control) {
			due = sweepsPerDeletion
		}
		if due == 0 {
			continue
		}
		ctx, cancel := context.WithTimeout(e.ctx, jobTimeout)
		swept, err := e.cfg.Sweep(ctx)
		if cancel(); swept {
			due, wait = due-1, e.cfg.wipeInterval()
		}
		e.delays.attempted(sweeping, err)
		e.warn("failed to delete the copies of deleted records; retrying", err)
	}
}

// wipeLoop wipes the store, which does nothing unless segments were deleted.
func (e *Eraser) wipeLoop() {
	for wait := e.cfg.checkInterval(); e.pause(wait); {
		ctx, cancel := context.WithTimeout(e.ctx, jobTimeout)
		err := e.cfg.Store.Wipe(ctx)
		if cancel(); err == nil {
			wait = e.cfg.wipeInterval()
		} else {
			wait = e.cfg.checkInterval()
		}
		e.delays.attempted(wiping, err)
		e.warn("failed to wipe deleted records from the data directory; retrying", err)
	}
}

// jobTimeout limits a sweep or a wipe. The next attempt continues where it stopped.
const jobTimeout = 10 * time.Minute

// warn logs err, unless it is nil or the node is closing.
func (e *Eraser) warn(message string, err error) {
	if err != nil && e.ctx.Err() == nil {
		e.cfg.Log.Warn(message, "err", err)
	}
}
