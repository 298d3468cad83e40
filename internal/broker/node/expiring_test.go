//go:build ci

package node_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/testing/virtual"
)

// The segments have the default size of 1 GiB, so only an early roll lets the expired values go. The log must not have to
// wait for a purge either, which takes at least 10 s.
func TestCacheOfShortLivedValuesStaysSmall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := open(t, vfs.NewMem(), everySecond)
		createKeyed(t, b, "c", catalog.Cache)
		w := leader.KeyWrite{Topic: "c", Value: make([]byte, 1<<20), Expiry: keyindex.Expiry{TTL: keyindex.TTLOf(time.Second)}}
		for i := range leader.MinDeadBytes>>20 + 1 {
			w.Key = fmt.Append(nil, i)
			if _, err := write(b, w); err != nil {
				t.Fatal(err)
			}
		}
		virtual.Sleep(2 * time.Second)
		put(t, b, "c", "permanent", "v")
		virtual.Sleep(2 * time.Second)
		d, err := b.Health.DescribeTopic(t.Context(), "c")
		if err != nil || d.Keys.Reclaimable < leader.MinDeadBytes {
			t.Fatalf("after 4s the usage is %+v, want the expired values dead and sealed: %v", d.Keys, err)
		}
		if virtual.Sleep(9 * time.Second); bytesOf(t, b, "c") > 64<<10 || value(t, b, "c", "permanent") != "v" {
			t.Errorf("after the grace period the log has %d bytes", bytesOf(t, b, "c"))
		}
	})
}
