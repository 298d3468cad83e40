package backlog

import (
	"context"

	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/status"
)

// maxCountReads and maxCountBytes limit the number and the size of the fetches that count a queue's backlog.
const (
	maxCountReads = 16
	maxCountBytes = 2 << 20
)

// Unread returns the lag of a cursor whose keys are at different positions, such as the merged cursor of a queue's
// shards. Offsets alone do not show which records between the slowest and the fastest key are unread, so those
// are read and counted. If there are too many, the rest is extrapolated. Records in the bucket are only estimated, so
// that the result does not wait for it.
func (m *Meter) Unread(ctx context.Context, topic string, from cursors.Cursor) (logreader.Lag, error) {
	var read logreader.Lag
	for at, reads := from, 0; ; reads++ {
		rest, err := m.b.Lag(ctx, topic, at)
		if err == nil && rest.Estimated && reads == maxCountReads {
			rest.Records, err = m.extrapolate(ctx, topic, from, rest, read.Records)
		}
		if err != nil || !rest.Estimated || rest.InBucket || reads == maxCountReads {
			rest.Records, rest.Oldest = rest.Records+read.Records, Earlier(rest.Oldest, read.Oldest)
			return rest, err
		}
		if at, err = m.countFrom(ctx, topic, at, &read); err != nil {
			if status.CodeOf(err) == status.Unavailable { // their replicas may be down
				rest.Records, rest.Oldest = rest.Records+read.Records, Earlier(rest.Oldest, read.Oldest)
				return rest, nil
			}
			return read, err
		}
	}
}

// countFrom fetches the next records at the given cursor, adds their count to sum, and returns the cursor after
// them.
func (m *Meter) countFrom(ctx context.Context, topic string, at cursors.Cursor, sum *logreader.Lag) (cursors.Cursor, error) {
	d, err := m.b.Fetch(ctx, logreader.FetchRequest{
		Topic: topic, Start: logreader.Start{Kind: logreader.StartCursor, Cursor: at.Encode()}, MaxRecords: statestore.MaxPageKeys, MaxBytes: maxCountBytes,
		Filter: logreader.Filter{OmitRedriven: true},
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
		sum.Records, sum.Oldest = sum.Records+uint64(d.Slices[i].Take), Earlier(sum.Oldest, h.AppendTime)
	}
	return cursors.Decode(d.Cursor)
}

// extrapolate estimates how many unread records remain when counting has stopped early. It takes the cursor at
// which counting started, the lag where it stopped, and the number of records found until then. It returns at least 1.
func (m *Meter) extrapolate(ctx context.Context, topic string, from cursors.Cursor, rest logreader.Lag, found uint64) (uint64, error) {
	whole, err := m.b.Lag(ctx, topic, from)
	if err != nil {
		return 0, err
	}
	scanned := max(float64(whole.AtMost)-float64(rest.AtMost), 1)
	density := min(float64(found)/scanned, 1)
	return max(rest.AtLeast+uint64(float64(rest.AtMost-rest.AtLeast)*density), 1), nil
}
