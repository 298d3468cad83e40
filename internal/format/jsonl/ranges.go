package jsonl

import (
	"encoding/json"
	"fmt"
	"time"
)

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
}

// SetHistory sets the range's leader, origin and lifetime. It omits a zero time.
func (r *Range) SetHistory(leader, origin string, created, ended time.Time) {
	r.Leader, r.Origin = leader, origin
	if !created.IsZero() {
		r.Created = Time(created)
	}
	if !ended.IsZero() {
		r.Ended = Time(ended)
	}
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

// Position formats a keyspace position as 16 hexadecimal digits.
func Position(p uint64) string { return fmt.Sprintf("%016x", p) }

// Key encodes an optional key as JSON. It returns nil for a nil key, so that omitempty drops the field.
func Key(b []byte) json.RawMessage {
	if b == nil {
		return nil
	}
	return AppendBytes(nil, b)
}
