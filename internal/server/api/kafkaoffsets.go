package api

import (
	"context"
	"math"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/status"
)

// The values of KafkaOffsetQuery.Time that ask for a partition's bounds, and for its first record with the highest time.
const (
	KafkaLatest      = -1
	KafkaEarliest    = -2
	KafkaHighestTime = -3
)

const (
	// maxOffsetQueries limits the queries of one request that wait for their leaders at a time.
	maxOffsetQueries = 256
	// seekTimeout limits all searches of one request. It is below the 30 s after which Java clients drop the connection, and
	// with it the results for the other partitions.
	seekTimeout = 20 * time.Second
)

var errSeekTimeout = status.New(status.Unavailable, "the search by time has not finished within %v: retry, and it continues where it stopped", seekTimeout)

// KafkaOffsetQuery asks for the first offset whose record has a time at or after Time, in milliseconds since the Unix epoch.
type KafkaOffsetQuery struct {
	Topic     string
	Partition int32
	Time      int64
	// CurrentEpoch, if positive, must be the partition's leader epoch.
	CurrentEpoch int32
	// Committed ends the partition at its last stable offset. As in Kafka, a search may still find an aborted record.
	Committed bool
}

// searches reports whether the query depends on the contents of records.
func (q *KafkaOffsetQuery) searches() bool { return q.Time >= 0 || q.Time == KafkaHighestTime }

// KafkaOffset is the result of a KafkaOffsetQuery.
type KafkaOffset struct {
	// Offset and Time belong to the record, and are -1 if there is none. For a bound, Time is -1.
	Offset, Time int64
	// Epoch is the leader epoch of the offset, or KafkaNoEpoch.
	Epoch int32
	Err   error
}

// ListOffsets returns one result for each query. It takes into account all records that were acknowledged before the call.
// A search by time reads records, and so needs the permission to read. It is exact, or else fails with unavailable.
func (k Kafka) ListOffsets(ctx context.Context, queries []KafkaOffsetQuery) []KafkaOffset {
	ctx, stop := context.WithTimeoutCause(ctx, seekTimeout, errSeekTimeout)
	defer stop()
	results, parts := k.syncPartitions(ctx, queries)
	for i, q := range queries {
		res := &results[i]
		if res.Err == nil {
			*res = k.offsetAt(ctx, parts[i], &q)
		}
		if res.Offset >= 0 {
			res.Epoch = parts[i].EpochAt(res.Offset)
		}
	}
	return results
}

// syncPartitions opens the partition of each query, and confirms its end if the query depends on it. The results have only errors.
func (k Kafka) syncPartitions(ctx context.Context, queries []KafkaOffsetQuery) ([]KafkaOffset, []topics.Partition) {
	results, parts := make([]KafkaOffset, len(queries)), make([]topics.Partition, len(queries))
	describer, reader := k.finder(MayDescribe), k.finder(MayRead)
	syncing, cancel := context.WithTimeoutCause(ctx, topics.LeaderReadTimeout, leader.ErrNoLeader)
	defer cancel()
	var asked errgroup.Group
	asked.SetLimit(maxOffsetQueries)
	for i, q := range queries {
		finder, res := describer, &results[i]
		if q.searches() {
			finder = reader
		}
		res.Offset, res.Time, res.Epoch = -1, -1, KafkaNoEpoch
		if parts[i], res.Err = finder.findInEpoch(q.Topic, q.Partition, q.CurrentEpoch); res.Err == nil && q.Time != KafkaEarliest {
			asked.Go(func() error {
				res.Err = parts[i].Sync(syncing)
				return nil
			})
		}
	}
	_ = asked.Wait() // the goroutines always return nil
	return results, parts
}

func (k Kafka) offsetAt(ctx context.Context, p topics.Partition, q *KafkaOffsetQuery) KafkaOffset {
	p.Topic().Refresh()
	start, end := p.SyncedBounds()
	if q.Committed && q.Time != KafkaEarliest {
		if end = p.Stable(start, end); end == logreader.UnknownStable {
			return KafkaOffset{-1, -1, KafkaNoEpoch, leader.ErrNoLeader}
		}
	}
	switch {
	case q.Time == KafkaLatest:
		return KafkaOffset{Offset: end, Time: -1}
	case q.Time == KafkaEarliest:
		return KafkaOffset{Offset: start, Time: -1}
	case !q.searches():
		return KafkaOffset{-1, -1, KafkaNoEpoch, invalid("the time must be at least %d, got %d", KafkaHighestTime, q.Time)}
	}
	var match logreader.TimeMatch
	err := k.throttle(ctx, Read)
	switch {
	case err != nil:
	case q.Time == KafkaHighestTime:
		match, err = p.SeekHighestTime(ctx)
	default:
		match, err = p.SeekRecordTime(ctx, ident.Timestamp(min(q.Time, math.MaxInt64/1000)*1000))
	}
	if err != nil || match.Offset < 0 || q.Committed && match.Offset >= end {
		return KafkaOffset{-1, -1, KafkaNoEpoch, err}
	}
	return KafkaOffset{Offset: match.Offset, Time: time.UnixMicro(int64(match.Time)).UnixMilli()}
}
