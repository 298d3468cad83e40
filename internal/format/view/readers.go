package view

import (
	"cmp"
	"strconv"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// Lag is the JSON form of how far a group, a member or a queue is behind the end of its topic.
type Lag struct {
	Records   uint64  `json:"lag_records"`
	Seconds   float64 `json:"lag_seconds"`
	Estimated bool    `json:"estimated,omitempty"`
}

func lagOf(m *quirev1.Lag) Lag {
	return Lag{m.GetRecords(), secondsSince(m.GetOldestUs()), m.GetEstimated()}
}

// RetentionRisk reports that the backlog of a group or queue has used up most of a retention setting.
type RetentionRisk struct {
	Setting string `json:"setting"`
	Limit   string `json:"limit"`
	Percent uint32 `json:"percent"`
}

func retentionRiskOf(m *quirev1.RetentionRisk) *RetentionRisk {
	if m == nil {
		return nil
	}
	return &RetentionRisk{m.Setting, m.Limit, m.Percent}
}

// Group is the JSON form of the state of a consumer group.
type Group struct {
	Lag
	Cursor  string   `json:"cursor"`
	Members []Member `json:"members"`
	Paused  bool     `json:"paused,omitempty"`
	// Missed counts the removed records after the group's position.
	Missed    uint64         `json:"missed,omitempty"`
	Retention *RetentionRisk `json:"retention,omitempty"`
	// State and UncommittedPartitions are set only for a Kafka group. The lag omits those partitions.
	State                 string `json:"state,omitempty"`
	UncommittedPartitions uint32 `json:"uncommitted_partitions,omitempty"`
	// Partitions lists all partitions of a Kafka group's topic.
	Partitions []PartitionLag `json:"partitions,omitempty"`
}

// Member is the JSON form of a member of a group.
type Member struct {
	Member string `json:"member"`
	Parts  uint32 `json:"parts"`
	Lag
}

// MemberName returns the name of a group's member, or its ID if it has no name.
func MemberName(id uint64, name string) string { return cmp.Or(name, strconv.FormatUint(id, 16)) }

// GroupOf renders the description of a group.
func GroupOf(m *quirev1.DescribeGroupResponse) Group {
	out := Group{Lag: lagOf(m.Lag), Cursor: m.Cursor, Members: []Member{}, Paused: m.Paused, Missed: m.Missed, Retention: retentionRiskOf(m.Retention)}
	out.State, out.UncommittedPartitions, out.Partitions = m.KafkaState, m.UncommittedParts, partitionLagsOf(m.Partitions)
	for _, member := range m.Members {
		out.Members = append(out.Members, Member{MemberName(member.Member, member.Name), member.Parts, lagOf(member.Lag)})
	}
	return out
}

// Reader is the JSON form of a group or queue in a listing.
type Reader struct {
	Topic string `json:"topic"`
	Kind  string `json:"kind"`
	Name  string `json:"name"`
	Lag
	Paused  bool   `json:"paused,omitempty"`
	Members uint32 `json:"members,omitempty"`
	Dead    uint64 `json:"dead,omitempty"`
	Error   string `json:"error,omitempty"`
	// Missed counts the records that were removed before the reader had finished them.
	Missed    uint64         `json:"missed,omitempty"`
	Retention *RetentionRisk `json:"retention,omitempty"`
	Counts    *QueueCounts   `json:"counts,omitempty"`
	// State is set only for a Kafka group.
	State string `json:"state,omitempty"`
}

// KafkaGroupKind is the kind of a Reader that is a Kafka group.
const KafkaGroupKind = "kafka-group"

// ReadersOf renders a page of groups and queues.
func ReadersOf(m *quirev1.ListReaderLagResponse) []Reader {
	out := make([]Reader, len(m.Readers))
	for i, r := range m.Readers {
		out[i] = Reader{
			r.Topic, "group", r.Name, lagOf(r.Lag), r.Paused, r.Members, r.Dead, r.Error, r.Missed, retentionRiskOf(r.Retention), queueCountsOf(r.Counts),
			r.KafkaState,
		}
		if r.IsQueue {
			out[i].Kind = "queue"
		} else if r.KafkaState != "" {
			out[i].Kind = KafkaGroupKind
		}
	}
	return out
}

// ResetEffect is the JSON form of what a purge or reset changes, or would change.
type ResetEffect struct {
	Skipped   uint64 `json:"skipped"`
	Repeated  uint64 `json:"repeated"`
	Leased    uint64 `json:"leased"`
	Estimated bool   `json:"estimated,omitempty"`
	Created   bool   `json:"created,omitempty"`
}

// ResetEffectOf renders the response to a purge, a reset of a queue, or a dry run.
func ResetEffectOf[M interface{ GetEffect() *quirev1.ResetEffect }](m M) ResetEffect {
	e := m.GetEffect()
	return ResetEffect{e.GetSkipped(), e.GetRepeated(), e.GetLeased(), e.GetEstimated(), e.GetCreated()}
}
