package bench

import (
	"context"
	"slices"
	"time"

	"github.com/quirelog/quire/status"
)

// workload defines one kind of benchmark.
type workload struct {
	name string
	run  func(*run, context.Context) error
	// topic is the topic type, or "" for a log.
	topic string
	// defaults, if not nil, overrides the common default settings.
	defaults func(*Settings)
	// needs, if not nil, returns the workload's requirements as text for the user, and whether the settings
	// meet them.
	needs func(*Settings) (what string, ok bool)
	// needsOwnBroker is set for disruptive workloads, such as those that kill the broker, which must not run
	// against an external one.
	needsOwnBroker bool
	// exchanges, if not nil, runs this workload's request pattern against a minimal server, to get an upper
	// bound for the broker's throughput.
	exchanges func(*run, *Floor, measureExchange)
}

// measureExchange returns how many times per second the given number of callers complete a sequence of requests
// against the minimal baseline server.
type measureExchange func(callers int, steps ...request) float64

// receiptBytes is the approximate size of a queue receipt.
const receiptBytes = 32

func workloads() []workload {
	return []workload{
		{name: Produce, run: (*run).produce, exchanges: func(r *run, f *Floor, measure measureExchange) {
			if !r.Batched && r.InFlight > 1 {
				f.AnsweredRate = measure(r.InFlight, r.writeRequest())
			}
		}},
		{name: Fetch, run: (*run).fetch, defaults: func(s *Settings) {
			s.Readers, s.Records, s.Duration = 1, 1_000_000, 0
			s.ProbeBytes, s.Probes = 64<<10, 1000
		}, needs: func(s *Settings) (string, bool) {
			return "--readers of at least 1, and no --addr with --cold, which restarts the broker", s.Readers > 0 && (s.OwnBroker || !s.Cold)
		}},
		{name: Fanout, run: (*run).fanout, defaults: func(s *Settings) {
			s.Subscribers, s.Ahead = 10, 16_384
		}, needs: func(s *Settings) (string, bool) {
			return "one topic, and --subscribers and --ahead of at least 1", s.Subscribers > 0 && s.Ahead > 0 && s.Topics == 1
		}},
		{name: Recovery, run: (*run).recovery, needsOwnBroker: true, defaults: func(s *Settings) {
			s.Bytes, s.Duration, s.Buffer = 256<<20, 0, 8<<20
		}},
		{name: Split, run: (*run).split, defaults: func(s *Settings) {
			s.Subscribers, s.Ahead, s.Splits, s.Rate, s.Duration = 1, 1<<20, 100, 50_000, 20*time.Second
		}, needs: func(s *Settings) (string, bool) {
			return "one topic, --splits of at least 1 and a --duration", s.Splits > 0 && s.Duration > 0 && s.Topics == 1
		}},
		{name: Failover, run: (*run).failover, defaults: func(s *Settings) {
			s.Nodes, s.Topics, s.Connections, s.Rate, s.Duration = 3, 100, 3, 5000, 20*time.Second
		}, needs: func(s *Settings) (string, bool) {
			return "--nodes of at least 3, a --duration, and producers that batch",
				s.Nodes >= 3 && s.Duration > 0 && s.Ranges == 1 && s.Batched
		}},
		{name: Cache, run: (*run).keyed, topic: "cache", defaults: keyedDefaults, needs: func(s *Settings) (string, bool) {
			return "one topic, a --duration, --writers of at least 1, and at least as many --keys as writers",
				s.Writers > 0 && s.Keys >= s.Writers && s.Topics == 1 && s.Duration > 0
		}, exchanges: func(r *run, f *Floor, measure measureExchange) {
			f.AnsweredRate = measure(r.InFlight, request{requestBytes: r.KeySize, responseBytes: r.Payload})
			f.AnsweredWrites = measure(r.Writers, r.writeRequest())
		}},
		{name: Counter, run: (*run).keyed, topic: "counter", defaults: keyedDefaults, needs: func(s *Settings) (string, bool) {
			return "one topic, --writers of at least 1 and a --duration", s.Writers > 0 && s.Topics == 1 && s.Duration > 0
		}, exchanges: func(r *run, f *Floor, measure measureExchange) {
			f.AnsweredRate = measure(r.InFlight, request{requestBytes: r.KeySize, responseBytes: 8})
			f.AnsweredWrites = measure(r.Writers, request{requestBytes: r.KeySize + 8, synced: true})
		}},
		{name: Watch, run: (*run).watch, topic: "cache", defaults: func(s *Settings) {
			s.Connections, s.Keys, s.Subscribers, s.Rate = 10, 100_000, 1000, 10
		}, needs: func(s *Settings) (string, bool) {
			return "--subscribers, a --rate, a --duration, and a --payload above the minimum",
				s.Subscribers > 0 && s.Rate > 0 && s.Duration > 0 && s.Payload > MinPayload
		}},
		{name: Vnodes, run: (*run).vnodes, needsOwnBroker: true, defaults: func(s *Settings) {
			s.Nodes, s.Topics, s.Connections, s.Duration = 3, 20_000, 3, 3*time.Second
		}, needs: func(s *Settings) (string, bool) {
			return "--topics between 8 and 24000, because more topics trigger an automatic vnode split", s.Topics >= usedTopics && s.Topics <= 24_000
		}},
		{name: Secure, run: (*run).secure, defaults: func(s *Settings) {
			s.Logins, s.Writers, s.Alternations, s.Duration = 1000, 1, 15, time.Second
		}, needs: func(s *Settings) (string, bool) {
			return "--logins, --writers and --alternations of at least 1, a --duration of at most 10s, and no --addr",
				s.OwnBroker && s.Logins > 0 && s.Writers > 0 && s.Alternations > 0 && s.Duration <= 10*time.Second
		}},
		{name: Topics, run: (*run).idleTopics, needsOwnBroker: true, defaults: func(s *Settings) {
			s.Topics, s.Keys, s.Duration = 100_000, 1, 0
		}, needs: func(s *Settings) (string, bool) {
			return "one node, and --topics of at least 1000", s.Nodes == 1 && s.Topics >= topicProbes
		}},
		{name: Rebuild, run: (*run).rebuild, topic: "cache", needsOwnBroker: true, defaults: func(s *Settings) {
			s.Keys, s.Payload = 1_000_000, 16
		}},
		{name: Queue, run: (*run).queue, defaults: func(s *Settings) {
			s.Records, s.Connections, s.Workers, s.Batch = 1_000_000, 8, 8, 1
		}, needs: func(s *Settings) (string, bool) {
			if s.Typed && (s.Prefetch || s.Rate > 0) {
				return "--typed to be used without --prefetch and --rate", false
			}
			return "one topic, and --workers, --batch and --records of at least 1",
				s.Workers > 0 && s.Batch > 0 && s.Records > 0 && s.Topics == 1
		}, exchanges: func(r *run, f *Floor, measure measureExchange) {
			if r.Prefetch || r.Typed {
				return // the baseline's requests cannot overlap
			}
			claim := request{responseBytes: r.Batch * (r.KeySize + r.Payload)}
			f.AnsweredRate = float64(r.Batch) * measure(r.Workers, claim, request{requestBytes: r.Batch * receiptBytes, synced: true})
		}},
		{name: Group, run: (*run).group, defaults: func(s *Settings) {
			s.Ranges, s.Members, s.Joins, s.Rate, s.Duration = 64, 8, 50, 10_000, 20*time.Second
		}, needs: func(s *Settings) (string, bool) {
			return "one topic, --members of at least 1, and --records or a --duration",
				s.Members > 0 && (s.Records > 0 || s.Duration > 0) && s.Topics == 1
		}},
		{name: Groups, run: (*run).groups, defaults: func(s *Settings) {
			// Use small batches, because a poll fetches whole batches and transferring large ones would
			// dominate the result. Keep many writes in flight, or the result would only show writes and group
			// commits competing for disk syncs.
			s.BatchBytes, s.InFlight, s.Groups, s.PollEvery, s.Alternations = 16<<10, 64, 1000, time.Second, 3
		}, needs: func(s *Settings) (string, bool) {
			return "one topic, --groups and --alternations of at least 1, a --poll-every and a --duration",
				s.Groups > 0 && s.PollEvery > 0 && s.Alternations > 0 && s.Duration > 0 && s.Topics == 1
		}},
	}
}

func keyedDefaults(s *Settings) { s.Batched, s.Connections, s.InFlight, s.Writers = false, 50, 800, 64 }

// writeRequest returns the baseline request that corresponds to writing one record.
func (r *run) writeRequest() request {
	return request{requestBytes: r.KeySize + r.Payload, synced: true}
}

// workloadByName returns the workload with the given name.
func workloadByName(name string) (workload, error) {
	all := workloads()
	if i := slices.IndexFunc(all, func(s workload) bool { return s.name == name }); i >= 0 {
		return all[i], nil
	}
	return workload{}, status.New(status.UsageError, "unknown workload %q", name)
}

// check returns an error if the settings are invalid for this workload.
func (x *workload) check(s *Settings) error {
	if x.needsOwnBroker && !s.OwnBroker {
		return status.New(status.UsageError, "%s kills its broker and cannot be used with --addr", x.name)
	}
	if x.needs == nil {
		return nil
	}
	if what, ok := x.needs(s); !ok {
		return status.New(status.UsageError, "%s needs %s", x.name, what)
	}
	return nil
}
