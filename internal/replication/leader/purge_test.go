package leader

import (
	"runtime"
	"testing"
	"time"
	"weak"

	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/state/keyindex"
)

func emptyCacheIndex(t *testing.T) *KeyIndex {
	x := NewKeyIndex(&catalog.Topic{Type: catalog.Cache}, 1, keyspace.Full())
	if err := x.BeginExtent(keyindex.Extent{Range: 1, KeyRange: keyspace.Full(), Epoch: 1}); err != nil {
		t.Fatal(err)
	}
	return x
}

// replayRecord adds a committed record to the index, and returns its batch.
func replayRecord(t *testing.T, x *KeyIndex, r batch.Record) []byte {
	builder := batch.NewBuilder(batch.Options{})
	if err := builder.Add(&r); err != nil {
		t.Fatal(err)
	}
	b := builder.Finish()
	batch.Stamp{Epoch: 1, Base: x.End(), UserBefore: uint64(x.End()), AppendTime: 1}.Apply(b)
	if err := x.Read(b); err != nil {
		t.Fatal(err)
	}
	return b
}

func TestWatchOfMissingKeyNoticesPurgedTombstone(t *testing.T) {
	x := emptyCacheIndex(t)
	early := x.Head()
	replayRecord(t, x, batch.Record{Key: []byte("old"), Kind: batch.Tombstone})
	x.planPurge(0, 1, false)
	late, oneKey := x.Head(), x.Memory()
	replayRecord(t, x, batch.Record{Key: []byte("new"), Kind: batch.Tombstone})
	if x.planPurge(quorum.Instant(time.Second), 1, false) != PurgeLater || x.planPurge(quorum.Instant(purgeDelay), 1, false) != PurgeNow {
		t.Fatal("the pass did not begin after purgeDelay")
	}
	if x.Purge(sweepLeaves); x.Memory() != oneKey {
		t.Errorf("the index takes %d bytes, want %d for the newer tombstone", x.Memory(), oneKey)
	}
	if x.UnchangedSince([]byte("old"), early) {
		t.Error("a watch missed a deletion that was purged")
	}
	if !x.UnchangedSince([]byte("other"), late) {
		t.Error("the pass aborted a recent watch of an unrelated key")
	}
}

func TestKeyIndexDoesNotRetainLargeBatch(t *testing.T) {
	x := emptyCacheIndex(t)
	stored := weak.Make(&replayRecord(t, x, batch.Record{Key: []byte("k"), Value: make([]byte, 1<<20)})[0])
	if runtime.GC(); stored.Value() != nil {
		t.Error("the index still refers to its last batch")
	}
	runtime.KeepAlive(x)
}
