package redis

import (
	"fmt"
	"slices"
	"sync"
	"time"
)

// stats holds one tenant's statistics on this broker, for INFO and SLOWLOG.
//
// Pipelined commands run concurrently and share a sync, so each is charged an equal share of their total
// duration. Time spent blocked or sending replies is not included.
type stats struct {
	mu sync.Mutex
	counters
	// commands is indexed by command.index.
	commands []commandStats
	// slow holds the newest slow commands, newest first. nextSlowID is the ID of the next one.
	slow       []slowCommand
	nextSlowID int64
}

type counters struct{ connections, calls, errors, inputBytes, outputBytes, hits, misses int64 }

type commandStats struct {
	calls, failed int64
	duration      time.Duration
}

// slowCommand is an entry of the slow log. It omits the arguments, because every client of the tenant may read it.
type slowCommand struct {
	id                     int64
	at                     time.Time
	duration               time.Duration
	command                string
	arguments              int
	clientAddr, clientName string
}

const (
	slowThreshold   = 10 * time.Millisecond
	maxSlowCommands = 128
)

// uptime returns the time since the server was created.
func (s *Server) uptime() time.Duration { return time.Since(s.started) }

func (s *stats) countConnection() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.connections++
}

// countOutput adds to the output statistics the bytes of a reply that are sent before its command has
// completed.
func (s *stats) countOutput(bytes int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.outputBytes += int64(bytes)
}

// recordStats adds completed calls, whose replies take outputBytes, to the tenant's figures.
func (c *conn) recordStats(calls []*call, outputBytes int) {
	if len(calls) == 0 || c.unauthenticated() {
		c.backlog.delivered = 0
		return
	}
	now := c.s.uptime()
	share := (now - c.timedSince) / time.Duration(len(calls))
	c.timedSince = now
	s := &c.db.stats
	s.mu.Lock()
	defer s.mu.Unlock()
	s.inputBytes, c.backlog.delivered = s.inputBytes+c.backlog.delivered, 0
	s.outputBytes += int64(outputBytes)
	for _, k := range calls {
		if k.reply.isError() {
			s.errors++
		}
		if k.command != nil {
			s.addCall(k, share)
		}
	}
}

// addCall counts one call of a known command. The caller must hold s.mu.
func (s *stats) addCall(k *call, duration time.Duration) {
	cmd := &s.commands[k.command.index]
	s.calls++
	cmd.calls++
	cmd.duration += duration
	switch {
	case k.reply.isError():
		cmd.failed++
	case k.command.name == "get":
		s.addLookup(&k.reply)
	case k.command.name == "mget":
		s.hits, s.misses = s.hits+k.sum, s.misses+int64(k.keys)-k.sum
	}
	if duration >= slowThreshold {
		entry := slowCommand{s.nextSlowID, time.Now(), duration, k.command.name, len(k.args) - 1, k.conn.nc.RemoteAddr().String(), k.conn.name}
		s.slow = slices.Insert(s.slow[:min(len(s.slow), maxSlowCommands-1)], 0, entry)
		s.nextSlowID++
	}
}

func (s *stats) addLookup(r *reply) {
	if r.isNull() {
		s.misses++
	} else {
		s.hits++
	}
}

func slowlogCommand() func(*call) {
	locked := func(f func(*call, *stats)) func(*call) {
		return func(k *call) {
			k.conn.finishBefore(k)
			s := &k.conn.db.stats
			s.mu.Lock()
			defer s.mu.Unlock()
			f(k, s)
		}
	}
	return subcommands(
		subcommand{"get", -2, "[<count>]", locked(slowlogGet)},
		subcommand{"len", 2, "", locked(func(k *call, s *stats) { k.reply.int(int64(len(s.slow))) })},
		subcommand{"reset", 2, "", locked(func(k *call, s *stats) {
			s.slow = nil
			k.reply.ok()
		})},
	)
}

func slowlogGet(k *call, s *stats) {
	r, count, ok := &k.reply, int64(10), true
	if len(k.args) > 2 {
		count, ok = integer(k.args[2])
	}
	switch {
	case len(k.args) > 3:
		r.fail(arityError("slowlog|get"))
		return
	case !ok || count < -1:
		r.fail("ERR count should be greater than or equal to -1")
		return
	case count == -1 || count > int64(len(s.slow)):
		count = int64(len(s.slow))
	}
	r.array(int(count))
	for _, e := range s.slow[:count] {
		r.array(6)
		r.int(e.id)
		r.int(e.at.Unix())
		r.int(e.duration.Microseconds())
		if e.arguments == 0 {
			r.texts(e.command)
		} else {
			r.texts(e.command, fmt.Sprintf("... (%d more arguments)", e.arguments))
		}
		r.text(e.clientAddr)
		r.text(e.clientName)
	}
}

// latencyCommand returns the handler of LATENCY. It replies like a Redis whose latency monitor and latency tracking
// are off, which is what CONFIG GET reports.
func latencyCommand() func(*call) {
	noEvents := func(k *call) { k.reply.array(0) }
	return subcommands(
		subcommand{"latest", 2, "", noEvents},
		subcommand{"history", 3, "<event>", noEvents},
		subcommand{"histogram", -2, "[<command> ...]", func(k *call) { k.reply.mapHeader(0) }},
		subcommand{"reset", -2, "[<event> ...]", func(k *call) { k.reply.int(0) }},
		subcommand{"doctor", 2, "", func(k *call) {
			k.reply.verbatim("Latency monitoring is not available. Use SLOWLOG or the broker's Prometheus metrics.\n")
		}},
	)
}
