package rewriteplan

import (
	"maps"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// KeyBytes is the most memory that a Pass needs for a key.
const KeyBytes = 64

// Pass is one compaction of a partition. It first learns the last offset of each key among the new records, until its memory is full. It
// is then the Filter that drops the earlier records of those keys. Segments must be replaced oldest first. All offsets are Kafka offsets.
type Pass struct {
	// Moved must be filled before the pass filters, unless it is nil.
	Moved *MovedKeys

	topic  ident.TopicID
	before catalog.Compaction
	// end is the offset up to which the pass compacts, and tombstonesBelow the one below which it drops tombstones.
	end, tombstonesBelow uint64
	last                 map[catalog.KeyDigest]uint64
	maxKeys              int
	// survivors has the values of last in order. It is complete unless keyless is set, since records without a key survive too.
	survivors      []uint64
	keyless        bool
	keptTombstones bool
}

// NewPass starts the pass that is due in a partition.
func NewPass(p *Partition, d Due, memory int64) *Pass {
	var moved *MovedKeys
	if d.Tombstones > 0 {
		if moved = newMovedKeys(p.Topic, p.Active, memory/4); moved != nil {
			memory -= memory / 4
		}
	}
	return &Pass{
		Moved: moved, topic: p.Topic.ID, before: p.Active.Compacted(), end: d.End, tombstonesBelow: d.Tombstones,
		last: map[catalog.KeyDigest]uint64{}, maxKeys: max(int(memory/KeyBytes), 1),
	}
}

// Memory returns the approximate size of the pass in bytes.
func (p *Pass) Memory() int64 { return int64(len(p.last)) * KeyBytes }

// Reaches reports whether the pass concerns the part of a range that starts after the given number of user records.
func (p *Pass) Reaches(r *catalog.Range, userBefore uint64) bool {
	return r.KafkaOffset(userBefore) < p.end
}

// IsNew reports whether some of count user records, which follow userBefore others in a range, must be passed to Learn.
func (p *Pass) IsNew(r *catalog.Range, userBefore, count uint64) bool {
	return count > 0 && r.KafkaOffset(userBefore+count) > p.before.Clean && p.Reaches(r, userBefore)
}

// Learn notes a user record. The records must come in order.
func (p *Pass) Learn(r *catalog.Range, h *batch.Header, e *batch.Entry) {
	at := r.KafkaOffset(h.UserBefore) + uint64(e.Index)
	if at < p.before.Clean || at >= p.end {
		return
	}
	if e.Key == nil {
		p.keyless = true
		return
	}
	key := catalog.DigestKey(p.topic, e.Key)
	if len(p.last) >= p.maxKeys {
		if _, known := p.last[key]; !known {
			p.end = at
			return
		}
	}
	p.last[key] = at
}

// Judge implements Filter. It spares the decompression of the new batches that have no survivor.
func (p *Pass) Judge(r *catalog.Range, h *batch.Header) Verdict {
	from, to := r.KafkaOffset(h.UserBefore), r.KafkaOffset(h.UserBefore+h.UserRecords())
	switch {
	case from >= p.end:
		return KeepAll
	case h.Kind != batch.Data || p.keyless || from < p.before.Clean || to > p.end:
		return Examine
	case p.survivors == nil:
		p.survivors = slices.AppendSeq(make([]uint64, 0, len(p.last)), maps.Values(p.last))
		slices.Sort(p.survivors)
	}
	if i, _ := slices.BinarySearch(p.survivors, from); i < len(p.survivors) && p.survivors[i] < to {
		return Examine
	}
	return DropAll
}

// Keeps implements Filter.
func (p *Pass) Keeps(r *catalog.Range, h *batch.Header, e *batch.Entry) bool {
	if e.Key == nil {
		return true
	}
	last, known := p.last[catalog.DigestKey(p.topic, e.Key)]
	at := r.KafkaOffset(h.UserBefore)
	if h.Kind != batch.Data {
		return !known || last < at // a redriven copy has no Kafka offset, and lies just before that one
	}
	if at += uint64(e.Index); last > at {
		return false
	}
	if e.Tombstone && at < p.tombstonesBelow {
		return p.Moved.has(e.Key)
	}
	p.keptTombstones = p.keptTombstones || e.Tombstone
	return true
}

// Result returns the partition's progress once every segment that the pass reaches has been filtered.
func (p *Pass) Result() catalog.Compaction {
	after := catalog.Compaction{Clean: p.end, Tombstones: p.keptTombstones}
	if p.keptTombstones && p.tombstonesBelow == 0 {
		after.Horizon, after.HorizonTime = p.before.Horizon, p.before.HorizonTime
	}
	return after
}
