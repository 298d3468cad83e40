package coordinator

import (
	"context"

	"github.com/quirelog/quire/internal/batch"
	"github.com/quirelog/quire/internal/lineage"
	"github.com/quirelog/quire/internal/stream"
)

// countReads and countBytes bound what is read to count the records between the parts of a queue.
const (
	countReads = 16
	countBytes = 2 << 20
)

// unread says what lies before the parts of a queue, by their cursors put together. Offsets do not say whose
// the records between the slowest and the fastest part are, so those are read. If they are too many, the rest is
// taken to be like what was read.
func (c *Coordinator) unread(ctx context.Context, topic string, from lineage.Cursor) (stream.Lag, error) {
	var read stream.Lag
	for at, reads := from, 0; ; reads++ {
		rest, err := c.b.Lag(ctx, topic, at)
		if err == nil && rest.Estimated && reads == countReads {
			rest.Records, err = c.extrapolate(ctx, from, at, read.Records)
		}
		if err != nil || !rest.Estimated || reads == countReads {
			rest.Records, rest.Oldest = rest.Records+read.Records, earlier(rest.Oldest, read.Oldest)
			return rest, err
		}
		if at, err = c.countFrom(ctx, topic, at, &read); err != nil {
			return read, err
		}
	}
}

// countFrom adds the next records of a reader to a sum, and gives the cursor behind them.
func (c *Coordinator) countFrom(ctx context.Context, topic string, at lineage.Cursor, sum *stream.Lag) (lineage.Cursor, error) {
	d, err := c.b.Fetch(ctx, stream.FetchRequest{
		Topic: topic, Start: stream.Start{Kind: stream.StartCursor, Cursor: at.Encode()}, MaxRecords: mostKeys, MaxBytes: countBytes,
	})
	if err != nil {
		return at, err
	}
	defer d.Release()
	for i := range d.Slices {
		h, err := batch.ParseHeader(d.Slices[i].Batch)
		if err != nil {
			return at, err
		}
		sum.Records, sum.Oldest = sum.Records+uint64(d.Slices[i].Take), earlier(sum.Oldest, h.AppendTime)
	}
	return lineage.Decode(d.Cursor)
}

// extrapolate estimates the records before a reader that has found so many on its way. It never says none.
func (c *Coordinator) extrapolate(ctx context.Context, from, at lineage.Cursor, found uint64) (uint64, error) {
	began, _ := from.Bounds()
	slowest, fastest := at.Bounds()
	_, behind, err := c.b.Behind(ctx, at.Topic, []lineage.Cursor{began, slowest, fastest})
	if err != nil {
		return 0, err
	}
	before, most, least := float64(behind[0]), float64(behind[1]), float64(behind[2])
	density := min(float64(found)/max(before-most, 1), 1)
	return uint64(max(least+(most-least)*density, 1)), nil
}
