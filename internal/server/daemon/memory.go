package daemon

import (
	"math"
	"net"

	"github.com/KimMachineGun/automemlimit/memlimit"

	"github.com/quirelog/quire/internal/base/membudget"
	"github.com/quirelog/quire/internal/network/eventloop"
	"github.com/quirelog/quire/internal/server/redis"
	"github.com/quirelog/quire/internal/storage"
)

// AvailableMemory returns the limit of the process's container or the size of the machine, whichever is less. It
// returns 0 if neither is known.
func AvailableMemory() int64 {
	available := uint64(math.MaxInt64)
	for _, source := range []memlimit.Provider{memlimit.FromCgroup, memlimit.FromSystem} {
		if n, err := source(); err == nil && n > 0 {
			available = min(available, n)
		}
	}
	if available == math.MaxInt64 {
		return 0
	}
	return int64(available)
}

// DefaultMemory derives a memory budget from AvailableMemory and divides it among the broker's components. If
// the available memory is unknown, all components use their own defaults.
func DefaultMemory(servers membudget.Servers) membudget.Shares {
	available := AvailableMemory()
	if available == 0 {
		return membudget.Shares{}
	}
	return membudget.Default(available, servers)
}

// connectionLimit returns the limit of client connections on all ports together. The store may use half of the
// process's file descriptors, and 64 more are kept for peers, the journal and rejecting connections.
func connectionLimit(files int, memory membudget.Shares) int {
	n := max(files/2-64, 16)
	if memory.Connections > 0 {
		return min(n, int(memory.Connections/membudget.ConnectionBytes))
	}
	return n
}

// limitConnections applies one connection limit to all client listeners, and returns it.
func (d *daemon) limitConnections() int {
	limit := eventloop.NewConnLimit(connectionLimit(storage.ProcessFiles(), d.cfg.Node.Memory))
	for _, ln := range []*net.Listener{&d.nativeListener, &d.httpListener, &d.redisListener, &d.kafkaListeners[0], &d.kafkaListeners[1]} {
		if *ln != nil {
			*ln = limit.Listen(*ln)
		}
	}
	d.broker.ReportMemory("connections", func() int64 { return int64(limit.Open()) * membudget.ConnectionBytes })
	return limit.Max()
}

// sizeRedis applies the memory budget to the Redis server's configuration.
func (d *daemon) sizeRedis(cfg *redis.Config) {
	m := d.cfg.Node.Memory
	cfg.CommandMemory, cfg.SharedMemory = m.Redis, m.RedisShared
	cfg.StreamLimits.CacheBytes, cfg.StreamLimits.MaxStreamBytes = m.RedisStreams, m.RedisStream
}

// reportMemory exports the memory use of the running servers.
func (d *daemon) reportMemory() {
	d.broker.ReportMemory("native_requests", d.native.RequestBytes)
	d.broker.ReportMemory("native_responses", d.native.ResponseBytes)
	if d.http != nil {
		d.broker.ReportMemory("http", d.http.MemoryInUse)
	}
	if d.redis != nil {
		d.broker.ReportMemory("redis_streams", d.redis.StreamBytes)
		d.broker.ReportMemory("redis", d.redis.CommandBytes)
	}
	if d.kafka != nil {
		d.broker.ReportMemory("kafka", d.kafka.MemoryInUse)
	}
}
