package savedcommits

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/storage"
)

// fakeNode implements Members and Replicas.
type fakeNode struct {
	cutOff    atomic.Bool
	committed atomic.Uint64
}

func (n *fakeNode) CutOff() bool       { return n.cutOff.Load() }
func (n *fakeNode) Generation() uint64 { return 0 }
func (n *fakeNode) Readable(ident.RangeID, ident.SegmentID) (ident.Offset, bool) {
	return ident.Offset(n.committed.Load()), true
}

func TestOffsetsAreSavedPeriodicallyWhenCutOffAndAtStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, err := storage.Open(vfs.NewMem(), "d", storage.Config{JournalFileBytes: 256 << 10, BallastReserve: -1, MinFreeBytes: -1})
		if err != nil {
			t.Fatal(err)
		}
		defer func() {
			if err := store.Close(); err != nil {
				t.Error(err)
			}
		}()
		const id = 1
		if _, err := store.Create(storage.Meta{ID: id, Range: 1, Epoch: 1}); err != nil {
			t.Fatal(err)
		}
		var node fakeNode
		s := Saver{Store: store, Members: &node, Replicas: &node, Rounds: node.committed.Load, Log: slog.New(slog.DiscardHandler)}
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { s.Run(ctx) })
		expect := func(when string, after time.Duration, want ident.Offset) {
			t.Helper()
			<-time.After(after)
			synctest.Wait()
			if got := store.SavedCommits()[id]; got != want {
				t.Errorf("%s: saved offset = %d, want %d", when, got, want)
			}
		}

		node.committed.Store(5)
		expect("before the interval", saveCommitsInterval/2, 0)
		expect("after the interval", saveCommitsInterval/2+time.Second, 5)
		node.committed.Store(6)
		node.cutOff.Store(true)
		expect("while cut off", 2*cutOffSaveInterval, 6)
		node.cutOff.Store(false)
		node.committed.Store(7)
		stop()
		running.Wait()
		expect("after the stop", 0, 7)

		if got := Of(store, id); got != 0 {
			t.Errorf("Of = %d for a replica without records, want 0", got)
		}
	})
}
