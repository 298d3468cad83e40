//go:build ci

package client_test

import (
	"context"
	"testing"

	"github.com/quirelog/quire/client"
)

func TestProducerIsExactlyOnceAcrossCrashesAndSplits(t *testing.T) {
	runWithFaults(t, 8, func(r *restartable, round int) {
		r.cut()
		r.splitOrMerge(round)
		if round%2 == 1 {
			r.crash()
		}
	})
}

func TestProducerIsExactlyOnceAcrossSplitsAndMerges(t *testing.T) {
	runWithFaults(t, 12, func(r *restartable, round int) { r.splitOrMerge(round) })
}

// Short reads of every kind get each record once, in key order, while ranges are split and merged.
func TestShortReadingsCrossSplitsAndMerges(t *testing.T) {
	t.Parallel()
	for name, read := range shortReadings {
		t.Run(name, func(t *testing.T) {
			from := client.FromStart()
			crossing(t, (*restartable).splitOrMerge, func(ctx context.Context, c *client.Client, y *tally) error {
				next, err := read(ctx, c, from, y)
				from = client.FromCursor(next)
				return err
			})
		})
	}
}
