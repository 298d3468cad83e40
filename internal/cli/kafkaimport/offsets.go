package kafkaimport

import (
	"context"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/status"
)

// A copy that keeps its source's offsets is written in placed batches, each of which names its first offset. The broker skips the
// offsets before it, or rejects the batch if the partition is already past it. A run sends a batch only once all earlier records of
// the partition are stored, so no batch does harm, however late or often it arrives.

// keepsOffsets reports whether a new copy gets the source's offsets.
func (c *Config) keepsOffsets() bool { return !c.Elastic && !c.Renumber }

// beginAtSourceOffsets makes the first checkpoint, whose cursor is at the end of the empty destination, one that keeps offsets if it can.
func (im *Import) beginAtSourceOffsets(ctx context.Context) error {
	described, err := im.cfg.Client.Admin().DescribeTopic(ctx, im.cfg.Into)
	if err != nil {
		return err
	}
	end, err := cursors.Decode(im.state.Cursor)
	if err != nil {
		return err
	}
	// After a split, the cursor does not show the partitions' offsets, so they must all be 0.
	split := len(described.Ranges) != len(im.state.Partitions)
	used := split && slices.ContainsFunc(described.Ranges, func(r client.RangeInfo) bool { return r.Start > 0 })
	for i := 0; !split && i < len(im.state.Partitions); i++ {
		p := &im.state.Partitions[i]
		p.Filled = int64(end.Entries[i].Place.Users())
		used = used || p.Filled > p.Next
	}
	if used {
		im.cfg.Warn("topic %s is renumbered: its trimmed records have used up offsets of the source", im.cfg.Into)
		for i := range im.state.Partitions {
			im.state.Partitions[i].Filled = 0
		}
		return nil
	}
	im.state.Version = keptOffsetsVersion
	return nil
}

// addPartitions gives the destination the partitions that the source has gained.
func (im *Import) addPartitions(ctx context.Context) error {
	want := len(im.state.Partitions)
	if !im.state.keepsOffsets() || want <= partitionsOf(im.topic) {
		return nil
	}
	grown, err := im.cfg.Client.Admin().AlterTopic(ctx, im.cfg.Into, client.TopicSettings{}.Partitions(want))
	if err == nil {
		im.topic.Settings = grown.Settings
	}
	return err
}

// fillEnds moves the end of each partition over the offsets after its last record, such as that of a transaction's marker. A
// consumer that has reached the source's end would otherwise be beyond the copy's.
func (im *Import) fillEnds(ctx context.Context) error {
	var spans []offsetSpan
	for i := range im.state.Partitions {
		if p := &im.state.Partitions[i]; im.state.keepsOffsets() && !p.Shifted && p.reached() < p.Next {
			spans = append(spans, offsetSpan{int32(i), p.reached(), p.Next})
		}
	}
	if len(spans) == 0 {
		return nil
	}
	var group errgroup.Group
	group.SetLimit(partitionWrites)
	w := newPartitionWriter(im.cfg.Client, im.topic)
	for _, span := range spans {
		group.Go(func() error { return w.fill(ctx, span) })
	}
	if err := group.Wait(); err != nil {
		return err
	}
	// A foreign record among those offsets must be noted before they count as reached.
	if err := im.readBack(ctx); err != nil {
		return err
	}
	for _, span := range spans {
		im.state.Partitions[span.partition].Filled = span.to
	}
	return im.store.save(ctx, im.state)
}

// resolveTaken deals with a round that has been written, but of which nothing could be read back. The offset of its first record is
// therefore taken: by another writer or, if there is none, by the record itself, which was then erased or was a tombstone that has expired.
func (im *Import) resolveTaken(ctx context.Context, round []incoming) error {
	first := round[0].origin
	p := &im.state.Partitions[first.partition]
	switch {
	case !im.state.keepsOffsets() || p.Shifted:
		return conflict("the record at offset %d of partition %d was written, but cannot be read back", first.offset, first.partition)
	case im.state.Foreign > 0 && !im.cfg.AllowOtherWriters:
		return im.checkSoleWriter()
	case im.state.Foreign > 0:
		im.cfg.Warn("topic %s: another writer has taken offset %d of partition %d, so the records from there on get new offsets",
			im.cfg.Into, first.offset, first.partition)
		p.Shifted = true
		return im.store.save(ctx, im.state)
	}
	return im.passRemoved(ctx, round)
}

// passRemoved accounts for the first records of a round that were stored and removed. It finds their number by writing one record
// at a time, until an offset is free.
func (im *Import) passRemoved(ctx context.Context, round []incoming) (err error) {
	w, first, n := newPartitionWriter(im.cfg.Client, im.topic), round[0].origin, 1
	for taken := true; taken && n < len(round) && round[n].partition == first.partition; n++ {
		if taken, err = w.place(ctx, round[n:n+1], round[n-1].offset); err != nil {
			return err
		}
	}
	if err := im.readBack(ctx); err != nil {
		return err
	}
	if im.state.Foreign > 0 {
		return status.New(status.ConditionFailed, "another writer has appended to the topic, and may have taken offsets of partition %d from %d on",
			first.partition, first.offset)
	}
	removed := im.state.missing(round[:n])
	for i := range removed {
		im.state.noteStored(removed[i].origin, &removed[i].Record)
	}
	im.cfg.Warn("topic %s: compaction or an erasure removed %d records of partition %d, from offset %d on, before they could be verified",
		im.cfg.Into, len(removed), first.partition, first.offset)
	return nil
}
