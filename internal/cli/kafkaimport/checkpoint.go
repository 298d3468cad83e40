package kafkaimport

import (
	"maps"
	"slices"

	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// checkpointVersion is the version of the JSON form of a checkpoint.
const checkpointVersion = 1

// checkpoint is the progress of one topic's import.
type checkpoint struct {
	Version int      `json:"version"`
	Source  identity `json:"source"`
	// Cursor is how far the destination has been read back.
	Cursor     string     `json:"cursor"`
	Partitions []progress `json:"partitions"`
	// Foreign counts the destination's records that the import did not write, or that were deleted before it read them.
	Foreign uint64 `json:"foreign,omitempty"`
	// Bytes is the approximate size of the copied records, and Marks the number of marks that have been saved.
	Bytes uint64 `json:"bytes"`
	Marks int    `json:"marks"`
	// Groups has a digest of the offsets with which each group was last imported.
	Groups map[string]string `json:"groups,omitempty"`
}

// identity identifies a source topic. Brokers before Kafka 2.8 have no topic IDs.
type identity struct {
	Cluster string `json:"cluster"`
	Topic   string `json:"topic"`
	TopicID string `json:"topic_id,omitempty"`
}

// progress is the progress of one source partition.
type progress struct {
	// Next is the offset from which to fetch. Ahead holds the offsets from Next on that are already stored.
	Next  int64          `json:"next"`
	Ahead map[int64]bool `json:"ahead,omitempty"`
	// Top is one more than the highest offset stored. It is below Next after a transaction's marker.
	Top int64 `json:"top"`
	// Copied is the number of records stored, and therefore the sequence number of the next.
	Copied uint64 `json:"copied"`
}

// bounds are the offsets of a source partition. Between stable and end are records of open transactions, and those after them.
type bounds struct{ start, stable, end int64 }

// offsetSpan is the offsets of a partition from From up to but excluding To.
type offsetSpan struct {
	partition int32
	from, to  int64
}

// observe accounts for the next record of the destination.
func (c *checkpoint) observe(r *record.Record) {
	o, ok := originOf(r)
	if !ok || int(o.partition) >= len(c.Partitions) || c.has(o) {
		c.Foreign++ // a writer may have passed the header on
		return
	}
	p := &c.Partitions[o.partition]
	if p.Ahead == nil {
		p.Ahead = map[int64]bool{}
	}
	p.Ahead[o.offset], p.Top = true, max(p.Top, o.offset+1)
	p.Copied++
	c.Bytes += uint64(sizeOf(r))
}

// has reports whether the source record at o needs no copying.
func (c *checkpoint) has(o origin) bool {
	p := &c.Partitions[o.partition]
	return o.offset < p.Next || p.Ahead[o.offset]
}

// missing returns the records that still need copying, in the same order.
func (c *checkpoint) missing(records []incoming) []incoming {
	return slices.DeleteFunc(slices.Clone(records), func(r incoming) bool { return c.has(r.origin) })
}

// advance records that a partition is done below the given offset.
func (c *checkpoint) advance(partition int32, next int64) {
	p := &c.Partitions[partition]
	p.Next = max(p.Next, next)
	maps.DeleteFunc(p.Ahead, func(offset int64, _ bool) bool { return offset < p.Next })
}

// reconcile checks that the import can continue from a source with the given identity and bounds, and adds the partitions
// that are new. It returns the offsets that the source has deleted although they may have had uncopied records.
func (c *checkpoint) reconcile(source identity, partitions []bounds, elastic bool) (deleted []offsetSpan, err error) {
	switch was := c.Source; {
	case was.Topic != source.Topic || was.Cluster != source.Cluster:
		return nil, conflict("it is a copy of topic %q of cluster %q, not of topic %q of cluster %q", was.Topic, was.Cluster, source.Topic, source.Cluster)
	case was.TopicID != source.TopicID && was.TopicID != "" && source.TopicID != "":
		return nil, conflict("the source topic has been deleted and created again")
	case len(partitions) < len(c.Partitions), len(partitions) > len(c.Partitions) && !elastic:
		return nil, conflict("the source had %d partitions, and now has %d", len(c.Partitions), len(partitions))
	}
	c.Partitions = append(c.Partitions, make([]progress, len(partitions)-len(c.Partitions))...)
	for i, b := range partitions {
		p := &c.Partitions[i]
		for p.Next < b.start && p.Ahead[p.Next] {
			delete(p.Ahead, p.Next)
			p.Next++
		}
		if p.Top > b.end {
			return nil, conflict("partition %d of the source ends at offset %d, but offset %d was copied: the source has lost records", i, b.end, p.Top-1)
		}
		if p.Next < b.start {
			deleted = append(deleted, offsetSpan{int32(i), p.Next, b.start})
		}
	}
	return deleted, nil
}

// conflict returns the error for a destination that cannot become a copy of the source.
func conflict(format string, args ...any) error {
	return status.New(status.ConditionFailed, format+"; import into a new topic with --into, or delete this one", args...)
}

// behind returns the offsets that remain to be fetched to reach the given bounds.
func (c *checkpoint) behind(partitions []bounds) (spans []offsetSpan) {
	for i, b := range partitions {
		if next := c.Partitions[i].Next; next < b.stable {
			spans = append(spans, offsetSpan{int32(i), next, b.stable})
		}
	}
	return spans
}

// copied returns the number of records that all runs have stored.
func (c *checkpoint) copied() (n uint64) {
	for i := range c.Partitions {
		n += c.Partitions[i].Copied
	}
	return n
}

// commits maps source partitions to a group's committed offsets.
type commits map[int32]int64

// consumed reports whether the group has processed a record of the destination.
func (g commits) consumed(r *record.Record) bool {
	o, ok := originOf(r)
	return ok && o.offset < g[o.partition]
}

// passed reports whether the group has processed every record before the checkpoint's cursor.
func (g commits) passed(c *checkpoint) bool {
	for i := range c.Partitions {
		if c.Partitions[i].Top > g[int32(i)] {
			return false
		}
	}
	return c.Foreign == 0
}

// checkCopied returns an error if the group is ahead of the import. It would receive records again that it has processed.
func (g commits) checkCopied(c *checkpoint) error {
	for _, partition := range slices.Sorted(maps.Keys(g)) {
		if int(partition) >= len(c.Partitions) || g[partition] > c.Partitions[partition].Next {
			return status.New(status.ConditionFailed, "it has committed offset %d of partition %d, which the import has not reached: "+
				"wait for open transactions to end, and run the import again", g[partition], partition)
		}
	}
	return nil
}
