package standby

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/storage/objstore"
)

// Metrics returns the follower's metrics.
func (f *Follower) Metrics() []prometheus.Collector {
	value := func(n *atomic.Uint64) func() float64 { return func() float64 { return float64(n.Load()) } }
	return []prometheus.Collector{
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "quire_standby_lag_seconds", Help: "Age of the standby's recovery point, or of the follower until the first copy is complete.",
		}, func() float64 {
			if s := f.Status(); s.Manifest != "" {
				return s.Lag(f.cfg.Clock()).Seconds()
			}
			return f.cfg.Clock().Sub(f.started).Seconds()
		}),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "quire_standby_pending_bytes", Help: "Bytes that the current round has yet to copy.",
		}, value(&f.pending)),
		prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name: "quire_standby_downloaded_bytes_total", Help: "Bytes read from the source.",
		}, value(&f.downloaded)),
		prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name: "quire_standby_failures_total", Help: "Rounds that did not reach the source's newest manifest.",
		}, value(&f.failures)),
	}
}

func (f *Follower) lag() time.Duration { return f.state.Lag(f.cfg.Clock()) }

// meteredBucket is an objstore.Bucket that counts the bytes read.
type meteredBucket struct {
	objstore.Bucket
	bytes *atomic.Uint64
}

func (b meteredBucket) ReadAt(ctx context.Context, key string, p []byte, offset int64) (int, error) {
	n, err := b.Bucket.ReadAt(ctx, key, p, offset)
	b.bytes.Add(uint64(n))
	return n, err
}
