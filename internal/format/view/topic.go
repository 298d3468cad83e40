package view

import (
	"encoding/json"
	"fmt"

	"github.com/quirelog/quire/internal/format/jsonl"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// Topic is the JSON form of a topic.
type Topic struct {
	Name     string            `json:"name"`
	Type     string            `json:"type"`
	ID       string            `json:"id"`
	Created  string            `json:"created"`
	Settings map[string]string `json:"settings"`
}

// TopicOf renders a topic.
func TopicOf(m *quirev1.Topic) Topic {
	return Topic{m.GetName(), m.GetType(), m.GetId(), timestamp(m.GetCreatedUs()), Settings(m.GetSettings().GetValues())}
}

// TopicDescription is the JSON form of a topic with its ranges and segments.
type TopicDescription struct {
	Topic
	Records uint64    `json:"records"`
	Bytes   uint64    `json:"bytes"`
	Keys    *KeyUsage `json:"key_usage,omitempty"`
	Tiering *Tiering  `json:"tiering,omitempty"`
	Ranges  []Range   `json:"ranges"`
}

// KeyUsage is the JSON form of the space usage of a cache or counter topic.
type KeyUsage struct {
	Live        uint64 `json:"live_bytes"`
	Dead        uint64 `json:"dead_bytes"`
	Reclaimable uint64 `json:"reclaimable_bytes"`
}

// TopicDescriptionOf renders the description of a topic.
func TopicDescriptionOf(m *quirev1.DescribeTopicResponse) TopicDescription {
	out := TopicDescription{Topic: TopicOf(m.Topic), Ranges: each(m.Ranges, rangeOf)}
	for _, r := range m.Ranges {
		out.Records += r.Records
		out.Bytes += r.Bytes
	}
	if k := m.KeyUsage; k != nil {
		out.Keys = &KeyUsage{k.LiveBytes, k.DeadBytes, k.ReclaimableBytes}
	}
	out.Tiering = tieringOf(m.Topic.GetSettings().GetValues(), out.Ranges)
	return out
}

// Range is the JSON form of a topic's range in operator views. Key positions are hexadecimal strings, because
// not all JSON parsers support 64-bit integers.
type Range struct {
	ID      uint64 `json:"id"`
	First   string `json:"first_position"`
	Last    string `json:"last_position"`
	Epoch   uint64 `json:"epoch"`
	Start   uint64 `json:"start_offset"`
	End     uint64 `json:"end_offset"`
	Records uint64 `json:"records"`
	Bytes   uint64 `json:"bytes"`
	// ByLoad is set if the range's lower boundary comes from an automatic split under write load.
	ByLoad bool `json:"by_load"`
	// Rate is the write throughput in bytes per second. If one key accounts for so much of it that a split
	// would not help, HotKey is that key and HotPercent is its share.
	Rate       uint64          `json:"bytes_per_second"`
	HotKey     json.RawMessage `json:"hot_key,omitempty"`
	HotPercent int             `json:"hot_percent,omitempty"`
	Segments   []Segment       `json:"segments"`
	// Parents are the ranges that were split or merged to create this one. A range with Children accepts no
	// more records.
	Parents  []uint64 `json:"parents"`
	Children []uint64 `json:"children"`
	// Leader names the node that leads an active range. Origin is created, split, load-split or merge. Created and
	// Ended are the approximate times at which the range was created and replaced.
	Leader  string `json:"leader,omitempty"`
	Origin  string `json:"origin,omitempty"`
	Created string `json:"created,omitempty"`
	Ended   string `json:"ended,omitempty"`
	// Partition is the Kafka partition whose records the range holds, if any.
	Partition *uint32 `json:"partition,omitempty"`
}

// Segment is the JSON form of a segment of a range.
type Segment struct {
	ID     uint64 `json:"id"`
	Epoch  uint64 `json:"epoch"`
	Start  uint64 `json:"start_offset"`
	End    uint64 `json:"end_offset"`
	Sealed bool   `json:"sealed"`
	Bytes  uint64 `json:"bytes"`
	// Nodes lists the nodes that hold a complete replica. It is empty on a single-node broker.
	Nodes []string `json:"nodes"`
	// InBucket is set if the bucket has a verified copy of the segment. Released is set if the replicas on the nodes
	// have been given up, so that the segment is stored only in the bucket.
	InBucket bool `json:"in_bucket,omitempty"`
	Released bool `json:"released,omitempty"`
}

func rangeOf(m *quirev1.Range) Range {
	out := Range{
		ID: m.Id, First: fmt.Sprintf("%016x", m.FirstPosition), Last: fmt.Sprintf("%016x", m.LastPosition), Epoch: m.Epoch,
		Start: m.StartOffset, End: m.EndOffset, Records: m.Records, Bytes: m.Bytes,
		ByLoad: m.ByLoad, Rate: m.Rate, HotPercent: int(m.HotPercent),
		Segments: each(m.Segments, segmentOf), Parents: jsonl.NonNil(m.Parents), Children: jsonl.NonNil(m.Children),
		Leader: m.Leader, Origin: m.Origin, Created: jsonl.Micros(m.CreatedUs), Ended: jsonl.Micros(m.EndedUs), Partition: m.Partition,
	}
	if m.HotKey != nil {
		out.HotKey = jsonl.AppendBytes(nil, m.HotKey)
	}
	return out
}

func segmentOf(m *quirev1.Segment) Segment {
	return Segment{
		ID: m.Id, Epoch: m.Epoch, Start: m.StartOffset, End: m.EndOffset, Sealed: m.Sealed, Bytes: m.Bytes, Nodes: jsonl.NonNil(m.Nodes),
		InBucket: m.InBucket, Released: m.Released,
	}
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

// tieringOf sums up the segments of a topic with the given settings. It returns nil if the topic has no local limit
// and nothing in the bucket.
func tieringOf(settings map[string]string, ranges []Range) *Tiering {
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
