//go:build simruntime

package clustersim

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
)

// The disks are busy long before the first segment is sealed. That time must not lengthen the pauses of the job that summarizes it.
func TestBusyNodeSummarizesSegmentAfterLongIdleTime(t *testing.T) {
	scenario(t, func(w *world, n1, _, _ *machine) {
		w.createAt(n1, "t", client.TopicLog, "partitions=1", "segment-bytes=64MiB", "segment-age=12s")
		for began := time.Now(); time.Since(began) < 15*time.Second; time.Sleep(15 * time.Millisecond) {
			w.must(produce(w.admin, "t", 1)(w.ctx))
		}
		w.within(5*time.Second, "no-summary", func(context.Context) error {
			for _, r := range rangesOf(w.catalog()) {
				if len(r.Segments) > 0 && r.Segments[0].Times != nil {
					return nil
				}
			}
			return errors.New("no segment has a time summary")
		})
	})
}
