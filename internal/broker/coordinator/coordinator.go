// Package coordinator serves consumer groups and queues. It routes each request to the broker that owns the group or
// queue, and spreads that work over the brokers.
//
// The state of each group or queue is the value of a key in an internal cache (a state store). The broker that leads
// the key's range is the coordinator, and other brokers forward requests to it. A cluster has one store per
// node, over which the groups and queues are spread. A busy queue is sharded into parts, each with its own coordinator.
//
// Each of these packages imports only those above it:
//
//	coord      the lifetime, timeouts and errors that all of them share
//	backlog    measuring the lag of a cursor
//	trend      the last hour of those measurements
//	directory  finding a stored state
//	session    owning a stored state: takeover, fenced writes and handover
//	txn        transactions
//	groups     the sessions of consumer groups
//	queues     the sessions of queues, and routing to their shards
//
// Package kafkagroups, beside the last two, has the sessions of the consumer groups of Kafka clients.
package coordinator

import (
	"cmp"
	"context"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator/backlog"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/coordinator/directory"
	"github.com/quirelog/quire/internal/broker/coordinator/groups"
	"github.com/quirelog/quire/internal/broker/coordinator/kafkagroups"
	"github.com/quirelog/quire/internal/broker/coordinator/queues"
	"github.com/quirelog/quire/internal/broker/coordinator/session"
	"github.com/quirelog/quire/internal/broker/coordinator/txn"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/queuesettings"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/record"
)

// Config configures a Coordinator. Zero fields take their defaults.
type Config struct {
	// SweepEvery is how often to remove the groups and queues of deleted topics, and to check for ranges that
	// can be merged again after an older release split them for consumer groups. Default 1 min.
	SweepEvery time.Duration
	// SparseFor delays the merging of ranges that an older release split to give each group member its own.
	// They are merged once the topic has had more ranges than its groups need for this long. Default 1 h.
	SparseFor time.Duration
	// MaintenanceEvery is how often leases and sessions are expired and unsaved state, such as attempt counts,
	// is written. Default 1 s.
	MaintenanceEvery time.Duration
	// ReadAheadBytes limits the memory of the prefetched records of all queues. One queue may use an eighth of
	// it. At the limit, a queue reads only on demand. Default 64 MiB.
	ReadAheadBytes int64
	// KafkaGroupBytes limits the memory of the loaded Kafka groups. Default 64 MiB.
	KafkaGroupBytes int64
	// HistoryBytes limits the memory for the last hour of the groups and queues. Default 8 MiB.
	HistoryBytes int64
	// RestAfter is how long a queue must be idle before it releases its prefetched records. Default 10 s.
	RestAfter time.Duration
	// MaxLine limits how many unacknowledged records with the same key an ordered queue holds in memory.
	// Further records of the key are read later, so that its backlog does not block other keys. Default 100.
	MaxLine int
	// MaxStored is the size above which a dead letter or delayed record is stored as two entries, with the
	// record's value under a separate key. The default and maximum is record.MaxValueBound.
	MaxStored int
	// MaxSortedLetters is how many dead letters one scan puts in time order. Default 65,536.
	MaxSortedLetters int
	// MinBaseBytes is the size from which the state of a group or queue is stored as a delta from an earlier snapshot,
	// called its base. Default 8 KiB.
	MinBaseBytes int
	// BusyFor is how long a queue must be busy before it is sharded. Default 10 s.
	BusyFor time.Duration
	// MaxReaders limits the number of consumer groups per topic and, separately, the number of queues and the number of
	// Kafka groups per tenant. Default 10,000.
	MaxReaders int
	// MaxWaiting limits the long polls for one group or queue through this broker. Default 20,000.
	MaxWaiting int
	// Quotas limits the storage of dead letters and delayed records. Default: no limit.
	Quotas Quotas
	// OnLimit, if not nil, is called with the name of a limit of Kafka groups whenever a request is rejected at it.
	OnLimit func(name string)
	// ResolveKafkaTxn, if not nil, is called for the transactions that stay open in a Kafka group.
	ResolveKafkaTxn kafkagroups.Resolver
}

func (cfg Config) withDefaults() Config {
	cfg.SweepEvery = cmp.Or(cfg.SweepEvery, time.Minute)
	cfg.SparseFor = cmp.Or(cfg.SparseFor, time.Hour)
	cfg.MaintenanceEvery = cmp.Or(cfg.MaintenanceEvery, time.Second)
	cfg.ReadAheadBytes = cmp.Or(cfg.ReadAheadBytes, 64<<20)
	cfg.RestAfter = cmp.Or(cfg.RestAfter, 10*time.Second)
	cfg.MaxLine = cmp.Or(cfg.MaxLine, 100)
	cfg.MaxSortedLetters = cmp.Or(cfg.MaxSortedLetters, 1<<16)
	cfg.MaxStored = cmp.Or(cfg.MaxStored, record.MaxValueBound)
	cfg.MinBaseBytes = cmp.Or(cfg.MinBaseBytes, 8<<10)
	cfg.BusyFor = cmp.Or(cfg.BusyFor, 10*time.Second)
	cfg.MaxReaders = cmp.Or(cfg.MaxReaders, queuesettings.MaxQueues)
	cfg.MaxWaiting = cmp.Or(cfg.MaxWaiting, 20_000)
	cfg.KafkaGroupBytes = cmp.Or(cfg.KafkaGroupBytes, 64<<20)
	cfg.HistoryBytes = cmp.Or(cfg.HistoryBytes, 8<<20)
	if cfg.OnLimit == nil {
		cfg.OnLimit = func(string) {}
	}
	if cfg.Quotas == nil {
		cfg.Quotas = noQuotas{}
	}
	return cfg
}

// Coordinator serves the group and queue requests of one broker. It is safe for concurrent use.
type Coordinator struct {
	cfg      Config
	b        Broker
	env      *coord.Env
	dir      *directory.Directory
	sessions *session.Table
	relays   *txn.Relays
	backlog  *backlog.Meter
	groups   *groups.Service
	queues   *queues.Service
	kafka    *kafkagroups.Service
	history  *historian
	// services holds the implementation of each kind of session that belongs to a topic.
	services map[directory.Kind]service
	waits    waitLimit
	sweeper  sweeper
}

// service implements one kind of session, and decodes its stored states for brokers that do not own them.
type service interface {
	session.Service
	// Position returns how far a stored state has read its topic.
	Position(ctx context.Context, key, state []byte) (backlog.Position, error)
	// Holds returns the cursors and the single records that retention must keep for a stored state.
	Holds(ctx context.Context, key, state []byte) ([]cursors.Cursor, []keyindex.Place, error)
	// ResolveReset returns the cursor to which a reset moves a session.
	ResolveReset(ctx context.Context, topic string, start *quirev1.Start) (cursors.Cursor, error)
}

// New returns a coordinator that uses b only for its logger and its metrics until the first request or Start.
func New(b Broker, cfg Config) *Coordinator {
	cfg = cfg.withDefaults()
	c := &Coordinator{cfg: cfg, b: b, backlog: backlog.NewMeter(b)}
	c.waits = waitLimit{max: cfg.MaxWaiting, waiting: map[waitKey]int{}}
	c.env = coord.NewEnv(b.Log(), b.Registry(), cfg.Quotas)
	c.dir = directory.New(c.env, b)
	c.history = newHistorian(c)
	c.sessions = session.NewTable(c.env, b, c.dir, c.history, session.Config{
		MaintenanceEvery: cfg.MaintenanceEvery, MinBaseBytes: cfg.MinBaseBytes, MaxReaders: cfg.MaxReaders,
	})
	// Unfinished transactions may use as much memory as prefetched records, which have a share of the memory budget.
	c.relays = txn.NewRelays(c.env, b, c.dir, c.sessions, txn.Config{
		MaintenanceEvery: cfg.MaintenanceEvery, SweepEvery: cfg.SweepEvery, MaxBytes: cfg.ReadAheadBytes, PartOf: queues.PartOfInput,
	})
	c.groups = groups.NewService(c.env, b, c.dir, c.sessions, c.relays, c.backlog, groups.Config{
		MaintenanceEvery: cfg.MaintenanceEvery, SparseFor: cfg.SparseFor,
	})
	c.queues = queues.NewService(c.env, b, c.dir, c.sessions, c.relays, c.backlog, queues.Config{
		ReadAheadBytes: cfg.ReadAheadBytes, MaxLine: cfg.MaxLine, MaxStored: cfg.MaxStored, RestAfter: cfg.RestAfter, BusyFor: cfg.BusyFor,
		MaxSortedLetters: cfg.MaxSortedLetters,
		Retry:            c.Handle,
	})
	c.services = map[directory.Kind]service{directory.Group: c.groups, directory.Queue: c.queues}
	for kind, s := range c.services {
		c.sessions.Register(kind, s)
	}
	c.kafka = kafkagroups.NewService(c.env, b, c.dir, c.sessions, c.backlog, kafkagroups.Config{
		MaintenanceEvery: cfg.MaintenanceEvery, MemoryBytes: cfg.KafkaGroupBytes, OnLimit: cfg.OnLimit, Resolve: cfg.ResolveKafkaTxn,
	})
	c.sessions.Register(directory.KafkaGroup, c.kafka)
	c.sweeper = sweeper{
		env: c.env, b: b, dir: c.dir, relays: c.relays, queues: c.queues, services: c.services, sweepKafka: c.sweepKafkaGroups,
		sweeping: make(chan struct{}, 1),
	}
	c.env.Registry.MustRegister(newBacklogCollector(c), newKafkaLagCollector(c))
	return c
}

// Start starts the background goroutines. The broker's topics must be running, and must not stop before Close.
func (c *Coordinator) Start() {
	c.env.Go(c.relays.Run)
	c.env.Go(c.sessions.Run)
	c.env.Go(c.kafka.Run)
	c.env.Go(c.history.run)
	c.env.Go(c.maintainTopics)
	c.env.Go(c.placementLoop)
	c.env.Go(c.spreadLoop)
}

// Close writes unsaved state, cancels waiting requests and stops the background goroutines. It is idempotent.
func (c *Coordinator) Close() {
	c.sessions.SaveUnsaved()
	c.env.Close()
}

// Abort ends the retries of all state writes, and so releases the requests that perform one. Close must still be called.
func (c *Coordinator) Abort() { c.env.Cancel() }

// HandOver transfers all groups and queues of this broker to other brokers; see session.Table.HandOver.
func (c *Coordinator) HandOver(ctx context.Context, move func(context.Context)) {
	c.sessions.HandOver(ctx, func(int) bool { return true }, move)
}

// StopLoading makes this broker coordinate no further group or queue; see session.Table.StopLoading.
func (c *Coordinator) StopLoading() { c.sessions.StopLoading() }

// ReadAheadBytes returns the memory that is counted against Config.ReadAheadBytes.
func (c *Coordinator) ReadAheadBytes() int64 { return c.queues.ReadAheadBytes() }

// Quotas enforces storage quotas on the data that a coordinator stores for a topic.
type Quotas = coord.Quotas

// noQuotas implements Quotas by allowing everything.
type noQuotas struct{}

func (noQuotas) ReserveStorage(context.Context, string, int, bool) error { return nil }

// AskRelays sends a request to the relay of every state store; see txn.Relays.AskAll.
func (c *Coordinator) AskRelays(ctx context.Context, pauseMs *uint32) ([]*peerpb.RelayResponse, error) {
	return c.relays.AskAll(ctx, pauseMs)
}

// RescueOpenJobs copies the open jobs of queues that compaction is about to remove from the log. It implements topics.RescueFunc.
func (c *Coordinator) RescueOpenJobs(ctx context.Context, topic ident.TopicID, before keyindex.Place) error {
	return c.queues.RescueOpenJobs(ctx, topic, before)
}

// RetentionHolds returns the cursors of a topic's groups and queues, and the locations of the queues'
// unacknowledged records, so that retention can keep the data that they need. It uses the stored states, which
// may hold back more than is necessary.
func (c *Coordinator) RetentionHolds(ctx context.Context, topic ident.TopicID) (behind []cursors.Cursor, open []keyindex.Place, err error) {
	for _, kind := range directory.Kinds() {
		err := c.dir.ScanStates(ctx, directory.PrefixOf(kind, topic), func(key, state []byte) error {
			at, places, err := c.services[kind].Holds(ctx, key, state)
			behind, open = append(behind, at...), append(open, places...)
			return err
		})
		if err != nil {
			return nil, nil, err
		}
	}
	kafka, err := c.kafka.Holds(ctx, topic)
	return append(behind, kafka...), open, err
}

// leftoverSweeps is the number of Config.SweepEvery intervals between two runs of RemoveLeftovers. With the default
// interval of a minute, the runs are statestore.LeftoverLifetime apart.
const leftoverSweeps = int(statestore.LeftoverLifetime / time.Minute)

// maintainTopics periodically drops the routing state of idle sharded queues, removes the groups and queues of
// deleted topics, and merges ranges that older releases split for consumer groups.
func (c *Coordinator) maintainTopics() {
	sparse := map[ident.TopicID]time.Time{}
	var leftovers directory.Leftovers
	for sweeps := 1; c.env.Await(c.env.Ctx, nil, c.cfg.SweepEvery) == nil; sweeps++ {
		if sweeps%leftoverSweeps == 0 {
			var err error
			if leftovers, err = c.dir.RemoveLeftovers(leftovers); err != nil && c.env.Ctx.Err() == nil {
				c.env.Log.Warn("failed to remove old copies of moved groups and queues", "err", err)
			}
		}
		c.dir.ForgetHints()
		c.queues.ForgetRoutes()
		c.sessions.ForgetCounts()
		if err := c.sweeper.sweepExclusively(c.env.Ctx); err != nil && c.env.Ctx.Err() == nil {
			c.env.Log.Warn("failed to remove groups and queues of deleted topics", "err", err)
		}
		if sweeps%kafkaSweeps == 0 {
			if err := c.sweeper.expireKafkaGroups(); err != nil && c.env.Ctx.Err() == nil {
				c.env.Log.Warn("failed to remove expired offsets of Kafka groups", "err", err)
			}
		}
		if err := c.groups.MergeSplits(sparse); err != nil && c.env.Ctx.Err() == nil {
			c.env.Log.Warn("failed to merge topic that was split for a consumer group", "err", err)
		}
	}
}
