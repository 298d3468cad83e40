package storage

import (
	"strings"
	"syscall"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/status"
)

// copyOnWrite simulates a full copy-on-write disk, where even overwrites need free space. Writes succeed only
// while the ballast is released.
type copyOnWrite struct{ free bool }

func (c *copyOnWrite) inject(op faultfs.Op) (f faultfs.Fault) {
	switch {
	case op.Kind == faultfs.Remove && strings.HasSuffix(op.Path, ballastFile):
		c.free = true
	case op.Kind == faultfs.Preallocate:
		c.free = false
	case op.Kind == faultfs.Write && !c.free:
		f.Err, f.Bytes = syscall.ENOSPC, int(op.Len/2)
	}
	return f
}

// On a full copy-on-write disk, the ballast provides the space for appends to critical segments, for their
// journal writes, and for erasing a rejected append.
func TestFullCopyOnWriteDiskAcceptsCriticalAppends(t *testing.T) {
	disk := faultfs.New(faultfs.Config{})
	cfg := Config{JournalFileBytes: 1 << 20, BallastReserve: 1 << 20, MinFreeBytes: -1}
	s := reopen(t, disk, nil, cfg)
	g := create(t, s, 1)
	critical, err := s.Create(Meta{ID: 2, Range: 2, Epoch: 1, Critical: true})
	if err != nil {
		t.Fatal(err)
	}
	appendWait(t, g, stamped(t, g, 1, 10))
	s.background.Wait()
	disk.SetInjector((&copyOnWrite{}).inject)
	const commands = 5
	for range commands {
		if err := tryAppend(t, g, 1000); status.CodeOf(err) != status.DiskFull {
			t.Errorf("an append: %v, want %s", err, status.DiskFull)
		}
		if err := tryAppend(t, critical, 1000); err != nil {
			t.Fatalf("append to a critical segment: %v", err)
		}
	}
	after := disk.Crash(faultfs.CrashOptions{})
	disk.SetInjector(nil)
	closeTest(t, s)
	s = reopen(t, after, nil, cfg)
	for id, want := range map[ident.SegmentID]int{g.ID(): 1, critical.ID(): commands} {
		g, _ := s.Segment(id)
		if n, err := records(g); n != want || err != nil {
			t.Errorf("segment %v has %d records, want %d: %v", id, n, want, err)
		}
	}
	closeTest(t, s)
}
