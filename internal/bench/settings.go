package bench

import (
	"cmp"
	"math"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/fleet"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// The shapes of load.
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

// Settings say what a run does. All of them are part of its result.
type Settings struct {
	// Payload is the size of each value. Keys is how many distinct keys there
	// are, of KeySize bytes, drawn uniformly.
	Payload int `json:"payload_bytes"`
	Keys    int `json:"keys"`
	KeySize int `json:"key_bytes"`
	// Topics are written all at once.
	Topics int `json:"topics"`
	// Ranges is into how many ranges each topic is split first.
	Ranges int `json:"ranges"`
	// Records is how many are written; 0 is as many as fit into Duration.
	Records  uint64        `json:"records"`
	Duration time.Duration `json:"-"`
	Seconds  float64       `json:"duration_seconds"`
	// Rate bounds the records written, or claimed, a second; 0 is as fast as it goes.
	// Latencies then count from the time at which that was to begin.
	Rate float64 `json:"rate_per_second"`

	// Connections is how many connections the writers share.
	Connections int `json:"connections"`
	// Batched says that client.Producer gathers the records; otherwise each
	// record is a request of its own.
	Batched bool `json:"batched"`
	// InFlight is how many requests are under way: in all if unbatched, for
	// each producer if batched.
	InFlight int `json:"in_flight"`
	// BatchBytes, Linger and Buffer are the producers'; the buffer is that of
	// all of them together.
	BatchBytes  int           `json:"batch_bytes"`
	Linger      time.Duration `json:"-"`
	LingerUS    float64       `json:"linger_us"`
	Buffer      int           `json:"buffer_bytes"`
	Compression string        `json:"compression"`

	// Readers is how many read the whole topic at the same time.
	Readers int `json:"readers,omitempty"`
	// Subscribers is how many follow the tail, and Ahead how many records the
	// writer may be ahead of the slowest of them.
	Subscribers int    `json:"subscribers,omitempty"`
	Ahead       uint64 `json:"ahead,omitempty"`
	// Writers is how many changes of a cache or of counters are under way; InFlight counts
	// the reads.
	Writers int `json:"writers,omitempty"`
	// Workers claim from a queue, each Batch records at a time.
	Workers int `json:"workers,omitempty"`
	Batch   int `json:"batch,omitempty"`
	// Members share a topic as one group, which another one joins Joins times.
	Members int `json:"members,omitempty"`
	Joins   int `json:"joins,omitempty"`
	// Work is how long a member works on each record of those that were there before it joined.
	Work   time.Duration `json:"-"`
	WorkUS float64       `json:"work_us,omitempty"`
	// Keyless has records written without keys.
	Keyless bool `json:"keyless,omitempty"`
	// Groups read a topic, each with a member that polls and commits once in PollEvery. The
	// topic is written so often without them, and as often with them.
	Groups       int           `json:"groups,omitempty"`
	PollEvery    time.Duration `json:"-"`
	PollEveryUS  float64       `json:"poll_every_us,omitempty"`
	Alternations int           `json:"alternations,omitempty"`
	// Logins is how many a second are refused, beside so many Writers.
	Logins int `json:"logins,omitempty"`
	// Splits is how often the topic is split.
	Splits int `json:"splits,omitempty"`
	// Mixed has a reassignment and a merge follow each split, and a group and a queue read along.
	Mixed bool `json:"mixed,omitempty"`
	// ProbeBytes is how much a single fetch asks for when fetches are timed
	// one by one, and Probes how many there are.
	ProbeBytes int `json:"probe_bytes,omitempty"`
	Probes     int `json:"probes,omitempty"`
	// Bytes is how much data a broker has to recover.
	Bytes int64 `json:"bytes,omitempty"`
	// Cold says that the files are dropped from the page cache before they are
	// read.
	Cold bool `json:"cold"`

	// Fsync is the setting of the topics.
	Fsync string `json:"fsync"`
	// Verify says that everything is read back and compared.
	Verify bool   `json:"verify"`
	Seed   uint64 `json:"seed"`
	// Nodes is how many brokers the run starts for itself; more than one are a cluster.
	Nodes int `json:"nodes"`
	// Follower has a node killed that is a leader of nothing.
	Follower bool `json:"follower,omitempty"`
	// OwnBroker says that the run started a broker for itself.
	OwnBroker bool `json:"own_broker"`
}

// Defaults are the settings of a shape of which nothing was said. The seed is
// left out, since each run has another.
func Defaults(shape string) Settings {
	s := Settings{
		Nodes: 1, Payload: 256, Keys: 10_000, Topics: 1, Ranges: 1, Duration: 5 * time.Second,
		Connections: 1, Batched: true, InFlight: client.DefaultMaxInFlight,
		BatchBytes: client.DefaultBatchBytes, Buffer: client.DefaultMaxBuffered,
		Compression: client.CompressionNone.String(), Fsync: "always", Verify: true,
	}
	if x, err := shapeOf(shape); err == nil && x.defaults != nil {
		x.defaults(&s)
	}
	return s
}

// Bounds of what a run may be told.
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

// complete checks the settings and fills in what follows from others.
func (s *Settings) complete(x *shape) error {
	s.KeySize = KeySize
	for _, b := range []struct {
		name              string
		value, least, top int64
	}{
		{"payload", int64(s.Payload), MinPayload, record.MaxValue},
		{"keys", int64(s.Keys), 1, maxKeys},
		{"topics", int64(s.Topics), 1, maxTopics},
		{"nodes", int64(s.Nodes), 1, fleet.MaxNodes},
		{"ranges", int64(s.Ranges), 1, catalog.MaxRanges},
		{"records", int64(min(s.Records, math.MaxInt64)), 0, maxRecords},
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
			return status.New(status.UsageError, "--%s is %d, allowed are %d to %d", b.name, b.value, b.least, b.top)
		}
	}
	if _, err := compressionOf(s.Compression); err != nil {
		return err
	}
	if s.Rate < 0 || math.IsNaN(s.Rate) || math.IsInf(s.Rate, 0) {
		return status.New(status.UsageError, "--rate is %g; it is how many records a second, or 0", s.Rate)
	}
	if err := s.completeShape(x); err != nil {
		return err
	}
	s.Seconds, s.LingerUS, s.PollEveryUS, s.WorkUS = s.Duration.Seconds(), micros(s.Linger), micros(s.PollEvery), micros(s.Work)
	return nil
}

func (s *Settings) topInFlight() int64 {
	if s.Batched {
		return client.MaxMaxInFlight
	}
	return maxInFlight
}

func (s *Settings) completeShape(x *shape) error {
	if s.Nodes > 1 && !s.OwnBroker {
		return status.New(status.UsageError, "--nodes starts a cluster, so it goes without --addr")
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
		return nil // it has both records and a duration
	}
	if s.Records == 0 && s.Duration == 0 {
		return status.New(status.UsageError, "say how much to write, with --records or --duration")
	}
	if s.Records > 0 {
		s.Duration = 0
	}
	return nil
}

// plan is who writes where.
func (s *Settings) plan() Plan {
	if s.Batched {
		return Plan{Workers: max(s.Topics, s.Connections), Topics: s.Topics}
	}
	return Plan{Workers: cmp.Or(s.Writers, s.InFlight), Topics: s.Topics}
}

// weight is what a record counts in bytes.
func (s *Settings) weight() float64 { return float64(s.Payload + KeySize) }

// durable says whether an acknowledgement means that the record is on the disk.
func (s *Settings) durable() bool { return s.Fsync == "always" }

func compressionOf(name string) (client.Compression, error) {
	for _, c := range []client.Compression{client.CompressionNone, client.CompressionS2, client.CompressionZstd} {
		if c.String() == name {
			return c, nil
		}
	}
	return 0, status.New(status.UsageError, "--compression %q is none of none, s2, zstd", name)
}

// copies is how many brokers write each record.
func (s *Settings) copies() int { return min(max(s.Nodes, 1), catalog.AutoReplicas) }
