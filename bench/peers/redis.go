package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/redis/rueidis"

	"github.com/quirelog/quire/internal/cli/bench"
	"github.com/quirelog/quire/internal/cli/devcluster"
)

const (
	redisCommand = "redis"
	redisServer  = "redis-server"
)

// redisJob is one benchmark run against Redis: a write phase followed by a read phase. Like Quire's client, the
// Redis client pipelines concurrent requests.
type redisJob struct {
	Counters    bool `json:"counters,omitempty"`
	Payload     int  `json:"payload_bytes"`
	Writers     int  `json:"writers"`
	InFlight    int  `json:"in_flight"`
	Connections int  `json:"connections"`

	runFields
}

func (j redisJob) system() string { return redisCommand }

func (j redisJob) mode() string { return "pipelined" }

func (j redisJob) syncs(bool) string { return fsyncAlways }

func (j redisJob) forRun(t runParams) peerJob {
	j.runFields = t.fields(t.systems.redis)
	return j
}

// run runs the job in a temporary directory.
func (j redisJob) run(ctx context.Context) (*bench.Result, error) {
	dir, err := os.MkdirTemp(j.Dir, "redis-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	s, err := serveRedis(ctx, j.Server, dir)
	if err != nil {
		return nil, err
	}
	defer s.stop()
	load := bench.KeyedLoad{Counters: j.Counters, Settings: bench.Settings{
		Keys: keys, Payload: j.Payload, Writers: j.Writers, InFlight: j.InFlight, Duration: j.Duration, Seed: j.Seed,
	}}
	for range j.Connections {
		c, err := rueidis.NewClient(rueidis.ClientOption{
			InitAddress: []string{s.url}, DisableCache: true, PipelineMultiplex: -1, ForceSingleClient: true,
		})
		if err != nil {
			return nil, err
		}
		defer c.Close()
		load.Stores = append(load.Stores, redisKeys{c})
	}
	return measureKeyed(ctx, &load, s)
}

// measureKeyed runs the write phase and then the read phase.
func measureKeyed(ctx context.Context, load *bench.KeyedLoad, s *server) (*bench.Result, error) {
	writes, wrote, err := load.Write(ctx)
	if err != nil {
		return nil, err
	}
	var reads *bench.Latencies
	r, err := measureUsage([]*server{s}, load.Payload, func() (read uint64, elapsed time.Duration, err error) {
		reads, read, err = load.Read(ctx)
		return read, load.Duration, err
	})
	if err != nil {
		return nil, err
	}
	r.Shape, r.Quantiles, r.Verified = bench.Cache, reads.Quantiles(), true
	r.KeyedTimes = bench.NewKeyedTimes(writes, wrote, load.Duration)
	return r, nil
}

// serveRedis starts a server that syncs each write, with its data in dir.
func serveRedis(ctx context.Context, program, dir string) (*server, error) {
	port, err := devcluster.FreePort(1)
	if err != nil {
		return nil, err
	}
	file := filepath.Join(dir, "redis.conf")
	text := fmt.Sprintf("bind 127.0.0.1\nport %d\ndir %q\nsave \"\"\nappendonly yes\nappendfsync always\n", port, dir)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		return nil, err
	}
	return start(ctx, exec.Command(program, file), func(line string) string {
		if strings.Contains(line, "Ready to accept connections") {
			return fmt.Sprintf("127.0.0.1:%d", port)
		}
		return ""
	})
}

// redisKeys adapts one Redis connection to the cache and counter workloads.
type redisKeys struct{ c rueidis.Client }

func (k redisKeys) Put(ctx context.Context, key, value []byte) error {
	return k.c.Do(ctx, k.c.B().Set().Key(rueidis.BinaryString(key)).Value(rueidis.BinaryString(value)).Build()).Error()
}

func (k redisKeys) Get(ctx context.Context, key []byte) ([]byte, error) {
	value, err := k.c.Do(ctx, k.c.B().Get().Key(rueidis.BinaryString(key)).Build()).AsBytes()
	return value, ignoreMissing(err)
}

func (k redisKeys) Add(ctx context.Context, key []byte, delta int64) error {
	return k.c.Do(ctx, k.c.B().Incrby().Key(rueidis.BinaryString(key)).Increment(delta).Build()).Error()
}

func (k redisKeys) Sum(ctx context.Context, key []byte) (int64, error) {
	text, err := k.c.Do(ctx, k.c.B().Get().Key(rueidis.BinaryString(key)).Build()).ToString()
	if err != nil {
		return 0, ignoreMissing(err)
	}
	return strconv.ParseInt(text, 10, 64)
}

// ignoreMissing maps Redis's missing-key error to nil.
func ignoreMissing(err error) error {
	if rueidis.IsRedisNil(err) {
		return nil
	}
	return err
}
