package view

import (
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// Queue is the JSON form of the state of a queue.
type Queue struct {
	Depth      uint64            `json:"depth"`
	InFlight   uint64            `json:"in_flight"`
	Delayed    uint64            `json:"delayed"`
	Dead       uint64            `json:"dead"`
	Missed     uint64            `json:"missed"`
	Retention  *RetentionRisk    `json:"retention,omitempty"`
	Oldest     float64           `json:"oldest_seconds"`
	Settings   map[string]string `json:"settings"`
	Brokers    []string          `json:"brokers,omitempty"`
	OverQuota  uint64            `json:"over_quota,omitempty"`
	QuotaError string            `json:"quota_error,omitempty"`
	Paused     bool              `json:"paused,omitempty"`
	Consumers  []Consumer        `json:"consumers"`
	Rates      *QueueRates       `json:"rates,omitempty"`
	Counts     *QueueCounts      `json:"counts,omitempty"`
	Holds      *QueueHolds       `json:"holds,omitempty"`
}

// QueueHolds is the JSON form of the reasons why a queue holds records back.
type QueueHolds struct {
	Suspects        uint64 `json:"suspects,omitempty"`
	Unreadable      uint64 `json:"unreadable,omitempty"`
	UnreadableError string `json:"unreadable_error,omitempty"`
	Limit           string `json:"limit,omitempty"`
	Conflicts       uint32 `json:"conflicts,omitempty"`
}

// QueueCounts is the JSON form of a queue's unacknowledged records, divided by what they wait for.
type QueueCounts struct {
	Ready     uint64 `json:"ready"`
	Leased    uint64 `json:"leased"`
	Delayed   uint64 `json:"delayed"`
	Retrying  uint64 `json:"retrying"`
	Blocked   uint64 `json:"blocked"`
	Estimated bool   `json:"estimated,omitempty"`
}

func queueCountsOf(m *quirev1.QueueCounts) *QueueCounts {
	if m == nil {
		return nil
	}
	return &QueueCounts{m.Ready, m.Leased, m.Delayed, m.Retrying, m.Blocked, m.Estimated}
}

// Consumer is the JSON form of a consumer of a queue.
type Consumer struct {
	Name     string  `json:"name"`
	InFlight uint64  `json:"in_flight"`
	Idle     float64 `json:"idle_seconds"`
}

// QueueRates is the JSON form of the recent results of a queue's deliveries.
type QueueRates struct {
	Acked  float64 `json:"acked_per_second"`
	Failed float64 `json:"failed_per_second"`
	Window float64 `json:"window_seconds"`
}

// QueueOf renders the description of a queue.
func QueueOf(m *quirev1.DescribeQueueResponse) Queue {
	out := Queue{
		Depth: m.Depth, InFlight: m.InFlight, Delayed: m.Delayed, Dead: m.Dead, Missed: m.Missed, Retention: retentionRiskOf(m.Retention),
		Oldest: secondsSince(m.OldestUs), Settings: Settings(m.GetSettings().GetValues()), Brokers: m.Brokers,
		OverQuota: m.OverQuota, QuotaError: m.QuotaError, Paused: m.Paused, Consumers: []Consumer{}, Counts: queueCountsOf(m.Counts),
	}
	for _, c := range m.Consumers {
		out.Consumers = append(out.Consumers, Consumer{c.Name, c.InFlight, secondsSince(c.LastClaimUs)})
	}
	if h := m.Holds; h != nil {
		out.Holds = &QueueHolds{h.Suspects, h.Unreadable, h.UnreadableError, h.Limit, h.Conflicts}
	}
	if r := m.Rates; r != nil {
		out.Rates = &QueueRates{r.Acked, r.Failed, float64(r.WindowMs) / 1000}
	}
	return out
}

// QueueSettings is the JSON form of a queue's settings after a change.
type QueueSettings struct {
	Settings map[string]string `json:"settings"`
}

// QueueSettingsOf renders the response to a change of a queue.
func QueueSettingsOf(m *quirev1.AlterQueueResponse) QueueSettings {
	return QueueSettings{Settings(m.GetSettings().GetValues())}
}
