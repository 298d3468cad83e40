package tier

import (
	"context"
	"errors"
	"io"
	"iter"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/broker/metrics"
	"github.com/quirelog/quire/internal/metadata/tiering"
	"github.com/quirelog/quire/internal/storage/objstore"
)

// failureLifetime is how long a failed bucket operation is reported in the node's health if it is not retried.
const failureLifetime = 2 * time.Minute

// observedBucket counts the operations on a bucket, and remembers which kinds are failing. It tracks each kind on its
// own, so that successful reads do not hide that a bucket is full or read-only.
type observedBucket struct {
	objstore.Bucket
	operations, errors *prometheus.CounterVec
	read, written      prometheus.Counter
	damaged            prometheus.Counter

	mu       sync.Mutex
	failures map[objstore.Op]failure
	damage   damage
}

type failure struct {
	err error
	at  time.Time
}

func observe(b objstore.Bucket) *observedBucket {
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
	}
	byOperation := func(name, help string) *prometheus.CounterVec {
		v := prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, []string{"operation"})
		for _, op := range []objstore.Op{objstore.OpPut, objstore.OpRead, objstore.OpList, objstore.OpDelete, objstore.OpAbort} {
			v.WithLabelValues(string(op))
		}
		return v
	}
	return &observedBucket{
		Bucket: b, failures: map[objstore.Op]failure{},
		operations: byOperation("quire_bucket_operations_total", "Operations on the bucket for tiered topics. A large put takes several requests."),
		errors:     byOperation("quire_bucket_errors_total", "Operations on the bucket that failed after their retries."),
		read:       counter("quire_bucket_read_bytes_total", "Bytes read from the bucket, for readers and for verification."),
		written:    counter("quire_bucket_written_bytes_total", "Bytes of the objects that this broker has uploaded."),
		damaged:    counter("quire_bucket_damaged_objects_total", "Reads and verifications that found an object missing or altered."),
	}
}

// record counts an operation, updates the failure state of its kind, and returns err. A missing object counts as a
// success. An error that does not come from the bucket leaves the failure state unchanged.
func (b *observedBucket) record(op objstore.Op, err error) error {
	b.operations.WithLabelValues(string(op)).Inc()
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case err == nil, errors.Is(err, objstore.ErrNotFound):
		delete(b.failures, op)
	case errors.As(err, new(*objstore.Error)):
		b.errors.WithLabelValues(string(op)).Inc()
		b.failures[op] = failure{err, time.Now()}
	}
	return err
}

// failure returns the error of an operation that failed recently and has not succeeded since, or nil.
func (b *observedBucket) failure() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, op := range slices.Sorted(maps.Keys(b.failures)) {
		if f := b.failures[op]; time.Since(f.at) < failureLifetime {
			return f.err
		}
	}
	return nil
}

func (b *observedBucket) Put(ctx context.Context, key string, body io.Reader) error {
	const unlimited = 1 << 62
	counted := &io.LimitedReader{R: body, N: unlimited}
	err := b.Bucket.Put(ctx, key, counted)
	if err == nil {
		b.written.Add(float64(unlimited - counted.N))
	}
	return b.record(objstore.OpPut, err)
}

func (b *observedBucket) ReadAt(ctx context.Context, key string, p []byte, offset int64) (int, error) {
	n, err := b.Bucket.ReadAt(ctx, key, p, offset)
	b.read.Add(float64(n))
	return n, b.record(objstore.OpRead, err)
}

func (b *observedBucket) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return func(yield func(objstore.Object, error) bool) {
		var last error
		for o, err := range b.Bucket.List(ctx, prefix) {
			if last = err; !yield(o, err) {
				break
			}
		}
		_ = b.record(objstore.OpList, last)
	}
}

func (b *observedBucket) Delete(ctx context.Context, key string) error {
	return b.record(objstore.OpDelete, b.Bucket.Delete(ctx, key))
}

func (b *observedBucket) AbortUploads(ctx context.Context, key string) error {
	return b.record(objstore.OpAbort, b.Bucket.AbortUploads(ctx, key))
}

// usage returns the local, bucket and backlog sizes summed over all topics, as of the scheduler's last tick.
func (t *Tier) usage() (u tiering.Usage) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, topic := range t.topics {
		u.Add(topic.usage)
	}
	return u
}

func (t *Tier) registerMetrics() {
	gauge := func(name, help string, f func() float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, f)
	}
	b := t.bucket
	t.cfg.Registry.MustRegister(
		b.operations, b.errors, b.read, b.written, b.damaged,
		gauge("quire_bucket_healthy", "1 unless this broker's operations on the bucket are failing, or the cluster uses another bucket.",
			func() float64 {
				location := t.record().Location
				return metrics.Bool(b.failure() == nil && (location == "" || location == b.String()))
			}),
		gauge("quire_bucket_contested", "1 if another cluster uses this cluster's objects, which stops releases and deletions.",
			func() float64 { return metrics.Bool(t.record().Contested) }),
		gauge("quire_bucket_retired_objects", "Number of objects in the cluster that await deletion from the bucket.",
			func() float64 { return float64(t.retiredObjects()) }),
		gauge("quire_tiered_local_bytes", "Size of the sealed segments of tiered topics on the cluster's nodes, counting one replica.",
			func() float64 { return float64(t.usage().LocalBytes) }),
		gauge("quire_tiered_bucket_bytes", "Size of the cluster's segments in the bucket, in bytes.",
			func() float64 { return float64(t.usage().BucketBytes) }),
		gauge("quire_upload_backlog_bytes", "Size of the sealed segments in the cluster that wait for their upload, in bytes.",
			func() float64 { return float64(t.usage().BacklogBytes) }),
		gauge("quire_upload_backlog_age_seconds", "Age of the newest record in the oldest segment that waits for its upload, or 0.",
			func() float64 {
				since := t.usage().BacklogSince
				if now := t.cfg.Clock.Timestamp(); since != 0 {
					return max(now.Sub(since).Seconds(), 0)
				}
				return 0
			}),
	)
}
