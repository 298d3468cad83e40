package kafkaimport

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// The versions of the JSON form of a checkpoint. A copy that keeps its source's offsets has the newer one, so that earlier releases
// do not continue it with other offsets.
const (
	renumberedVersion  = 2
	keptOffsetsVersion = 3
)

// checkpoint is the progress of one topic's import.
type checkpoint struct {
	Version int      `json:"version"`
	Source  identity `json:"source"`
	// Run is the random ID of the run that has last taken the import over.
	Run string `json:"run"`
	// Cursor is how far the destination has been read back.
	Cursor     string     `json:"cursor"`
	Partitions []progress `json:"partitions"`
	// Foreign counts the destination's records that the import did not write, or that were deleted before it read them.
	Foreign uint64 `json:"foreign,omitempty"`
	// Lost counts the records that retention, a trim or a crash has removed from the destination since the import began.
	Lost uint64 `json:"lost,omitempty"`
	// Bytes is the approximate size of the copied records, and Marks the number of marks that have been saved.
	Bytes uint64 `json:"bytes"`
	Marks int    `json:"marks"`
	// CaughtUp is a time before which every record committed at the source has been fetched, or else when the import began.
	CaughtUp time.Time `json:"caught_up"`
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
	// Next is the first offset that is not done. Ahead holds the offsets from Next on that are already stored.
	Next  int64          `json:"next"`
	Ahead map[int64]bool `json:"ahead,omitempty"`
	// Top is one more than the highest offset stored. It is below Next after a transaction's marker.
	Top int64 `json:"top"`
	// Copied is the number of records stored, and therefore the sequence number of the next.
	Copied uint64     `json:"copied"`
	Last   lastRecord `json:"last"`
	// The other fields are for a copy that keeps offsets. Filled is an offset that its partition is known to have reached.
	Filled int64 `json:"filled,omitempty"`
	// Exact is the offset that it had reached before the topic got its first foreign record.
	Exact int64 `json:"exact,omitempty"`
	// Shifted is set once another writer has taken an offset of the source. The later records are renumbered.
	Shifted bool `json:"shifted,omitempty"`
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
		c.noteForeign(1) // a writer may have passed the header on
		return
	}
	c.noteStored(o, r)
}

func (c *checkpoint) keepsOffsets() bool { return c.Version == keptOffsetsVersion }

// reached returns an offset that the partition has reached in a copy that keeps offsets.
func (p *progress) reached() int64 { return max(p.Top, p.Filled) }

// noteForeign accounts for n records that may be another writer's.
func (c *checkpoint) noteForeign(n uint64) {
	if c.Foreign == 0 && c.keepsOffsets() {
		for i := range c.Partitions {
			c.Partitions[i].Exact = c.Partitions[i].reached()
		}
	}
	c.Foreign += n
}

// noteCompacted accounts for the records that compaction removed before they were read back. A partition is written in order, so
// those are the ones that precede a stored record.
func (c *checkpoint) noteCompacted(records []incoming) {
	for i := range records {
		if r := &records[i]; r.offset < c.Partitions[r.partition].Top && !c.has(r.origin) {
			c.noteStored(r.origin, &r.Record)
		}
	}
}

// noteStored accounts for a record of the source that was not known to be stored.
func (c *checkpoint) noteStored(o origin, r *record.Record) {
	p := &c.Partitions[o.partition]
	if p.Ahead == nil {
		p.Ahead = map[int64]bool{}
	}
	p.Ahead[o.offset], p.Top = true, max(p.Top, o.offset+1)
	p.Copied++
	p.Last.note(o.offset, r)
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
	case len(partitions) < len(c.Partitions), len(partitions) > len(c.Partitions) && !elastic && !c.keepsOffsets():
		return nil, conflict("the source had %d partitions, and now has %d", len(c.Partitions), len(partitions))
	}
	c.Partitions = append(c.Partitions, make([]progress, len(partitions)-len(c.Partitions))...)
	for i, b := range partitions {
		p := &c.Partitions[i]
		for p.Next < b.start && p.Ahead[p.Next] {
			delete(p.Ahead, p.Next)
			p.Next++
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

// behind returns the number of offsets that remain to be done to reach the given bounds.
func (c *checkpoint) behind(partitions []bounds) (n int64) {
	for i, b := range partitions {
		n += max(b.stable-c.Partitions[i].Next, 0)
	}
	return n
}

// lastStageOffsets is the backlog that an elastic import copies in one stage.
const lastStageOffsets = 100

// nextStage returns the offset that each partition must reach before any goes further, and reports whether those are the ends.
//
// In an elastic topic, a group repeats all that it has processed after the first record that it has not. If one partition
// were finished before the next began, a group that lags by one record would repeat nearly the whole topic. Each stage
// therefore leaves the last quarter of every partition's backlog, which keeps the repeats in proportion to the lag. A merge by
// timestamp would need a batch of every partition in memory.
func (c *checkpoint) nextStage(partitions []bounds, elastic bool) (targets []int64, last bool) {
	last = !elastic || c.behind(partitions) <= lastStageOffsets
	for i, b := range partitions {
		target := b.stable
		if !last {
			target -= max(b.stable-c.Partitions[i].Next, 0) / 4
		}
		targets = append(targets, target)
	}
	return targets, last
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

// inCopy returns the offsets at which the group continues in a copy that keeps offsets. They differ only if it would otherwise
// miss the records of another writer.
func (g commits) inCopy(c *checkpoint) commits {
	offsets := maps.Clone(g)
	for partition, offset := range g {
		if c.Foreign > 0 {
			offsets[partition] = min(offset, c.Partitions[partition].Exact)
		}
	}
	return offsets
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
func (g commits) checkCopied(c *checkpoint, partitions []bounds) error {
	for _, partition := range slices.Sorted(maps.Keys(g)) {
		var reason string
		switch offset := g[partition]; {
		case int(partition) >= len(partitions):
			reason = "which the source does not have: delete that offset at the source"
		case offset > partitions[partition].end:
			reason = fmt.Sprintf("which ends at offset %d at the source: reset the group's offset there", partitions[partition].end)
		case offset > c.Partitions[partition].Next:
			reason = "which the import has not reached: wait for open transactions to end"
		default:
			continue
		}
		return status.New(status.ConditionFailed, "it has committed offset %d of partition %d, %s, and run the import again", g[partition], partition, reason)
	}
	return nil
}
