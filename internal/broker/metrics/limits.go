package metrics

import (
	"sync/atomic"
	"time"
)

const (
	// limitLogInterval is the least time between two log lines about one limit.
	limitLogInterval = time.Minute
	// limitReportAge is how long after its last hit a limit is reported as reached. Rejected clients retry much sooner.
	limitReportAge = time.Minute
)

// LimitExplanation describes a limit that turns clients away until an operator acts, for the log and the status.
type LimitExplanation struct {
	// Effect completes a sentence whose subject is the broker.
	Effect        string
	Cause, Remedy string
}

// explainedLimits lists the limits whose hits are logged, and shown in the status. Each also needs an alert.
var explainedLimits = []struct {
	name string
	LimitExplanation
}{
	{"producers", LimitExplanation{
		Effect: "rejects new idempotent producers",
		Cause:  "the producers of the last 5 minutes fill its memory for deduplication, or a range has 65,536 of them",
		Remedy: "reuse producers instead of creating one for each write, or restart with a larger --memory; " +
			"rejected producers get in as others have been idle for 5 minutes",
	}},
	{"kafka_group_memory", LimitExplanation{
		Effect: "rejects new members of Kafka groups",
		Cause:  "the groups with members that it coordinates fill their share of its memory",
		Remedy: "restart with a larger --memory, add nodes, or stop the consumers of some groups; rejected consumers keep retrying",
	}},
	{"kafka_groups", LimitExplanation{
		Effect: "rejects new Kafka groups",
		Cause:  "a tenant has as many Kafka groups as it may, and an unused one expires only after 7 days",
		Remedy: "delete unused groups with a Kafka admin client, and reuse group.id instead of generating one for each run",
	}},
	{"kafka_group_size", LimitExplanation{
		Effect: "rejects requests of a Kafka group that is too large",
		Cause:  "the group has too many members, or its subscriptions, assignments or offsets are too large; the log names it",
		Remedy: "divide its consumers or topics among several groups, or commit less metadata",
	}},
	{"kafka_transactional_ids", LimitExplanation{
		Effect: "rejects new transactional IDs of Kafka producers",
		Cause:  "a tenant has as many as it may, or the memory for keys is full; an unused ID expires only after 7 days",
		Remedy: "reuse transactional.id, in Flink with the naming strategy POOLING; if the log names the memory, restart with a larger --memory",
	}},
	{"kafka_transaction_size", LimitExplanation{
		Effect: "rejects a Kafka transaction that is too large",
		Cause:  "the transaction has more than 16,384 partitions or 64 groups; the log names its client",
		Remedy: "commit more often, or divide the work among several producers",
	}},
}

// ExplainLimit returns the explanation of a limit from LimitsReached, and reports whether this build has one.
func ExplainLimit(name string) (LimitExplanation, bool) {
	for _, l := range explainedLimits {
		if l.name == name {
			return l.LimitExplanation, true
		}
	}
	return LimitExplanation{}, false
}

// limitHistory holds when a limit was last hit and last logged. Each is nil if it never was.
type limitHistory struct{ hit, logged atomic.Pointer[time.Time] }

// note records a hit, and reports whether to log it.
func (h *limitHistory) note() bool {
	now, logged := time.Now(), h.logged.Load()
	h.hit.Store(&now)
	return (logged == nil || now.Sub(*logged) >= limitLogInterval) && h.logged.CompareAndSwap(logged, &now)
}

// initLimits creates the history of each limit that is logged. It also starts the counters that alerts watch at 0, because
// Prometheus does not see an increase in the first sample of a series.
func (m *Metrics) initLimits() {
	m.limitHistory = map[string]*limitHistory{"disk_full": {}}
	for _, l := range explainedLimits {
		m.limitHistory[l.name] = &limitHistory{}
		m.limits.WithLabelValues(l.name)
	}
}

// Limit counts a hit of the named limit. A full disk and the limits that have an explanation are also logged, at most once a
// minute.
func (m *Metrics) Limit(name string) {
	m.limits.WithLabelValues(name).Inc()
	if h := m.limitHistory[name]; h == nil || !h.note() {
		return
	}
	if l, ok := ExplainLimit(name); ok {
		m.log.Warn("a limit was reached: the broker "+l.Effect, "limit", name, "cause", l.Cause, "remedy", l.Remedy)
	} else {
		m.log.Error("disk is full, rejecting appends until space is freed")
	}
}

// LimitsReached returns the names of the limits with an explanation that were hit in the last minute.
func (m *Metrics) LimitsReached() (names []string) {
	for _, l := range explainedLimits {
		if hit := m.limitHistory[l.name].hit.Load(); hit != nil && time.Since(*hit) < limitReportAge {
			names = append(names, l.name)
		}
	}
	return names
}
