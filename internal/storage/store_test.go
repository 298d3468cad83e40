package storage

import (
	"bytes"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// stamped returns a batch that continues the segment's tail.
func stamped(t testing.TB, g *Segment, records int, size int) []byte {
	t.Helper()
	b := batch.NewBuilder(batch.Options{})
	for i := range records {
		r := record.Record{Key: []byte("k"), Value: bytes.Repeat([]byte{byte(i)}, size)}
		if err := b.AddRecord(&r); err != nil {
			t.Fatal(err)
		}
	}
	out := b.Finish()
	tail := g.Tail()
	batch.Stamp{Epoch: g.meta.Epoch, Base: tail.Base, UserBefore: tail.UserBefore, Chain: tail.Chain, AppendTime: tail.LastTime + 1}.Apply(out)
	return out
}

// Small batches go through the journal and large ones are synced directly. All are read back unchanged, from
// the cache and from files, before and after restarts.
func TestAppendsSurviveRestarts(t *testing.T) {
	fs := vfs.NewMem()
	cfg := Config{JournalFileBytes: 256 << 10}
	s, err := Open(fs, "d", cfg)
	if err != nil {
		t.Fatal(err)
	}
	g, err := s.Create(Meta{ID: 1, Range: 1, Epoch: 1})
	if err != nil {
		t.Fatal(err)
	}
	var want []byte
	for i := range 400 {
		n := 1
		if i%7 == 0 {
			n = 400
		}
		b := stamped(t, g, n, 256)
		want = append(want, b...)
		ch := make(chan error, 1)
		if err := g.Append(b, func(err error) { ch <- err }); err != nil {
			t.Fatal(err)
		}
		if err := <-ch; err != nil {
			t.Fatal(err)
		}
	}
	check := func(g *Segment) {
		t.Helper()
		var got []byte
		at := ident.Offset(0)
		for {
			bs, err := g.Read(at, Limit{Bytes: 100 << 10, Records: 1 << 20})
			if err != nil {
				t.Fatal(err)
			}
			if len(bs.List) == 0 {
				break
			}
			for _, b := range bs.List {
				got = append(got, b...)
				h, _ := batch.ParseHeader(b)
				at = h.End()
			}
		}
		if !bytes.Equal(got, want) {
			t.Fatalf("read %d bytes, want %d", len(got), len(want))
		}
	}
	check(g)
	for round := range 3 {
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		if s, err = Open(fs, "d", cfg); err != nil {
			t.Fatal(err)
		}
		g, _ = s.Segment(1)
		check(g)
		if round == 0 {
			if _, err := g.Seal(); err != nil {
				t.Fatal(err)
			}
		}
		if o, err := g.SeekTime(200); err != nil || o == 0 {
			t.Fatal(o, err)
		}
	}
	if err := s.Delete(1); err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
}

// CheckQueueSpace enforces the queue limit, but Append accepts a batch regardless.
func TestFullQueueReportsOverloadButAcceptsAppend(t *testing.T) {
	s, err := Open(vfs.NewMem(), "d", Config{JournalFileBytes: 256 << 10, QueueBytes: 1})
	if err != nil {
		t.Fatal(err)
	}
	if err := s.CheckQueueSpace(2); status.CodeOf(err) != status.Overloaded {
		t.Errorf("CheckQueueSpace beyond the queue limit = %v, want overloaded", err)
	}
	g, err := s.Create(Meta{ID: 1, Range: 1, Epoch: 1})
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	if err := g.Append(stamped(t, g, 1, 10), func(err error) { done <- err }); err != nil {
		t.Fatal(err)
	}
	if err := <-done; err != nil {
		t.Error(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
}

// syncs is an Observer that counts syncs by kind.
type syncs struct {
	nopObserver
	n [SyncMeta + 1]atomic.Int64
}

func (s *syncs) Synced(kind SyncKind, _ time.Duration) { s.n[kind].Add(1) }

// A seal costs one journal sync and does not sync the segment file, except for a weak-durability segment, whose
// batches are not in the journal. Both kinds of seal survive a power failure.
func TestSealSyncsOnlyJournal(t *testing.T) {
	fs := vfs.NewCrashableMem()
	seen := &syncs{}
	s, err := Open(fs, "d", Config{JournalFileBytes: 256 << 10, MarkInterval: time.Hour, Observer: seen})
	if err != nil {
		t.Fatal(err)
	}
	sealed := map[ident.SegmentID]Info{}
	for _, c := range []struct {
		name    string
		records int
		weak    bool
		direct  int64
	}{
		{"empty", 0, false, 0},
		{"small", 3, false, 0},
		{"weak", 3, true, 1},
	} {
		id := ident.SegmentID(len(sealed) + 1)
		g, err := s.Create(Meta{ID: id, Range: 1, Epoch: 1, Durability: Durability{Weak: c.weak}})
		if err != nil {
			t.Fatal(err)
		}
		if c.records > 0 {
			b := stamped(t, g, c.records, 10)
			if err := s.submitAndWait(func(done func(error)) error { return g.Append(b, done) }); err != nil {
				t.Fatal(err)
			}
		}
		journal, direct := seen.n[SyncJournal].Load(), seen.n[SyncDirect].Load()
		if sealed[id], err = g.Seal(); err != nil {
			t.Fatal(err)
		}
		journal, direct = seen.n[SyncJournal].Load()-journal, seen.n[SyncDirect].Load()-direct
		if journal != 1 || direct != c.direct {
			t.Errorf("%s: the seal took %d syncs of the journal and %d of the segment, want 1 and %d", c.name, journal, direct, c.direct)
		}
	}
	after := fs.CrashClone(vfs.CrashCloneCfg{})
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if s, err = Open(after, "d", Config{JournalFileBytes: 256 << 10}); err != nil {
		t.Fatal(err)
	}
	for id, want := range sealed {
		if g, ok := s.Segment(id); !ok || g.Info() != want {
			t.Errorf("segment %v after the power cut: %v, want %+v", id, g, want)
		}
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
}

// On an idle store, Lead commits the append inline and runs its callback before returning.
func TestLeadCommitsInline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := Open(vfs.NewMem(), "d", Config{})
		if err != nil {
			t.Fatal(err)
		}
		g, err := s.Create(Meta{ID: 1, Range: 1, Epoch: 1})
		if err != nil {
			t.Fatal(err)
		}
		for range 3 {
			synctest.Wait() // wait until the writer is idle
			answered := false
			s.Lead(func() {
				err = g.Append(stamped(t, g, 1, 10), func(err error) { answered = err == nil })
			})
			if err != nil || !answered {
				t.Fatalf("callback ran = %v, error %v", answered, err)
			}
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	})
}

func TestSlowCommitIsRememberedForSeveralCommits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := Open(vfs.NewMem(), "d", Config{})
		if err != nil {
			t.Fatal(err)
		}
		g, err := s.Create(Meta{ID: 1, Range: 1, Epoch: 1})
		if err != nil {
			t.Fatal(err)
		}
		commit := func(took time.Duration, wantQuick bool) {
			t.Helper()
			synctest.Wait()
			s.Lead(func() { err = g.Append(stamped(t, g, 1, 10), func(error) { <-time.After(took) }) })
			if err != nil || s.SyncsQuickly() != wantQuick {
				t.Fatalf("after a commit of %v: SyncsQuickly is %v, error %v", took, s.SyncsQuickly(), err)
			}
		}
		commit(slowRoundTime/2, true)
		commit(slowRoundTime, false)
		for i := range slowRoundMemory {
			commit(0, i == slowRoundMemory-1)
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	})
}

// A parent directory, such as another user's home or a mount point, may be traversable but not readable.
func TestOpenToleratesUnreadableParentDirectory(t *testing.T) {
	disk := faultfs.New(faultfs.Config{})
	if err := disk.MkdirAll("srv/closed/quire", 0o755); err != nil {
		t.Fatal(err)
	}
	disk.SetInjector(func(op faultfs.Op) (f faultfs.Fault) {
		if op.Kind == faultfs.Open && op.Path == "srv/closed" {
			f.Err = syscall.EACCES
		}
		return f
	})
	for _, dir := range []string{"srv/closed/quire/data", "srv/closed/quire", "srv/closed/new"} {
		s, err := Open(disk, dir, Config{JournalFileBytes: 64 << 10})
		if err != nil {
			t.Fatalf("%s: %v", dir, err)
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// Every call to Close returns the store's failure, not only the first.
func TestRepeatedCloseReturnsFailure(t *testing.T) {
	disk := faultfs.New(faultfs.Config{})
	s := openFew(t, disk)
	g := create(t, s, 1)
	disk.SetInjector(func(op faultfs.Op) faultfs.Fault {
		if op.Kind.IsSync() {
			return faultfs.Fault{Err: syscall.EIO}
		}
		return faultfs.Fault{}
	})
	_ = s.submitAndWait(func(done func(error)) error { return g.Append(stamped(t, g, 1, 10), done) })
	for range 2 {
		if err := s.Close(); status.CodeOf(err) != status.StoreFailed {
			t.Errorf("Close of a failed store = %v, want store_failed", err)
		}
	}
}

// The first start is killed at each of its steps, and the second loses power at each of its own.
func TestOpenSurvivesKillAndPowerCutWhileCreatingStore(t *testing.T) {
	openUntil := func(disk *faultfs.FS, step int64) error {
		disk.CrashAt(step)
		s, err := Open(disk, "d", Config{JournalFileBytes: 1 << 20, BallastReserve: -1, MinFreeBytes: -1})
		if err == nil {
			disk.Freeze()
			_ = s.Close()
		}
		return err
	}
	for kill := int64(0); ; kill++ {
		first := faultfs.New(faultfs.Config{})
		if openUntil(first, kill) == nil {
			return
		}
		for cut := int64(0); ; cut++ {
			second := first.Clone()
			if openUntil(second, cut) == nil {
				break
			}
			for seed := range uint64(8) {
				if err := openUntil(second.Crash(faultfs.CrashOptions{Seed: seed, Survive: 50}), -1); err != nil {
					t.Fatalf("kill at step %d, power cut at step %d, seed %d: %v", kill, cut, seed, err)
				}
			}
		}
	}
}
