package jsonl

import "strconv"

// Histogram is the JSON form of a topic's record counts by append time.
type Histogram struct {
	From   string   `json:"from"`
	To     string   `json:"to"`
	Step   int64    `json:"step_us"`
	Counts []uint64 `json:"counts"`
}

// Trim is the JSON form of the result of removing a topic's oldest records, or of a dry run of that.
type Trim struct {
	// Before is the cursor before which the records are removed.
	Before  string `json:"before"`
	Records uint64 `json:"records"`
	// Bytes is the size of the segments that hold only removed records.
	Bytes  uint64 `json:"bytes"`
	DryRun bool   `json:"dry_run,omitempty"`
	// Unconfirmed names the nodes that have not confirmed the removal. They may still serve the removed records
	// until they have caught up with the cluster.
	Unconfirmed []string `json:"unconfirmed_nodes,omitempty"`
}

// AddField adds a string field to the non-empty JSON object at the end of dst. It omits an empty value.
func AddField(dst []byte, name, value string) []byte {
	if value == "" {
		return dst
	}
	dst = append(AppendString(append(dst[:len(dst)-1], ','), name), ':')
	return append(AppendString(dst, value), '}')
}

// AddKafkaPosition adds a record's partition and Kafka offset to the JSON object at the end of dst.
func AddKafkaPosition(dst []byte, partition int32, offset int64) []byte {
	dst = strconv.AppendInt(append(dst[:len(dst)-1], `,"kafka":{"partition":`...), int64(partition), 10)
	return append(strconv.AppendInt(append(dst, `,"offset":`...), offset, 10), "}}"...)
}
