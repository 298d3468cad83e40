package jsonl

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

// Tiering is the JSON form of where a topic's data is stored. A segment can be both local and in the bucket.
type Tiering struct {
	LocalBytes  uint64 `json:"local_bytes"`
	BucketBytes uint64 `json:"bucket_bytes"`
	// BacklogBytes is the size of the sealed segments that wait for their upload.
	BacklogBytes uint64 `json:"backlog_bytes"`
	// BucketError is the cause if nodes cannot use the bucket, or have found one of the topic's objects damaged. Only
	// `quire topic describe` sets it.
	BucketError string `json:"bucket_error,omitempty"`
}

// TieringOf sums up the segments of a topic with the given settings. It returns nil if the topic has no local limit
// and nothing in the bucket.
func TieringOf(settings map[string]string, ranges []Range) *Tiering {
	limited := func(name string) bool { return settings[name] != "" && settings[name] != "0" }
	tiered, t := limited("local-age") || limited("local-bytes"), &Tiering{}
	for i := range ranges {
		for _, s := range ranges[i].Segments {
			if !s.Released {
				t.LocalBytes += s.Bytes
			}
			if s.InBucket {
				t.BucketBytes += s.Bytes
			} else if s.Sealed && tiered {
				t.BacklogBytes += s.Bytes
			}
		}
	}
	if !tiered && t.BucketBytes == 0 {
		return nil
	}
	return t
}
