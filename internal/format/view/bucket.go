package view

import (
	"github.com/quirelog/quire/internal/format/jsonl"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// BucketStatus is the JSON form of the state of the cluster's bucket and of its tiered topics.
type BucketStatus struct {
	Location       string `json:"location"`
	Healthy        bool   `json:"healthy"`
	Topics         int    `json:"topics"`
	LocalBytes     uint64 `json:"local_bytes"`
	BucketBytes    uint64 `json:"bucket_bytes"`
	ReleasedBytes  uint64 `json:"released_bytes"`
	BacklogBytes   uint64 `json:"backlog_bytes"`
	BacklogSince   string `json:"backlog_since,omitempty"`
	RetiredObjects uint64 `json:"retired_objects"`
	// Recovery is absent if the cluster writes no recovery manifests.
	Recovery *RecoveryStatus `json:"recovery,omitempty"`
}

// RecoveryStatus is the JSON form of the state of the cluster's recovery manifests.
type RecoveryStatus struct {
	IntervalMs int64 `json:"interval_ms"`
	// Complete is the time up to which the last complete manifest has the cluster's data. It and AgeMs are absent if
	// there is no such manifest.
	Complete        string   `json:"complete,omitempty"`
	AgeMs           *int64   `json:"age_ms,omitempty"`
	StaleTopicCount int      `json:"stale_topic_count"`
	StaleTopics     []string `json:"stale_topics,omitempty"`
	Failures        int      `json:"failures"`
	Error           string   `json:"error,omitempty"`
	Superseded      bool     `json:"superseded"`
}

func bucketStatusOf(m *quirev1.BucketStatus) *BucketStatus {
	if m == nil {
		return nil
	}
	return &BucketStatus{
		Location: m.Location, Healthy: m.Healthy, Topics: int(m.Topics), LocalBytes: m.LocalBytes, BucketBytes: m.BucketBytes,
		ReleasedBytes: m.ReleasedBytes, BacklogBytes: m.BacklogBytes, BacklogSince: jsonl.Micros(m.BacklogSinceUs),
		RetiredObjects: m.RetiredObjects, Recovery: recoveryStatusOf(m.Recovery),
	}
}

func recoveryStatusOf(m *quirev1.RecoveryStatus) *RecoveryStatus {
	if m == nil {
		return nil
	}
	out := &RecoveryStatus{
		IntervalMs: m.IntervalUs / 1000, StaleTopicCount: int(m.StaleTopicCount), StaleTopics: m.StaleTopics,
		Failures: int(m.Failures), Error: m.Error, Superseded: m.Superseded,
	}
	if m.CompleteUs != 0 {
		out.Complete, out.AgeMs = jsonl.Micros(m.CompleteUs), new(m.AgeUs/1000)
	}
	return out
}
