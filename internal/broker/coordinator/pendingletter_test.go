package coordinator_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/broker/coordinator"
)

func TestFirstListingIncludesLetterThatPreviousCoordinatorDidNotWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		d := openCounted(t, fs)
		d.produce("t", "a")
		d.fillQuota() // keeps the letter from being stored before the stop
		d.settle(reject, d.await(1)...)
		if letters := d.dead(); len(letters) != 0 {
			t.Fatalf("dead letters before the stop = %v, want none", letters)
		}
		d.close()

		// Maintenance would also write the letter, so it must not run before the listing.
		next := openAs(t, fs, 0, coordinator.Config{MaintenanceEvery: time.Hour}, func(h *host) coordinator.Broker { return h })
		if letters := next.dead(); len(letters) != 1 || string(letters[0].Record.Value) != "a" {
			t.Errorf("dead letters = %v, want the rejected job", letters)
		}
	})
}
