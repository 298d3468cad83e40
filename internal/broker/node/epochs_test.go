//go:build ci

package node_test

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// A version from another topic, or from a deleted topic of the same name, never satisfies a condition.
func TestForeignVersionFailsCondition(t *testing.T) {
	b := open(t, vfs.NewMem())
	createKeyed(t, b, "c", catalog.Cache)
	createKeyed(t, b, "other", catalog.Cache)
	old, other := put(t, b, "c", "k", "mine"), put(t, b, "other", "k", "theirs")
	if err := b.Topics.Admin().DeleteTopic(t.Context(), "c"); err != nil {
		t.Fatal(err)
	}
	createKeyed(t, b, "c", catalog.Cache)
	put(t, b, "c", "k", "somebody else's")
	for _, version := range []string{old, other} {
		_, err := write(b, leader.KeyWrite{Topic: "c", Key: []byte("k"), Value: []byte("stolen"), Condition: keyindex.Condition{IfVersion: version}})
		if status.CodeOf(err) != status.ConditionFailed {
			t.Errorf("version %s: %v", version, err)
		}
	}
}
