//go:build ci

package node_test

import (
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/tiering"
	"github.com/quirelog/quire/internal/testing/faultbucket"
	"github.com/quirelog/quire/status"
)

func TestBucketWithSameURLOnAnotherServerIsUnused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTieredBroker(t, nil)
		b.write(2)
		b.expectStates("ru")
		other := faultbucket.New()
		b.restart(func(c *node.Config) { c.Bucket = other })
		stop := runManifests(t, b.Manifests, tierSettle/2)
		b.expectReadError(status.Unavailable, "the same bucket endpoint")
		if _, err := b.Bucket.CheckBucket(t.Context(), &quirev1.CheckBucketRequest{}); status.CodeOf(err) != status.Unavailable {
			t.Errorf("the check returned %v, want unavailable", err)
		}
		b.write(2)
		b.expectStates("rull")
		b.expectProblems("bucket_failing")
		stop()
		if keys := other.Keys(""); len(keys) > 0 {
			t.Errorf("the other server has %v", keys)
		}
		b.restart()
		b.expectStates("rrru")
		b.expectRecords()
		b.expectProblems()
	})
}

func TestUploadsResumeAfterHeartbeatWasDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTieredBroker(t, nil)
		b.write(2)
		b.expectStates("ru")
		key := tiering.HeartbeatKey(b.BucketRecord().Owner)
		// A running node has seen the object, and writes it again.
		b.bucket.Remove(key)
		b.write(1)
		b.expectStates("rru")
		b.restart()
		b.write(1)
		b.expectStates("rrru")
		// After a restart, the operator must create it.
		_ = b.Close()
		b.bucket.Remove(key)
		b.restart()
		b.write(1)
		b.expectStates("rrrul")
		b.bucket.Set(key, []byte{})
		b.expectStates("rrrru")
		b.expectProblems()
	})
}
