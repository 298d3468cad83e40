//go:build ci

package node_test

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// The key index keeps the keys of a segment that is only partly trimmed.
func TestKeyTrimmedWithinSegmentIsAbsent(t *testing.T) {
	b := open(t, vfs.NewMem())
	create(t, b, "t", map[string]string{"key-index": "true"})
	version, err := appendIf(b, "t", keyindex.Condition{IfAbsent: true}, keyed("old", "1"))
	if err != nil {
		t.Fatal(err)
	}
	_, cursor := readAll(t, b, "t", logreader.Start{}, 0)
	expectProduce(t, b, "t", keyed("new", "2"), "appended")
	trimBefore(t, b, atCursor(cursor))

	for _, version := range []string{"", version} {
		if v, err := b.Keys.ReadKey(t.Context(), kv.KeyRead{Topic: "t", Key: []byte("old"), Version: version}); err != nil || v.Found {
			t.Errorf("reading the trimmed key at version %q returned %+v, %v", version, v, err)
		}
	}
	if page, err := b.Keys.ScanKeys(t.Context(), kv.KeyScan{Topic: "t"}); err != nil || len(page.Items) != 1 || string(page.Items[0].Key) != "new" {
		t.Errorf("the scan returned %+v, %v", page, err)
	}
	if _, err := appendIf(b, "t", keyindex.Condition{IfAbsent: true}, keyed("old", "3")); err != nil {
		t.Errorf("an append on condition that the trimmed key is absent failed: %v", err)
	}
}
