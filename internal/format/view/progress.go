package view

import (
	"github.com/quirelog/quire/internal/format/jsonl"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// History is the JSON form of the backlog of a group or queue during the last hour.
type History struct {
	From        string         `json:"from"`
	To          string         `json:"to"`
	StepSeconds float64        `json:"step_seconds"`
	Points      []HistoryPoint `json:"points"`
	// Limited is set if the coordinator had more active groups and queues than it can record.
	Limited bool `json:"limited,omitempty"`
}

// HistoryPoint is the JSON form of the backlog at one time. Only a queue has Ready, Leased and Retrying.
type HistoryPoint struct {
	Time      string  `json:"time"`
	Records   uint64  `json:"lag_records"`
	Ready     *uint64 `json:"ready,omitempty"`
	Leased    *uint64 `json:"leased,omitempty"`
	Retrying  *uint64 `json:"retrying,omitempty"`
	Estimated bool    `json:"estimated,omitempty"`
	// AfterGap is set if nothing is known about the time since the previous point, or since From.
	AfterGap bool `json:"after_gap,omitempty"`
}

// HistoryOf renders the history of a group or queue.
func HistoryOf(m *quirev1.ReaderHistoryResponse, isQueue bool) History {
	out := History{jsonl.Micros(m.FromUs), jsonl.Micros(m.ToUs), float64(m.StepUs) / 1e6, make([]HistoryPoint, len(m.Points)), m.Limited}
	for i, p := range m.Points {
		point := HistoryPoint{Time: jsonl.Micros(p.TimeUs), Records: p.Lag, Estimated: p.Estimated, AfterGap: p.AfterGap}
		if isQueue {
			point.Ready, point.Leased, point.Retrying = &p.Ready, &p.Leased, &p.Retrying
		}
		out.Points[i] = point
	}
	return out
}

// PartitionLag is the JSON form of a Kafka group's progress in one partition. Offset and Records are absent without a committed offset.
type PartitionLag struct {
	Partition int32   `json:"partition"`
	Offset    *int64  `json:"offset,omitempty"`
	Start     int64   `json:"start_offset"`
	End       int64   `json:"end_offset"`
	Records   *uint64 `json:"lag_records,omitempty"`
	Member    string  `json:"member,omitempty"`
}

func partitionLagsOf(list []*quirev1.KafkaPartitionLag) (out []PartitionLag) {
	for _, m := range list {
		p := PartitionLag{Partition: m.Partition, Offset: m.Offset, Start: m.Start, End: m.End, Member: m.Member}
		if m.Offset != nil {
			p.Records = &m.Lag
		}
		out = append(out, p)
	}
	return out
}

// KafkaReset is the JSON form of what the reset of a Kafka group changes, or would change.
type KafkaReset struct {
	Skipped    uint64         `json:"skipped"`
	Repeated   uint64         `json:"repeated"`
	Created    bool           `json:"created,omitempty"`
	Partitions []OffsetChange `json:"partitions"`
}

// OffsetChange is the JSON form of a partition's offset before and after a reset.
type OffsetChange struct {
	Partition int32  `json:"partition"`
	Previous  *int64 `json:"previous_offset,omitempty"`
	Offset    int64  `json:"offset"`
}

// KafkaResetOf renders the response to the reset of a Kafka group.
func KafkaResetOf(m *quirev1.ResetKafkaGroupResponse) KafkaReset {
	out := KafkaReset{m.Effect.GetSkipped(), m.Effect.GetRepeated(), m.Effect.GetCreated(), make([]OffsetChange, len(m.Partitions))}
	for i, p := range m.Partitions {
		out.Partitions[i] = OffsetChange{p.Partition, p.Previous, p.Offset}
	}
	return out
}
