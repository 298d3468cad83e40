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
