package bench

import (
	"cmp"
	"math"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/cli/delay"
	"github.com/quirelog/quire/internal/cli/devcluster"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// The names of the workloads.
const (
	Produce  = "produce"
	Fetch    = "fetch"
	Fanout   = "fanout"
	Recovery = "recovery"
	Split    = "split"
	Failover = "failover"
	Cache    = "cache"
	Counter  = "counter"
	Watch    = "watch"
	Rebuild  = "rebuild"
	Queue    = "queue"
	Group    = "group"
	Groups   = "groups"
	Topics   = "topics"
	Vnodes   = "vnodes"
	Secure   = "secure"
)

// Settings holds the parameters of a run. They are all included in its result.
type Settings struct {
	// Payload is the size of each value. Keys is how many distinct keys there
	// are, of KeySize bytes, drawn uniformly.
	Payload int `json:"payload_bytes"`
	Keys    int `json:"keys"`
	KeySize int `json:"key_bytes"`
	// Topics is the number of topics, which are written concurrently.
	Topics int `json:"topics"`
	// Ranges is the number of ranges that each topic is split into before the run.
	Ranges int `json:"ranges"`
	// Records is the number of records to write, or 0 to write for Duration.
	Records  uint64        `json:"records"`
	Duration time.Duration `json:"-"`
	Seconds  float64       `json:"duration_seconds"`
	// Rate limits the records written or claimed per second; 0 means unlimited. With a rate, latency is
	// measured from each operation's scheduled time.
	Rate float64 `json:"rate_per_second"`

	// Connections is how many connections the writers share.
	Connections int `json:"connections"`
	// Batched sends records through a client.Producer. Otherwise each record is a separate request.
	Batched bool `json:"batched"`
	// InFlight is the number of concurrent requests: in total if unbatched, and per producer if batched.
	InFlight int `json:"in_flight"`
	// BatchBytes, Linger and Buffer configure the producers. Buffer is the total for all of them.
	BatchBytes  int           `json:"batch_bytes"`
	Linger      time.Duration `json:"-"`
	LingerUS    float64       `json:"linger_us"`
	Buffer      int           `json:"buffer_bytes"`
	Compression string        `json:"compression"`

	// Readers is the number of concurrent readers of the whole topic.
	Readers int `json:"readers,omitempty"`
	// Subscribers is the number of subscribers at the tail. Ahead is the number of records by which the writer
	// may lead the slowest one.
	Subscribers int    `json:"subscribers,omitempty"`
	Ahead       uint64 `json:"ahead,omitempty"`
	// Writers is the number of concurrent cache or counter writes. InFlight then applies to reads.
	Writers int `json:"writers,omitempty"`
	// Workers is the number of queue consumers, and Batch the records per claim.
	Workers int `json:"workers,omitempty"`
	Batch   int `json:"batch,omitempty"`
	// Retries is the number of jobs that wait for a retry while the queue is measured.
	Retries uint64 `json:"retries,omitempty"`
	// MemoryBudget is the setting memory of the brokers that the benchmark starts, or empty for their default.
	MemoryBudget string `json:"memory_budget,omitempty"`
	// Direct connects the workers to the node that coordinates the queue, if the benchmark starts a cluster.
	Direct bool `json:"direct,omitempty"`
	// Prefetch makes each worker claim its next records while it acknowledges the previous ones.
	Prefetch bool `json:"prefetch,omitempty"`
	// Typed makes each worker a jobs.Worker that runs Batch handlers at a time.
	Typed bool `json:"typed,omitempty"`
	// Members is the size of the consumer group, and Joins is how many times an extra member joins it.
	Members int `json:"members,omitempty"`
	Joins   int `json:"joins,omitempty"`
	// Work is the simulated processing time per record of a backlog.
	Work   time.Duration `json:"-"`
	WorkUS float64       `json:"work_us,omitempty"`
	// Keyless writes records without keys.
	Keyless bool `json:"keyless,omitempty"`
	// Groups is the number of single-member groups, each of which polls and commits once per PollEvery.
	// Alternations is the number of rounds that compare writing with and without them.
	Groups       int           `json:"groups,omitempty"`
	PollEvery    time.Duration `json:"-"`
	PollEveryUS  float64       `json:"poll_every_us,omitempty"`
	Alternations int           `json:"alternations,omitempty"`
	// Logins is the rate of failed logins per second, sent while Writers writers are running.
	Logins int `json:"logins,omitempty"`
	// Splits is the number of times the topic is split.
	Splits int `json:"splits,omitempty"`
	// Mixed makes the split workload follow each range split with a replica reassignment and a merge. It also
	// adds a consumer group and a queue as readers.
	Mixed bool `json:"mixed,omitempty"`
	// Probes is the number of individually timed fetches, and ProbeBytes is the size limit of each.
	ProbeBytes int `json:"probe_bytes,omitempty"`
	Probes     int `json:"probes,omitempty"`
	// Bytes is the amount of data to write before the kill in the recovery workload.
	Bytes int64 `json:"bytes,omitempty"`
	// Cold drops the data files from the page cache before they are read.
	Cold bool `json:"cold"`

	// Fsync is the fsync setting of the topics.
	Fsync string `json:"fsync"`
	// Verify reads back and checks all records.
	Verify bool   `json:"verify"`
	Seed   uint64 `json:"seed"`
	// Nodes is the number of brokers to start. More than one form a cluster.
	Nodes int `json:"nodes"`
	// NetworkDelay is the round-trip time added to all connections to the brokers. SyncDelay is the time added to
	// each of their syncs, by the command in Options.Program (see BrokerCommand).
	NetworkDelay   time.Duration `json:"-"`
	NetworkDelayUS float64       `json:"network_delay_us,omitempty"`
	SyncDelay      time.Duration `json:"-"`
	SyncDelayUS    float64       `json:"sync_delay_us,omitempty"`
	// Follower makes the failover workload measure the topics of which the killed node is a follower.
	Follower bool `json:"follower,omitempty"`
	// OwnBroker is set if the run started its own broker.
	OwnBroker bool `json:"own_broker"`
}

// Defaults returns the default settings of a workload. Seed is left at zero for the caller to choose.
func Defaults(shape string) Settings {
	s := Settings{
		Nodes: 1, Payload: 256, Keys: 10_000, Topics: 1, Ranges: 1, Duration: 5 * time.Second,
		Connections: 1, Batched: true, InFlight: client.DefaultMaxInFlight,
		BatchBytes: client.DefaultBatchBytes, Buffer: client.DefaultMaxBuffered,
		Compression: client.CompressionNone.String(), Fsync: "always", Verify: true,
	}
	if x, err := workloadByName(shape); err == nil && x.defaults != nil {
		x.defaults(&s)
	}
	return s
}

// Upper limits of the settings.
const (
	maxKeys        = 10_000_000
	maxTopics      = 100_000
	maxConnections = 1000
	maxInFlight    = 100_000
	maxReaders     = 1000
	maxSplits      = 10_000
	maxGroups      = 10_000
	maxTurns       = 1000
	maxDuration    = 24 * time.Hour
	maxRecords     = 1 << 36
	maxBytes       = 1 << 42
)

// complete validates the settings and computes the derived ones.
func (s *Settings) complete(x *workload) error {
	s.KeySize = KeySize
	for _, b := range []struct {
		name              string
		value, least, top int64
	}{
		{"payload", int64(s.Payload), MinPayload, record.MaxValue},
		{"keys", int64(s.Keys), 1, maxKeys},
		{"topics", int64(s.Topics), 1, maxTopics},
		{"nodes", int64(s.Nodes), 1, devcluster.MaxNodes},
		{"ranges", int64(s.Ranges), 1, catalog.MaxRanges},
		{"records", int64(min(s.Records, math.MaxInt64)), 0, maxRecords},
		{"retries", int64(min(s.Retries, math.MaxInt64)), 0, maxRecords},
		{"duration", int64(s.Duration), 0, int64(maxDuration)},
		{"connections", int64(s.Connections), 1, maxConnections},
		{"in-flight", int64(s.InFlight), 1, s.topInFlight()},
		{"batch-bytes", int64(s.BatchBytes), 1, client.MaxBatchBytes},
		{"linger", int64(s.Linger), 0, int64(client.MaxLinger)},
		{"buffer", int64(s.Buffer), 1, 1 << 36},
		{"readers", int64(s.Readers), 0, maxReaders},
		{"subscribers", int64(s.Subscribers), 0, maxReaders},
		{"writers", int64(s.Writers), 0, maxInFlight},
		{"workers", int64(s.Workers), 0, maxConnections},
		{"batch", int64(s.Batch), 0, client.MaxClaim},
		{"members", int64(s.Members), 0, maxReaders},
		{"joins", int64(s.Joins), 0, maxSplits},
		{"work", int64(s.Work), 0, int64(maxDuration)},
		{"groups", int64(s.Groups), 0, maxGroups},
		{"poll-every", int64(s.PollEvery), 0, int64(maxDuration)},
		{"alternations", int64(s.Alternations), 0, maxTurns},
		{"logins", int64(s.Logins), 0, maxConnections},
		{"splits", int64(s.Splits), 0, maxSplits},
		{"probe-bytes", int64(s.ProbeBytes), 0, client.MaxFetchBytes},
		{"probes", int64(s.Probes), 0, 1 << 20},
		{"bytes", s.Bytes, 0, maxBytes},
	} {
		if b.value < b.least || b.value > b.top {
			return status.New(status.UsageError, "--%s must be between %d and %d, got %d", b.name, b.least, b.top, b.value)
		}
	}
	if s.MemoryBudget != "" && !s.OwnBroker {
		return status.New(status.UsageError, "--memory applies to the brokers that the benchmark starts, and cannot be used with --addr")
	}
	if _, err := compressionOf(s.Compression); err != nil {
		return err
	}
	if s.Rate < 0 || math.IsNaN(s.Rate) || math.IsInf(s.Rate, 0) {
		return status.New(status.UsageError, "--rate must be a finite, non-negative number of records per second, got %g", s.Rate)
	}
	if err := s.completeDelays(); err != nil {
		return err
	}
	if err := s.completeShape(x); err != nil {
		return err
	}
	s.Seconds, s.LingerUS, s.PollEveryUS, s.WorkUS = s.Duration.Seconds(), micros(s.Linger), micros(s.PollEvery), micros(s.Work)
	return nil
}

func (s *Settings) completeDelays() error {
	if err := cmp.Or(delay.Check("--network-delay", s.NetworkDelay), delay.Check("--sync-delay", s.SyncDelay)); err != nil {
		return err
	}
	if s.delayed() && !s.OwnBroker {
		return status.New(status.UsageError, "--network-delay and --sync-delay apply to the brokers that the benchmark starts, and cannot be used with --addr")
	}
	s.NetworkDelayUS, s.SyncDelayUS = micros(s.NetworkDelay), micros(s.SyncDelay)
	return nil
}

// delayed reports whether the run adds a network or sync delay.
func (s *Settings) delayed() bool { return s.NetworkDelay > 0 || s.SyncDelay > 0 }

func (s *Settings) topInFlight() int64 {
	if s.Batched {
		return client.MaxMaxInFlight
	}
	return maxInFlight
}

func (s *Settings) completeShape(x *workload) error {
	if s.Nodes > 1 && !s.OwnBroker {
		return status.New(status.UsageError, "--nodes starts its own cluster and cannot be used with --addr")
	}
	if err := x.check(s); err != nil {
		return err
	}
	switch x.name {
	case Recovery:
		s.Records = max(uint64(s.Bytes)/uint64(s.Payload+KeySize), uint64(s.Topics))
	case Topics:
		s.Records = uint64(s.Topics)
	case Queue:
		return nil // the queue workload uses both Records and Duration
	}
	if s.Records == 0 && s.Duration == 0 {
		return status.New(status.UsageError, "--records or --duration is required")
	}
	if s.Records > 0 {
		s.Duration = 0
	}
	return nil
}

// plan returns the assignment of workers to topics.
func (s *Settings) plan() Plan {
	if s.Batched {
		return Plan{Workers: max(s.Topics, s.Connections), Topics: s.Topics}
	}
	return Plan{Workers: cmp.Or(s.Writers, s.InFlight), Topics: s.Topics}
}

// weight returns the size of a record's key and value in bytes.
func (s *Settings) weight() float64 { return float64(s.Payload + KeySize) }

// durable reports whether an acknowledged record is synced to disk.
func (s *Settings) durable() bool { return s.Fsync == "always" }

func compressionOf(name string) (client.Compression, error) {
	for _, c := range []client.Compression{client.CompressionNone, client.CompressionS2, client.CompressionZstd} {
		if c.String() == name {
			return c, nil
		}
	}
	return 0, status.New(status.UsageError, "--compression must be none, s2 or zstd, got %q", name)
}

// copies returns the number of replicas of each record.
func (s *Settings) copies() int { return min(max(s.Nodes, 1), catalog.AutoReplicas) }
