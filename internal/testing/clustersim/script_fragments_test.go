//go:build simruntime

package clustersim

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
)

// TestQuietTopicsDoNotCollectSegments gives each segment of a cache, and of the log of Redis streams, one small record.
func TestQuietTopicsDoNotCollectSegments(t *testing.T) {
	simulate(t, plan{nodes: 3, latency: time.Millisecond, syncTime: time.Millisecond, allServers: true}, func(w *world) {
		const keys = 80
		n1, redis := w.machines[0], w.newRedisClient("redis")
		w.eventually("alter", func(ctx context.Context) error {
			_, err := w.admin.Admin().AlterTopic(ctx, "redis.streams", map[string]string{"segment-age": "1s"})
			return err
		})
		w.createAt(n1, "t", client.TopicCache, "segment-bytes=1GiB", "segment-age=1s")
		for i := range keys {
			_, err := w.admin.Cache("t").Put(w.ctx, fmt.Append(nil, i), make([]byte, 500))
			w.must(err)
			_, err = redis.do(w.ctx, "XADD", "feed", "MAXLEN", "1", "*", "f", "v")
			w.must(err)
			time.Sleep(2 * time.Second)
		}
		items, err := client.Collect(w.admin.Cache("t").Scan(w.ctx, nil))
		if files := len(n1.segmentFiles()); files >= keys || len(items) != keys {
			w.failf("fragments", "%d segment files, and %d of %d keys; error %v", files, len(items), keys, err)
		}
	})
}
