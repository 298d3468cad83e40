package main

import "strconv"

// The operations that run a Lua script, on a random key or on the same key for all connections.
const (
	opScript    operation = "script-many-keys"
	opHotScript operation = "script-one-key"
)

// limiterScript is a fixed-window rate limiter.
const limiterScript = `local n = redis.call('INCR', KEYS[1]) if n == 1 then redis.call('EXPIRE', KEYS[1], ARGV[1]) end return n`

// scriptShapes returns the benchmarks that compare the rate of Lua script calls in Quire and in Redis.
func scriptShapes() (all []shape) {
	for _, op := range []operation{opScript, opHotScript} {
		all = append(all, shape{
			name: "single/" + string(op), workload: workload{protocolRedis, op, 1}, target: target{ratio: 0.5}, unit: "/s",
			needsRedis: true, measure: (*targetRun).rateBesideRedis,
		})
	}
	return all
}

// appendScript appends a command that runs limiterScript. It uses EVAL, so the script need not be loaded first.
func appendScript(b []byte, op operation, key int) []byte {
	if op == opHotScript {
		key = 0
	}
	var name [keyBytes]byte
	var digits [20]byte
	return appendArray(b, []byte("EVAL"), []byte(limiterScript), []byte("1"), appendKey(name[:0], key),
		strconv.AppendInt(digits[:0], int64(keyTTL.Seconds()), 10))
}
