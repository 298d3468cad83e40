package node_test

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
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
		var opened atomic.Bool
		slow := make(chan struct{})
		b = open(t, errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if opened.Load() && op.Kind == errorfs.OpFileReadAt {
				<-slow
			}
			return nil
		})))
		opened.Store(true)
		errs := map[string]error{}
		_, errs["read"] = b.Keys.ReadKey(t.Context(), kv.KeyRead{Topic: "c", Key: []byte("k")})
		_, errs["put"] = write(b, leader.KeyWrite{Topic: "c", Key: []byte("k"), Value: []byte("late")})
		errs["append"] = produce(b, "t", "late")
		close(slow)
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
