package redis

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
)

func configCommand() func(*call) {
	return subcommands(
		subcommand{"get", -3, "<pattern> ...", configGet},
		subcommand{"set", -4, "(always fails)", func(k *call) {
			k.reply.fail("ERR CONFIG SET is not supported: change the settings of the broker or of its redis topics")
		}},
	)
}

// parameters returns the Redis configuration parameters that describe this server's behavior.
func (c *conn) parameters() map[string]any {
	all := map[string]any{
		"appendonly": "yes", "save": "", "databases": 1, "cluster-enabled": "no", "timeout": 0,
		"maxclients": c.s.cfg.MaxConnections, "maxmemory-policy": evictionPolicy(c.redis), "notify-keyspace-events": "",
		"proto-max-bulk-len": maxArgumentBytes, "client-query-buffer-limit": c.s.maxPipelineBytes(),
		"slowlog-log-slower-than": slowThreshold.Microseconds(), "slowlog-max-len": maxSlowCommands,
		"latency-monitor-threshold": 0, "latency-tracking": "no",
	}
	if c.s.seesProcess(c.db) {
		all["maxmemory"] = memoryLimit()
	}
	if syncs, known := c.redis.SyncsStrings(); known {
		if all["appendfsync"] = "no"; syncs {
			all["appendfsync"] = "always"
		}
	}
	return all
}

func configGet(k *call) {
	all := k.conn.parameters()
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(all)), func(name string) bool {
		return !slices.ContainsFunc(k.args[2:], func(pattern []byte) bool { return matches(bytes.ToLower(pattern), []byte(name)) })
	})
	k.reply.mapHeader(len(names))
	for _, name := range names {
		k.reply.text(name)
		k.reply.text(fmt.Sprint(all[name]))
	}
}
