//go:build ci

package backup_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/storage/objstore"
	"github.com/quirelog/quire/internal/testing/faultbucket"
	"github.com/quirelog/quire/internal/testing/virtual"
)

// The children of a split have no segments yet, so their leaders recover the producer state from the parent.
func TestRecoveredClusterAcceptsWritesAfterSplitWithoutBucket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, bucket := newTiered(t)
		must(t, c.Admin().SplitTopic(t.Context(), "orders", nil))
		virtual.Sleep(2 * time.Minute)
		c.close()

		there, _ := recoverFrom(t, bucket, false)
		bucket.Inject(func(op objstore.Op, key string) faultbucket.Fault {
			if op == objstore.OpRead && strings.Contains(key, "/segments/") {
				t.Errorf("a write had to read %s", key)
			}
			return faultbucket.Fault{}
		})
		there.n = c.n
		there.produce(1)
	})
}
