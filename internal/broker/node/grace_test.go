//go:build ci

package node_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/testing/virtual"
)

// overwritten returns a broker on which one key of cache c was overwritten with the given number of 1 kB
// values. It waits a second to let compaction run.
func overwritten(t *testing.T, values int) *node.Broker {
	t.Helper()
	b := open(t, vfs.NewMem())
	createSmall(t, b, "c", catalog.Cache)
	for i := range values {
		put(t, b, "c", "k", fmt.Sprintf("%01000d", i))
	}
	virtual.Sleep(time.Second)
	return b
}

func TestCompactionWaitsForGracePeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := overwritten(t, 150)
		virtual.Sleep(8 * time.Second)
		if changes, _ := read(t, b, "c", "", 1000); len(changes) != 150 {
			t.Errorf("after 9s a reader got %d changes, want 150", len(changes))
		}
		virtual.Sleep(2 * time.Second)
		if n := bytesOf(t, b, "c"); n > 64<<10 {
			t.Errorf("after 11 s the log has %d bytes", n)
		}
	})
}

func TestGracePeriodRetainsBoundedBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if n := bytesOf(t, overwritten(t, 2000), "c"); n < 256<<10 || n > 330<<10 {
			t.Errorf("log has %d bytes, want four segments after the oldest", n)
		}
	})
}

func TestManualCompactionSkipsGracePeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := overwritten(t, 150)
		if err := b.Topics.Admin().CompactTopic(t.Context(), "c"); err != nil {
			t.Fatal(err)
		}
		virtual.Sleep(time.Second)
		if n := bytesOf(t, b, "c"); n > 4<<10 {
			t.Errorf("the log has %d bytes", n)
		}
	})
}
