//go:build oracle

package kafkaoracle

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// controlBatch is the attribute of a batch whose records consumers do not return.
const controlBatch = 0x20

// eagerCompaction makes both systems compact within seconds.
var eagerCompaction = []string{"min.cleanable.dirty.ratio=0", "max.compaction.lag.ms=1000"}

// compactedPartition tracks which records compaction may remove. That only decides how long to wait: Kafka says what must remain.
type compactedPartition struct {
	*run
	partition
	dropsTombstones bool
	// clock is the time of the last record, and times has those of all offsets.
	clock    int64
	times    []int64
	latest   map[string]int64
	obsolete map[int64]bool
}

func (r *run) newCompactedPartition(p partition) *compactedPartition {
	return &compactedPartition{run: r, partition: p, clock: r.start - time.Hour.Milliseconds(), latest: map[string]int64{}, obsolete: map[int64]bool{}}
}

func playCompaction(r *run) {
	for _, configs := range [][]string{{"cleanup.policy=compact"}, {"cleanup.policy=compact,delete", "delete.retention.ms=100"}} {
		c := r.newCompactedPartition(r.createTopic(1, slices.Concat(configs, eagerCompaction)...))
		c.dropsTombstones = len(configs) > 1
		r.describeConfigs(c.topic)
		by := r.newProducer()
		for round := range int32(2) {
			c.update(by)
			r.stopIfDiverged(r.produce(-1, write{c.partition, newBatch(pick(r, codecs...), message{time: c.clock, key: []byte("k")}, message{time: c.clock})}))
			c.awaitCompaction()
			sent := by.sent[c.partition]
			r.stopIfDiverged(r.produce(-1, write{c.partition, sent[len(sent)-1]}))
			c.probe()
			r.trim(c.partition, pick(r, slices.Sorted(maps.Keys(c.obsolete))...))
			c.probe()
			r.addPartitions(c.topic, 2+round)
		}
	}
	r.compactExistingTopic()
	r.compactLastRecords()
}

// update writes values and tombstones with every codec. Some keys are rare, so that parts of old batches survive.
func (c *compactedPartition) update(by *producer) {
	for i := range 3 * len(codecs) {
		messages := make([]message, pick(c.run, 1, 5, 60))
		for j := range messages {
			c.clock += int64(c.IntN(10))
			key := pick(c.run, []byte{}, fmt.Append(nil, c.IntN(5)), fmt.Append(nil, c.IntN(20)), fmt.Append(nil, c.IntN(300)))
			messages[j] = message{time: c.clock + int64(c.between(-30, 30)), key: key, value: c.field(200)}
			if c.oneIn(4) {
				messages[j].headers = []kmsg.Header{{Key: "trace", Value: c.field(30)}}
			}
		}
		w := c.note(codecs[i%len(codecs)], messages...)
		if i == 0 || c.oneIn(2) {
			w = by.next(w.partition, w.batch)
		}
		c.stopIfDiverged(c.produce(-1, w))
	}
}

// note returns the partition's next batch.
func (c *compactedPartition) note(with codec, messages ...message) write {
	for _, m := range messages {
		if offset := int64(len(c.times)); m.key != nil {
			if earlier, ok := c.latest[string(m.key)]; ok {
				c.obsolete[earlier] = true
			}
			if c.latest[string(m.key)] = offset; m.value == nil && c.dropsTombstones {
				c.obsolete[offset] = true
			}
		}
		c.times = append(c.times, m.time)
	}
	return write{c.partition, newBatch(with, messages...)}
}

// awaitCompaction appends records with new keys until the obsolete ones are gone. Kafka needs a later record to close a segment, and
// another pass to remove tombstones.
func (c *compactedPartition) awaitCompaction() {
	await(c.t, "the compaction of "+c.topic, func() bool {
		c.clock += 2000
		w, done := c.note(uncompressed, message{time: c.clock, key: fmt.Append(nil, "last", len(c.times)), value: []byte("v")}), true
		for _, s := range c.sides() {
			c.prepare(s, func() { call[kmsg.Response](s, produceRequest(s, firstProduceVersion, -1, w)) })
			done = c.isCompacted(s) && done
		}
		return done
	})
}

func (c *compactedPartition) isCompacted(s *side) bool {
	done := true
	c.prepare(s, func() {
		s.onEachNode(func() {
			f := fetch{version: firstZstdFetchVersion, topic: c.topic, maxBytes: 1 << 20, maxPartitionBytes: 1 << 20}
			f.offsets = []fetchOffset{{c.index, s.offset(c.partition, earliest)}}
			left := s.survivors(f, int64(len(c.times)))
			for offset := range c.obsolete {
				done = done && left.get(fmt.Sprint("record ", offset)) == absent
			}
		})
	})
	return done
}

// survivors returns the records from f's offset up to end, with their codecs. It leaves out the bounds of their batches.
func (s *side) survivors(f fetch, end int64) facts {
	result := facts{}
	check(s.consume(f, end, func(b *kmsg.RecordBatch, records []kmsg.Record) {
		codec := fmt.Sprint(", codec ", b.Attributes&7)
		if from := f.offsets[0].offset; from > 0 && b.FirstOffset <= from {
			codec = "" // the rest of a batch that a trim has cut may be too small to compress
		}
		for i := range records {
			if offset := b.FirstOffset + int64(records[i].OffsetDelta); b.Attributes&controlBatch != 0 {
				result["markers"] = "present"
			} else if offset >= f.offsets[0].offset {
				result[fmt.Sprint("record ", offset)] += describeRecord(b, &records[i]) + codec
			}
		}
	}))
	return result
}

func (c *compactedPartition) readFrom(offset int64, note string) {
	c.t.Helper()
	f := c.newFetch(c.partition, offset)
	c.compare(fmt.Sprint(f, ", compacted", note), func(s *side) facts { return s.survivors(f, int64(len(c.times))) })
}

// probe reads the whole partition, and then fetches and seeks at offsets whose records are gone.
func (c *compactedPartition) probe() {
	start, _ := c.bounds(c.partition)
	c.readFrom(start, "")
	for _, target := range []int64{earliest, latest, highestTime, 0} {
		c.seek(c.partition, target)
	}
	for range 8 {
		hole := pick(c.run, slices.Sorted(maps.Keys(c.obsolete))...)
		c.fetchOnce(c.newFetch(c.partition, hole))
		c.readFrom(hole, "")
		c.seek(c.partition, c.times[hole])
	}
}

// compactExistingTopic turns compaction on for a topic that has a record without a key.
func (r *run) compactExistingTopic() {
	c := r.newCompactedPartition(r.createTopic(1, eagerCompaction...))
	r.stopIfDiverged(r.produce(-1, c.note(uncompressed, message{time: c.clock, value: []byte("no key")})))
	c.update(r.newProducer())
	r.stopIfDiverged(r.alterConfigs(c.topic, kmsg.IncrementalAlterConfigOpSet, "cleanup.policy=compact"))
	c.awaitCompaction()
	c.readFrom(0, " after a record without a key")
}

// compactLastRecords deletes a key, and then writes nothing that would close Kafka's segment.
func (r *run) compactLastRecords() {
	c := r.newCompactedPartition(r.createTopic(1, slices.Concat(eagerCompaction, []string{"cleanup.policy=compact", "delete.retention.ms=100"})...))
	c.dropsTombstones = true
	r.stopIfDiverged(r.produce(-1, c.note(uncompressed, message{time: c.clock, key: []byte("k"), value: []byte("v")}, message{time: c.clock, key: []byte("k")})))
	await(r.t, "the compaction of an idle partition", func() bool { return c.isCompacted(r.quire) })
	c.readFrom(0, " while idle")
	r.seek(c.partition, earliest)
	r.seek(c.partition, latest)
}
