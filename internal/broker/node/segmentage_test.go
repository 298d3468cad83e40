//go:build ci

package node_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/testing/virtual"
)

func TestQuietSegmentIsSealedByAgeAfterRestart(t *testing.T) {
	for _, settings := range []map[string]string{{"segment-age": "1m"}, {"retention-age": "4m"}} {
		synctest.Test(t, func(t *testing.T) {
			fs := vfs.NewMem()
			b := open(t, fs)
			create(t, b, "t", settings)
			produceAll(t, b, "t", numbers(0, 3))
			virtual.Sleep(30 * time.Second)
			if err := b.Close(); err != nil {
				t.Fatal(err)
			}
			b = open(t, fs)
			for _, step := range []struct {
				wait     time.Duration
				segments int
			}{{20 * time.Second, 1}, {20 * time.Second, 2}, {2 * time.Minute, 2}} {
				virtual.Sleep(step.wait)
				if got := describe(t, b, "t").Segments; len(got) != step.segments {
					t.Fatalf("with %v the segments are %+v, want %d", settings, got, step.segments)
				}
			}
		})
	}
}
