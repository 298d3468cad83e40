package queues

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
)

func TestKeptSearchesAreLimitedAndExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c letterSearches
		id := func(i int) searchID { return searchID{began: ident.Timestamp(i)} }
		count := func() int {
			c.mu.Lock()
			defer c.mu.Unlock()
			return len(c.kept)
		}
		for i := range maxKeptSearches {
			c.keep(id(i), &letterScan{finished: i == 3})
		}
		if !c.keep(id(-1), &letterScan{}) || c.find(id(3), nil) != nil {
			t.Error("a finished scan was not replaced")
		}
		if c.keep(id(-2), &letterScan{}) || !c.keep(id(0), &letterScan{}) {
			t.Error("a scan in progress was replaced, or cannot continue")
		}
		if <-time.After(2 * abandonedAfter); !c.keep(id(-2), &letterScan{}) || count() != maxKeptSearches {
			t.Errorf("an abandoned scan was not replaced: %d are kept", count())
		}
		<-time.After(2 * searchExpiry)
		if c.find(id(-2), nil) != nil || count() > 0 {
			t.Errorf("%d scans have not expired", count())
		}
	})
}
