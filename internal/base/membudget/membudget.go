// Package membudget divides a broker's memory budget among its caches and buffers. Each component enforces its own
// share. A [Pool] divides a share further, among tenants and topics.
package membudget

import (
	"math"

	"github.com/quirelog/quire/status"
)

const (
	mib = 1 << 20
	gib = 1 << 30

	// ConnectionBytes is the allowance for one client connection: its goroutine stacks and its fixed buffers.
	// Large requests and responses are charged to the share of their server.
	ConnectionBytes = 48 << 10
	// maxConnections is the sum of the connection limits of the native, Redis and HTTP servers.
	maxConnections = 22_500
)

// Servers lists the optional servers that a broker runs. A server that is not running gets no share of the
// budget.
type Servers struct{ HTTP, Redis, Kafka bool }

// Minimum returns the smallest budget in which each server can still process its largest request.
func (s Servers) Minimum() int64 {
	least, _ := s.minimum()
	return least
}

// minimum returns the smallest budget, and the ports that raise it as the end of a sentence.
func (s Servers) minimum() (int64, string) {
	switch {
	case s.Redis && s.Kafka:
		return 512 * mib, " with the Redis and Kafka ports"
	case s.Redis:
		return 256 * mib, " with the Redis port"
	case s.Kafka:
		return 256 * mib, " with the Kafka port"
	}
	return 128 * mib, ""
}

// Shares holds the size limits, in bytes, that follow from a budget. In the zero value, all components use their
// own defaults.
type Shares struct {
	// Total is the budget.
	Total int64

	// KeyIndex limits the in-memory key indexes of all ranges that the broker leads or follows.
	KeyIndex int64
	// Deduplication limits the producers, uploads and message IDs of all ranges that the broker leads.
	Deduplication int64
	// Values limits the cache of key values, Tail the cache of recently appended batches, and Positions the
	// per-segment filters that locate a key's records in a log.
	Values, Tail, Positions int64
	// SharedReads limits the cache of decoded batches that the members of a consumer group share. ReadAhead
	// limits the records that queues prefetch.
	SharedReads, ReadAhead int64
	// History limits the samples from the last hour of the groups and queues. It comes out of Values.
	History int64
	// Compaction limits the keys of one pass over a compacted partition. It also comes out of Values.
	Compaction int64
	// BucketReads limits the cache of objects read from the bucket, and BucketUploads the buffers of uploads. See
	// WithBucket.
	BucketReads, BucketUploads int64
	// Connections is the memory reserved for the fixed cost of client connections, at ConnectionBytes each.
	Connections int64
	// NativeRequests, NativeResponses, HTTP, Redis and Kafka limit the memory that each protocol's server uses for
	// requests and responses in flight.
	NativeRequests, NativeResponses, HTTP, Redis, Kafka int64
	// KafkaGroups limits the Kafka groups that the broker coordinates.
	KafkaGroups int64
	// RedisShared is how much of the Redis server's memory limit several connections may use at once for large
	// commands and replies. The remainder is left for copies of that data, or for a single very large command.
	RedisShared int64
	// RedisStreams limits the memory that all loaded Redis streams use together.
	RedisStreams int64
	// RedisStream limits the in-memory index of a single Redis stream. A stream that is in use cannot be
	// evicted, so this limit may be higher than RedisStreams.
	RedisStream int64

	// WriteQueue, Waiting and PeerQueue limit the bytes of queued batches: those waiting to be written to disk,
	// those waiting for a range to open its next segment, and those waiting to be sent to one other node. Such
	// batches are already charged to their requests, so these limits take no extra share of the budget.
	WriteQueue, Waiting, PeerQueue int64
}

// Divide returns the shares of a budget of total bytes. Their sum does not exceed the budget. It fails with
// status.UsageError if the budget is below the minimum.
func Divide(total int64, servers Servers) (Shares, error) {
	if least, reason := servers.minimum(); total < least {
		return Shares{}, status.New(status.UsageError, "memory must be at least %dMiB%s, got %d bytes", least/mib, reason, total)
	}
	return divide(total, servers), nil
}

func divide(total int64, servers Servers) Shares {
	var sum int64
	part := func(per128, least, most int64) int64 { return min(max(total/128*per128, least), most) }
	share := func(per128, least, most int64) int64 {
		n := part(per128, least, most)
		sum += n
		return n
	}
	// Each server's share is at least large enough for its largest request. Shares are capped where more memory
	// would not make the broker faster.
	s := Shares{
		Total:           total,
		Values:          share(8, 0, math.MaxInt64),
		Tail:            share(3, 0, 64*mib),
		Positions:       share(3, 0, gib),
		SharedReads:     share(2, 0, 32*mib),
		ReadAhead:       share(3, 0, 64*mib),
		Connections:     share(12, 0, maxConnections*ConnectionBytes),
		NativeRequests:  share(8, 16*mib, gib),
		NativeResponses: share(8, 16*mib, gib),
		WriteQueue:      part(48, 0, 256*mib),
		Waiting:         part(32, 0, 64*mib),
		PeerQueue:       part(8, 16*mib, 64*mib),
	}
	s.History = min(total/256, 8*mib)
	if s.Compaction = part(1, 0, 256*mib); servers.Kafka {
		s.Compaction = part(4, 0, 256*mib)
	}
	s.Values -= s.History + s.Compaction
	if servers.HTTP {
		s.HTTP = share(8, 24*mib, 512*mib)
	}
	if servers.Redis {
		s.Redis = share(12, 66*mib, gib)
		s.RedisShared = part(6, 26*mib, gib)
		s.RedisStreams = share(4, 0, math.MaxInt64)
		s.RedisStream = total / 4
	}
	if servers.Kafka {
		s.Kafka = share(16, 72*mib, gib)
		s.KafkaGroups = share(4, 0, gib)
	}
	// Where the budget allows it, a quarter is left. Deduplication gets a part of that, and the rest stays free for
	// the catalog, the runtime and garbage. In the smallest budgets, deduplication takes its share from the key indexes.
	s.Deduplication = total / 16
	s.KeyIndex = min(max(total/4*3-sum, total/4), total-sum-s.Deduplication)
	return s
}

// Default returns the memory limits of a broker that has no configured budget. The available argument is the
// container's memory limit or the size of the machine, and the budget is four fifths of it. Default never
// fails: with too little memory, it uses the minimum budget.
//
// The result differs from Divide's in four limits, because the operator has not dedicated the machine to the
// broker or planned for a key limit. The value cache and the stream cache stay small. Key indexes may use up to
// two thirds of the budget and deduplication an eighth, on the assumption that the buffers are not all full at once.
func Default(available int64, servers Servers) Shares {
	total := available / 5 * 4
	s := divide(max(total, servers.Minimum()), servers)
	s.Total = total
	s.KeyIndex = max(s.KeyIndex, min(total/3*2, 4*gib))
	s.Deduplication = max(s.Deduplication, total/8)
	s.RedisStreams = min(s.RedisStreams, 256*mib)
	if s.Values = min(s.Values, 256*mib); !servers.Redis {
		s.Values = min(s.Values, 64*mib)
	}
	return s
}

// uploadBytes is the memory needed to upload one object to the bucket or to verify it.
const uploadBytes = 32 * mib

// WithBucket returns the shares of a broker that has a bucket. It sets BucketReads and BucketUploads and subtracts them
// from KeyIndex, but never reduces KeyIndex by more than half.
func (s Shares) WithBucket() Shares {
	s.BucketReads, s.BucketUploads = 256*mib, 2*uploadBytes
	if s.Total > 0 {
		s.BucketReads = min(max(s.Total/8, 16*mib), s.BucketReads)
		s.BucketUploads = min(max(s.Total/16/uploadBytes, 1)*uploadBytes, s.BucketUploads)
		s.KeyIndex = max(s.KeyIndex-s.BucketReads-s.BucketUploads, s.KeyIndex/2)
	}
	return s
}

// Uploads returns the number of concurrent uploads that BucketUploads allows.
func (s Shares) Uploads() int { return int(s.BucketUploads / uploadBytes) }

// Share is the portion of the memory budget that one cache or buffer gets, with its name for logs and metrics.
type Share struct {
	Name  string
	Bytes int64
}

// List returns the name and size of each component's portion of the memory budget, omitting those that are
// zero.
func (s Shares) List() (list []Share) {
	for _, share := range []Share{
		{"key_index", s.KeyIndex},
		{"deduplication", s.Deduplication},
		{"values", s.Values},
		{"tail", s.Tail},
		{"positions", s.Positions},
		{"shared_reads", s.SharedReads},
		{"read_ahead", s.ReadAhead},
		{"history", s.History},
		{"compaction", s.Compaction},
		{"bucket_reads", s.BucketReads},
		{"bucket_uploads", s.BucketUploads},
		{"connections", s.Connections},
		{"native_requests", s.NativeRequests},
		{"native_responses", s.NativeResponses},
		{"http", s.HTTP},
		{"redis", s.Redis},
		{"redis_streams", s.RedisStreams},
		{"kafka", s.Kafka},
		{"kafka_groups", s.KafkaGroups},
	} {
		if share.Bytes > 0 {
			list = append(list, share)
		}
	}
	return list
}

// PerConnection returns how many bytes one connection may use, given the native server's total limit for
// requests or for responses. A limit of 0 yields 0, which selects the default.
func PerConnection(share int64) int64 { return min(share, max(share/4, 16*mib), 64*mib) }
