package api

import (
	"context"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/broker/logs"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/status"
)

// KafkaFetch is a request for the records of several partitions.
type KafkaFetch struct {
	Partitions []KafkaRead
	// The fetch waits up to Wait until it has MinBytes. MaxBytes is capped at MaxFetchBytes. All sizes are those that are sent.
	MinBytes, MaxBytes int
	Wait               time.Duration
	// NoZstd is set if the consumer is too old for that codec.
	NoZstd bool
	// Uncommitted also returns the aborted and undecided records of transactions.
	Uncommitted bool
}

// KafkaRead is the part of a fetch for one partition.
type KafkaRead struct {
	Topic     string
	Partition int32
	Offset    int64
	MaxBytes  int
	// CurrentEpoch, if positive, must be the partition's leader epoch.
	CurrentEpoch int32
	// Err, if not nil, is the result. Like any other error, it ends the fetch's wait.
	Err error
}

// KafkaFetched is the result of a KafkaRead.
type KafkaFetched struct {
	// Start is the partition's first offset, Stable its last stable offset or -1, and End its high watermark.
	Start, Stable, End int64
	// Slices holds whole batches, which are shared and must not be modified. The first of a fetch may exceed the limits.
	Slices []KafkaSlice
	// Bytes is the sum of their sizes; see KafkaSlice.Size. Held is the size of the buffers that they point into.
	Bytes, Held int
	Err         error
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
		if p.Partition, p.Err = finder.findInEpoch(q.Topic, q.Partition, q.CurrentEpoch); p.Err == nil {
			p.Next, p.MaxBytes, p.NoZstd, p.Uncommitted, p.Err = q.Offset, q.MaxBytes, req.NoZstd, req.Uncommitted, throttle()
		}
	}
	maxBytes := s.meter.ReadSize(min(max(req.MaxBytes, 1), MaxFetchBytes))
	f.fetcher.Fetch(ctx, parts, min(req.MinBytes, maxBytes), maxBytes, req.Wait)
	results = make([]KafkaFetched, len(parts))
	stored := 0
	for i := range parts {
		p, res := &parts[i], &results[i]
		if res.Slices, res.Bytes, res.Held, res.Err = p.Slices, p.Bytes, p.Held, p.Err; p.Partition != (topics.Partition{}) {
			res.Start, res.End = p.Partition.Bounds()
			res.Stable = p.Partition.Stable(res.Start, res.End)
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
		settings := &t.Info().Settings
		if _, deletes := settings.CleanupPolicy(); !deletes && !settings.AwaitsCompaction() {
			return status.New(status.NotSupported, "cannot delete records of topic %q, whose cleanup.policy lacks delete", topic)
		}
		err = p.Trim(ctx, before)
		start, _ = p.Bounds()
		return err
	})
	return start, err
}
