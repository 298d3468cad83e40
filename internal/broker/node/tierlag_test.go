//go:build ci

package node_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/storage/objstore"
	"github.com/quirelog/quire/internal/testing/faultbucket"
)

func TestLagsAndAgesDoNotWaitForHangingBucket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTieredBroker(t, nil)
		b.write(2)
		b.expectStates("ru")
		b.restart()
		b.injectTier(func(objstore.Op) faultbucket.Fault { return faultbucket.Fault{Delay: time.Hour} })
		start, _ := b.Logs.Resolve(t.Context(), "t", logreader.Start{})
		first, began := keyindex.Place{Range: start.Entries[0].Place.Range}, time.Now()
		for range 100 {
			if lag, err := b.Logs.Lag(t.Context(), "t", start); err != nil || lag.Records != 10 || lag.Oldest == 0 || !lag.InBucket {
				t.Fatalf("lag %+v, %v; want 10 records", lag, err)
			}
			if at, err := b.Logs.AppendTime(t.Context(), "t", first); err != nil || at == 0 || !b.Logs.SourceOf("t", first).Bucket {
				t.Fatalf("the append time is %v, %v", at, err)
			}
		}
		if took := time.Since(began); took > 2*time.Second {
			t.Errorf("measuring took %v", took)
		}
	})
}
