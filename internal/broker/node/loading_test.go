//go:build ci

package node_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

func TestSingleBrokerReportsThatRangeIsLoading(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		b := open(t, fs)
		createKeyed(t, b, "c", catalog.Cache)
		put(t, b, "c", "k", "v")
		create(t, b, "t", nil)
		expectProduce(t, b, "t", sequences(batch.Producer{ID: randomProducerID(1), Session: 1}, 1, 2), "appended")
		_ = b.Close()
		b, resume := openWithBlockedReads(t, fs)
		errs := map[string]error{}
		_, errs["read"] = b.Keys.ReadKey(t.Context(), kv.KeyRead{Topic: "c", Key: []byte("k")})
		_, errs["put"] = write(b, leader.KeyWrite{Topic: "c", Key: []byte("k"), Value: []byte("late")})
		errs["append"] = produce(b, "t", "late")
		resume()
		for name, err := range errs {
			if status.CodeOf(err) != status.Unavailable || !strings.Contains(err.Error(), "still loading") {
				t.Errorf("%s while the range is loading: got %v, want unavailable because it is still loading", name, err)
			}
		}
		if got := value(t, b, "c", "k"); got != "v" {
			t.Errorf("after loading: got %q, want v", got)
		}
	})
}

// Retention deletes the segments that a restarted broker is reading to rebuild its key index.
func TestWriteSucceedsIfRetentionInterruptsRecovery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		b := open(t, fs)
		create(t, b, "t", map[string]string{"key-index": "true", "segment-bytes": "65536"})
		for i := range 100 {
			if err := send(b, "t", keyed(fmt.Sprint(i), strings.Repeat("x", 10_000))); err != nil {
				t.Fatal(err)
			}
		}
		_ = b.Close()
		b, resume := openWithBlockedReads(t, fs)
		appended := make(chan error, 1)
		go func() {
			_, err := appendIf(b, "t", keyindex.Condition{IfAbsent: true}, keyed("0", "again"))
			appended <- err
		}()
		virtual.Sleep(time.Second)
		if _, err := b.Topics.Admin().AlterTopic(t.Context(), "t", map[string]string{"retention-bytes": "65536"}); err != nil {
			t.Error(err)
		}
		virtual.Sleep(time.Second)
		resume()
		if err := <-appended; err != nil {
			t.Errorf("append of a key that retention has deleted: %v", err)
		}
	})
}

// openWithBlockedReads opens a broker whose disk reads then block until resume is called.
func openWithBlockedReads(t *testing.T, fs vfs.FS) (b *node.Broker, resume func()) {
	var opened atomic.Bool
	slow := make(chan struct{})
	b = open(t, errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if opened.Load() && op.Kind == errorfs.OpFileReadAt {
			<-slow
		}
		return nil
	})))
	opened.Store(true)
	return b, func() { close(slow) }
}
