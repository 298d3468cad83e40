package kafkaimport

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/record"
)

// lastRecord is the last record that the import has stored or rejected from a partition.
//
// A source that loses its tail gives the same offsets to new records. After a power loss it does so in the same leader epoch,
// so only the content shows it. The import therefore fetches this record again before it continues.
type lastRecord struct {
	// End is the offset after the record. If there is none yet, Digest is 0 and End is the offset at which the import began.
	End    int64  `json:"end"`
	Digest uint64 `json:"digest,omitempty"`
	// Lost is set from when the source is seen without the record until it is seen with it. Otherwise retention or compaction
	// could remove the evidence.
	Lost bool `json:"lost,omitempty"`
}

// digestOf returns a checksum that is not 0, and is the same before and after r is stored.
func digestOf(r *record.Record) uint64 {
	return xxh3.HashSeed(r.Value, xxh3.HashSeed(r.Key, uint64(ident.TimestampOf(r.Time)))) | 1
}

// note accounts for a record that has been stored or rejected.
func (l *lastRecord) note(offset int64, r *record.Record) {
	if offset >= l.End {
		l.End, l.Digest = offset+1, digestOf(r)
	}
}

// checkBounds returns an error if the bounds show that the source has lost copied records. The checkpoint must then be saved.
func (c *checkpoint) checkBounds(partitions []bounds) error {
	for i, b := range partitions {
		last := &c.Partitions[i].Last
		if last.End > b.stable {
			last.Lost = true
			return conflict("the source has lost records: partition %d is committed up to offset %d, but the import had reached %d", i, b.stable, last.End)
		}
		if last.Lost && (last.End <= b.start || last.Digest == 0) {
			return errReusedOffset(int32(i), last.End-1)
		}
	}
	return nil
}

// checkFetched returns an error if f contradicts an earlier fetch of the same offsets. The checkpoint must then be saved.
func (c *checkpoint) checkFetched(f *fetched) error {
	p := &c.Partitions[f.partition]
	if offset := p.Last.End - 1; p.Last.Digest != 0 && f.from <= offset && offset < f.to {
		if i := slices.IndexFunc(f.records, func(r *kgo.Record) bool { return r.Offset == offset }); i >= 0 {
			in := convert(f.records[i], false)
			p.Last.Lost = digestOf(&in.Record) != p.Last.Digest
		}
		if p.Last.Lost = p.Last.Lost || slices.Contains(f.omitted, offset); p.Last.Lost {
			return errReusedOffset(f.partition, offset)
		}
	}
	for _, r := range f.records {
		if p.Last.End <= r.Offset && r.Offset < p.Next { // these were markers and aborted records
			p.Last.Lost = true
			return errReusedOffset(f.partition, r.Offset)
		}
	}
	return nil
}

func errReusedOffset(partition int32, offset int64) error {
	return conflict("the source has lost records and reused their offsets: offset %d of partition %d has changed since it was read", offset, partition)
}

// fetchOffsets holds the offset from which a run fetches each partition next.
type fetchOffsets []int64

// rewind moves back to the last record of each partition that has more to copy, or that the run has not fetched yet.
func (o *fetchOffsets) rewind(c *checkpoint, partitions []bounds) {
	for i, b := range partitions {
		p := &c.Partitions[i]
		from := p.Last.End
		if p.Last.Digest != 0 {
			from--
		}
		if from = min(from, p.Next); i == len(*o) {
			*o = append(*o, from)
		} else if p.Next < b.stable {
			(*o)[i] = from
		}
		(*o)[i] = max((*o)[i], b.start)
	}
}

// upTo returns the offsets that remain to be fetched to reach a target in each partition.
func (o fetchOffsets) upTo(targets []int64) (spans []offsetSpan) {
	for i, target := range targets {
		if o[i] < target {
			spans = append(spans, offsetSpan{int32(i), o[i], target})
		}
	}
	return spans
}
