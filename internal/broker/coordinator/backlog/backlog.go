// Package backlog measures how far a group or queue is behind its topic, and how close retention is to its records.
package backlog

import (
	"context"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/planner"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
)

// Broker reads a topic's log and its retention.
type Broker interface {
	Lag(ctx context.Context, topic string, c cursors.Cursor) (logreader.Lag, error)
	Behind(ctx context.Context, topic ident.TopicID, readers []cursors.Cursor) (name string, records []uint64, err error)
	Fetch(ctx context.Context, req logreader.FetchRequest) (logreader.Delivery, error)
	AppendTime(ctx context.Context, topic string, p keyindex.Place) (ident.Timestamp, error)
	RetentionUse(topic string, appended ident.Timestamp) (use planner.RetentionUse, limit string)
}

// Meter measures backlogs. It is safe for concurrent use.
type Meter struct {
	b     Broker
	scans scanCache
}

// NewMeter returns a Meter that reads through b.
func NewMeter(b Broker) *Meter { return &Meter{b: b, scans: scanCache{scans: map[scanID]*scan{}}} }

// Position is the position of one group or queue.
type Position struct {
	At     cursors.Cursor
	Paused bool
	// Members is the number of members of a group.
	Members int
	// Missed is the number of records that were removed before the reader had finished them.
	Missed uint64
	// OldestInLog is the append time of the oldest unfinished record that retention can delete. Lag sets it.
	OldestInLog ident.Timestamp
	// The remaining fields are for queues. Dead is the number of dead letters.
	Dead uint64
	// NeedsScan is set if the records after the cursor must be read to be counted.
	NeedsScan bool
	// FirstOpen holds, for each shard of the queue, the log location of its oldest unacknowledged record.
	FirstOpen []keyindex.Place
	// OldestSkipped is the append time of the oldest record that an ordered queue has left in the log, or 0.
	OldestSkipped ident.Timestamp
	// Shards holds the census of each shard. Generation is the queue's, and StoredAt is when its first shard was stored.
	Shards     []rq.Census
	Generation uint64
	StoredAt   ident.Timestamp
}

// Lag returns the number of records after the cursor of a group or queue, and the append time of the oldest of them. The
// caller passes an estimate of that number, computed from offsets alone.
func (m *Meter) Lag(ctx context.Context, topic string, r *Position, behind uint64) (lag logreader.Lag, err error) {
	switch {
	case r.NeedsScan:
		lag, err = m.Unread(ctx, topic, r.At)
	case behind > 0:
		lag, err = m.b.Lag(ctx, topic, r.At)
		lag.Records = behind
	}
	r.OldestInLog = Earlier(lag.Oldest, r.OldestSkipped)
	for i := 0; err == nil && i < len(r.FirstOpen); i++ {
		var appended ident.Timestamp
		appended, err = m.b.AppendTime(ctx, topic, r.FirstOpen[i])
		r.OldestInLog = Earlier(r.OldestInLog, appended)
	}
	return lag, err
}

// Distance returns how many records a reader would skip, and how many it would read again, if it moved from the
// first cursor to the second. Both can be positive, because each key range moves on its own.
func (m *Meter) Distance(ctx context.Context, topic string, from, to cursors.Cursor) (forward, back uint64, estimated bool, err error) {
	points := []cursors.Cursor{from, to, from.Later(to)}
	counted := make([]uint64, len(points))
	whole := true
	for i, at := range points {
		lag, err := m.b.Lag(ctx, topic, at)
		if err == nil && lag.Estimated {
			whole = false
			lag, err = m.Unread(ctx, topic, at)
		}
		if err != nil {
			return 0, 0, false, err
		}
		counted[i] = lag.Records
	}
	// Count all cursors again against one end of the topic, so that concurrent appends do not skew the
	// differences.
	if whole {
		if _, counted, err = m.b.Behind(ctx, from.Topic, points); err != nil {
			return 0, 0, false, err
		}
	}
	forward, back = counted[0]-min(counted[0], counted[2]), counted[1]-min(counted[1], counted[2])
	if to.Reached(from) {
		back = 0
	}
	if from.Reached(to) {
		forward = 0
	}
	return forward, back, !whole, nil
}

const (
	// nearRetention is the used fraction of a retention setting from which a backlog is reported as at risk.
	nearRetention = 0.75
)

// RetentionUse returns how close retention is to an unfinished record, given its append time or 0 if there is none. The
// risk is nil unless retention is about to delete the record.
func (m *Meter) RetentionUse(topic string, appended ident.Timestamp) (fraction float64, risk *quirev1.RetentionRisk) {
	if appended == 0 {
		return 0, nil
	}
	use, limit := m.b.RetentionUse(topic, appended)
	if use.Fraction >= nearRetention {
		risk = &quirev1.RetentionRisk{Setting: use.Setting, Limit: limit, Percent: uint32(min(100*use.Fraction, 1e9))}
	}
	return use.Fraction, risk
}

// Earlier returns the earlier of two times, treating 0 as unset.
func Earlier[T ~int64](a, b T) T {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}
