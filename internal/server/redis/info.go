package redis

import (
	"fmt"
	"math"
	"net"
	"os"
	"runtime"
	"runtime/debug"
	runtimemetrics "runtime/metrics"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/server/api"
)

// infoText builds the reply to INFO for one client.
type infoText struct {
	strings.Builder
	server *Server
	db     *database
	redis  *api.Redis
	// local is the address that the client connected to, and clients counts the connections of its tenant.
	local   net.Addr
	clients func() int
}

func (t *infoText) field(name string, value any) { fmt.Fprintf(t, "%s:%v\r\n", name, value) }

// bytes writes an INFO field with a size in bytes, followed by a field with the same size in human-readable
// form.
func (t *infoText) bytes(name string, n uint64) {
	t.field(name, n)
	t.field(name+"_human", fmt.Sprintf("%.2fM", float64(n)/(1<<20)))
}

// info implements INFO. It reports the figures of the client's tenant on this broker, and omits fields that have no
// counterpart here.
func info(k *call) {
	c := k.conn
	c.finishBefore(k)
	wanted := map[string]bool{"default": len(k.args) == 1}
	for _, a := range k.args[1:] {
		wanted[strings.ToLower(string(a))] = true
	}
	text := infoText{server: c.s, db: c.db, redis: c.redis, local: c.nc.LocalAddr(), clients: c.countClients}
	for _, section := range []struct {
		name  string
		write func(*infoText)
	}{
		{"Server", (*infoText).serverInfo},
		{"Clients", (*infoText).clientsInfo},
		{"Memory", (*infoText).memoryInfo},
		{"Persistence", (*infoText).persistenceInfo},
		{"Stats", (*infoText).statsInfo},
		{"Replication", func(t *infoText) { t.WriteString("role:master\r\nconnected_slaves:0\r\n") }},
		{"CPU", (*infoText).cpuInfo},
		{"Commandstats", (*infoText).commandStatsInfo},
		{"Cluster", func(t *infoText) { t.field("cluster_enabled", 0) }},
		{"Keyspace", (*infoText).keyspaceInfo},
	} {
		name := strings.ToLower(section.name)
		if wanted[name] || wanted["all"] || wanted["everything"] || wanted["default"] && name != "commandstats" {
			if text.Len() > 0 {
				text.WriteString("\r\n")
			}
			text.WriteString("# " + section.name + "\r\n")
			section.write(&text)
		}
	}
	k.reply.verbatim(text.String())
}

// seesProcess reports whether the clients of db may see figures of the whole process, which reflect other tenants' load.
func (s *Server) seesProcess(db *database) bool { return db == s.main }

func (t *infoText) serverInfo() {
	t.field("redis_version", redisVersion)
	t.field("redis_mode", "standalone")
	t.field("quire_version", t.server.cfg.Name)
	t.field("os", runtime.GOOS+" "+runtime.GOARCH)
	t.field("arch_bits", strconv.IntSize)
	if t.server.seesProcess(t.db) {
		t.field("process_id", os.Getpid())
	}
	t.field("run_id", t.server.runID)
	if addr, ok := t.local.(*net.TCPAddr); ok {
		t.field("tcp_port", addr.Port)
	}
	t.field("server_time_usec", int64(t.server.store.Now()))
	up := int64(t.server.uptime().Seconds())
	t.field("uptime_in_seconds", up)
	t.field("uptime_in_days", up/86400)
}

func (t *infoText) clientsInfo() {
	t.field("connected_clients", t.clients())
	t.field("maxclients", t.server.cfg.MaxConnections)
	t.field("blocked_clients", t.db.blocked.Load())
}

func (t *infoText) memoryInfo() {
	if t.server.seesProcess(t.db) {
		heap := []runtimemetrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}
		runtimemetrics.Read(heap)
		t.bytes("used_memory", heap[0].Value.Uint64())
		if rss, ok := residentBytes(); ok {
			t.bytes("used_memory_rss", rss)
		}
		t.bytes("maxmemory", memoryLimit())
	}
	t.field("maxmemory_policy", evictionPolicy(t.redis))
}

// evictionPolicy returns the name that Redis has for the setting when-full of the topic with the strings.
func evictionPolicy(r *api.Redis) string {
	if r.EvictsStrings() {
		return "allkeys-lrm" // least recently modified
	}
	return "noeviction"
}

// memoryLimit returns the memory limit of the Go runtime, or 0 if there is none.
func memoryLimit() uint64 {
	if limit := debug.SetMemoryLimit(-1); limit != math.MaxInt64 {
		return uint64(limit)
	}
	return 0
}

// residentBytes returns the resident memory of the process. It is known only on Linux.
func residentBytes() (bytes uint64, ok bool) {
	text, err := os.ReadFile("/proc/self/statm")
	var size, pages uint64
	if err == nil {
		_, err = fmt.Sscan(string(text), &size, &pages)
	}
	return pages * uint64(os.Getpagesize()), err == nil
}

func (t *infoText) persistenceInfo() {
	loading := 1
	if t.server.isReady() {
		loading = 0
	}
	t.field("loading", loading)
	t.field("aof_enabled", 1)
}

func (t *infoText) statsInfo() {
	t.db.stats.mu.Lock()
	n := t.db.stats.counters
	t.db.stats.mu.Unlock()
	t.field("total_connections_received", n.connections)
	t.field("total_commands_processed", n.calls)
	t.field("total_net_input_bytes", n.inputBytes)
	t.field("total_net_output_bytes", n.outputBytes)
	if t.server.seesProcess(t.db) {
		t.field("rejected_connections", t.server.rejected.Load())
	}
	if !t.redis.EvictsStrings() {
		t.field("evicted_keys", 0) // evictions are counted only for the whole broker, in its metrics
	}
	t.field("keyspace_hits", n.hits)
	t.field("keyspace_misses", n.misses)
	t.field("total_error_replies", n.errors)
}

func (t *infoText) cpuInfo() {
	if user, system, ok := cpuTime(); ok && t.server.seesProcess(t.db) {
		t.field("used_cpu_sys", fmt.Sprintf("%.6f", system.Seconds()))
		t.field("used_cpu_user", fmt.Sprintf("%.6f", user.Seconds()))
	}
}

func (t *infoText) commandStatsInfo() {
	t.db.stats.mu.Lock()
	all := slices.Clone(t.db.stats.commands)
	t.db.stats.mu.Unlock()
	for i, n := range all {
		if n.calls > 0 { // failed_calls includes the calls that Redis would count as rejected
			fmt.Fprintf(t, "cmdstat_%s:calls=%d,usec=%d,usec_per_call=%.2f,rejected_calls=0,failed_calls=%d\r\n", t.server.table[i].name,
				n.calls, n.duration.Microseconds(), float64(n.duration)/float64(time.Microsecond)/float64(n.calls), n.failed)
		}
	}
}

func (t *infoText) keyspaceInfo() {
	if !t.redis.MayCountKeys() {
		return
	}
	if n := t.db.recentKeyCount(t.redis); n.Keys > 0 {
		fmt.Fprintf(t, "db0:keys=%d,expires=%d,avg_ttl=%d\r\n", n.Keys, n.Expiring, int64(n.TTLMillis/float64(max(n.Expiring, 1))))
	}
}
