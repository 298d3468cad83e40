package api

import (
	"context"
	"math"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/logs"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/replication/leader"
)

// KafkaFetch is a request for the records of several partitions.
type KafkaFetch struct {
	Partitions []KafkaRead
	// The fetch waits up to Wait until it has MinBytes. MaxBytes is capped at MaxFetchBytes. All sizes are those that are sent.
	MinBytes, MaxBytes int
	Wait               time.Duration
	// NoZstd is set if the consumer is too old for that codec.
	NoZstd bool
}

// KafkaRead is the part of a fetch for one partition.
type KafkaRead struct {
	Topic     string
	Partition int32
	Offset    int64
	MaxBytes  int
	// Err, if not nil, is the result. Like any other error, it ends the fetch's wait.
	Err error
}

// KafkaFetched is the result of a KafkaRead.
type KafkaFetched struct {
	// Start is the partition's first offset, and End its high watermark.
	Start, End int64
	// Slices holds whole batches, which are shared and must not be modified. The first of a fetch may exceed the limits.
	Slices []KafkaSlice
	// Bytes is the sum of their sizes; see KafkaSlice.Size.
	Bytes int
	Err   error
}

// KafkaFetcher serves the fetches of one connection. It is not safe for concurrent use, and needs no closing.
type KafkaFetcher struct {
	k       Kafka
	fetcher logs.PartitionFetcher
}

// NewFetcher returns a KafkaFetcher.
func (k Kafka) NewFetcher() *KafkaFetcher { return &KafkaFetcher{k: k} }

// Fetch returns one result for each element of req.Partitions. The slices are valid until release is called.
func (f *KafkaFetcher) Fetch(ctx context.Context, req KafkaFetch) (results []KafkaFetched, release func()) {
	s, finder := f.k.s, f.k.finder(MayRead)
	throttle := sync.OnceValue(func() error { return f.k.throttle(ctx, Read) })
	parts := make([]logs.PartitionFetch, len(req.Partitions))
	for i, q := range req.Partitions {
		p := &parts[i]
		if p.Err = q.Err; p.Err != nil {
			continue
		}
		if p.Partition, p.Err = finder.find(q.Topic, q.Partition); p.Err == nil {
			p.Next, p.MaxBytes, p.NoZstd, p.Err = q.Offset, q.MaxBytes, req.NoZstd, throttle()
		}
	}
	maxBytes := s.meter.ReadSize(min(max(req.MaxBytes, 1), MaxFetchBytes))
	f.fetcher.Fetch(ctx, parts, min(req.MinBytes, maxBytes), maxBytes, req.Wait)
	results = make([]KafkaFetched, len(parts))
	stored := 0
	for i := range parts {
		p, res := &parts[i], &results[i]
		if res.Slices, res.Bytes, res.Err = p.Slices, p.Bytes, p.Err; p.Partition != (topics.Partition{}) {
			res.Start, res.End = p.Partition.Bounds()
		}
		for _, slice := range p.Slices {
			stored += len(slice.Batch)
		}
	}
	s.meter.CountRead(stored)
	return results, func() {
		for i := range parts {
			parts[i].Release()
		}
	}
}

// The values of KafkaOffsetQuery.Time that ask for a partition's bounds.
const (
	KafkaLatest   = -1
	KafkaEarliest = -2
)

// maxOffsetQueries limits the queries of one request that wait for their leaders at a time.
const maxOffsetQueries = 256

// KafkaOffsetQuery asks for the first offset whose record has a time at or after Time, in milliseconds since the Unix epoch.
type KafkaOffsetQuery struct {
	Topic     string
	Partition int32
	Time      int64
}

// KafkaOffset is the result of a KafkaOffsetQuery.
type KafkaOffset struct {
	// Offset and Time belong to the record, and are -1 if there is none. For a bound, Time is -1.
	Offset, Time int64
	Err          error
}

// ListOffsets returns one result for each query. It takes into account all records that were acknowledged before the call.
// A search by time reads records, and so needs the permission to read.
func (k Kafka) ListOffsets(ctx context.Context, queries []KafkaOffsetQuery) []KafkaOffset {
	results, parts := make([]KafkaOffset, len(queries)), make([]topics.Partition, len(queries))
	describer, reader := k.finder(MayDescribe), k.finder(MayRead)
	syncing, cancel := context.WithTimeoutCause(ctx, topics.LeaderReadTimeout, leader.ErrNoLeader)
	defer cancel()
	var asked errgroup.Group
	asked.SetLimit(maxOffsetQueries)
	for i, q := range queries {
		finder, res := reader, &results[i]
		if q.Time < 0 {
			finder = describer
		}
		res.Offset, res.Time = -1, -1
		if parts[i], res.Err = finder.find(q.Topic, q.Partition); res.Err == nil && q.Time != KafkaEarliest {
			asked.Go(func() error {
				res.Err = parts[i].Sync(syncing)
				return nil
			})
		}
	}
	_ = asked.Wait() // the goroutines always return nil
	for i, q := range queries {
		if results[i].Err == nil {
			results[i] = k.offsetAt(ctx, parts[i], q.Time) // one search at a time, which limits their memory
		}
	}
	return results
}

func (k Kafka) offsetAt(ctx context.Context, p topics.Partition, millis int64) KafkaOffset {
	p.Topic().Refresh()
	switch start, end := p.Bounds(); {
	case millis == KafkaLatest:
		return KafkaOffset{Offset: end, Time: -1}
	case millis == KafkaEarliest:
		return KafkaOffset{Offset: start, Time: -1}
	case millis < 0:
		return KafkaOffset{-1, -1, invalid("the time must be -1, -2 or at least 0, got %d", millis)}
	}
	if err := k.throttle(ctx, Read); err != nil {
		return KafkaOffset{-1, -1, err}
	}
	offset, at, err := p.SeekTime(ctx, ident.Timestamp(min(millis, math.MaxInt64/1000)*1000))
	if err != nil || offset < 0 {
		return KafkaOffset{-1, -1, err}
	}
	return KafkaOffset{Offset: offset, Time: at.Time().UnixMilli()}
}

// DeleteRecords trims a partition before an offset, or before its end if that is -1, and returns its new first offset.
func (k Kafka) DeleteRecords(ctx context.Context, topic string, partition int32, before int64) (start int64, err error) {
	err = k.s.perform(TrimTopic, &topic, func() error {
		t, err := k.s.backend.Reader.Lookup(topic)
		if err != nil {
			return err
		}
		p, err := t.Partition(partition)
		if err != nil {
			return err
		}
		err = p.Trim(ctx, before)
		start, _ = p.Bounds()
		return err
	})
	return start, err
}
