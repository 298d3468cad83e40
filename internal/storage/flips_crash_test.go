package storage_test

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/internal/testing/testscale"
)

// TestDamageIsNeverSilent builds stores with every kind of content, corrupts one place in one file at a time,
// and then opens and reads the store. Either all data must be unchanged, or an error must name the file and a
// position at or before the corruption.
//
// By default it tests a sample. QUIRE_CRASH_FLIPS=N uses N seeds (at least 4), and 0 flips every bit of every
// file, which takes hours.
func TestDamageIsNeverSilent(t *testing.T) {
	oneProcessor(t)
	times := env(t, "QUIRE_CRASH_FLIPS", 1)
	for seed := range uint64(max(4, times)) {
		for _, closed := range []bool{true, false} {
			t.Run(fmt.Sprintf("seed=%d,closed=%v", seed, closed), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					d := newDamager(t, seed, closed)
					d.unmarked = !closed
					for _, f := range d.w.disk.Files() {
						d.file(f, times == 0)
					}
					t.Logf("attempts %v, noticed %v", d.tried, d.noticed)
					d.checkDetected()
				})
			})
		}
	}
}

// buildWorld creates a store with sealed, open, weak-durability, truncated and deleted segments, index files,
// and a journal that has rotated. All data in fully durable segments is covered by a mark.
func buildWorld(t *testing.T, seed uint64, closed bool) *world {
	w := newWorld(seed, nil, &tally{counts: map[string]int{}})
	w.disk.SetCapacity(0)
	w.full, w.cfg.MinFreeBytes, w.cfg.BallastReserve = false, -1, -1
	for life := range 2 {
		if _, err := w.open(); err != nil {
			t.Fatal(err)
		}
		for range 14 {
			if err := w.burst(); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(2 * time.Second) // longer than MarkInterval
		if life == 0 || closed {
			if err := w.close(); err != nil {
				t.Fatal(err)
			}
		}
	}
	old := w.disk
	w.disk = old.Crash(faultfs.CrashOptions{})
	old.Freeze()
	w.store.Close() //nolint:errcheck // closed before, or on a dead machine
	return w
}

// damager applies corruptions to clones of one store.
type damager struct {
	t    *testing.T
	seed uint64
	w    *world
	want map[ident.SegmentID]content
	// unmarked is set if never-synced weak-durability segments may have a tail that no mark covers, and whose
	// loss is therefore undetectable.
	unmarked bool
	tried    map[string]int
	// noticed counts the reported corruptions by kind of file.
	noticed map[string]int
}

// newDamager builds a store and records its uncorrupted content.
func newDamager(t *testing.T, seed uint64, closed bool) *damager {
	d := &damager{t: t, seed: seed, w: buildWorld(t, seed, closed), noticed: map[string]int{}, tried: map[string]int{}}
	got, err := d.readAll(d.w.disk.Clone())
	if err != nil {
		t.Fatal(err)
	}
	d.want = got
	return d
}

// readAll opens a store and reads everything in it.
func (d *damager) readAll(disk *faultfs.FS) (map[ident.SegmentID]content, error) {
	store, err := storage.Open(disk, dataDir, d.w.cfg)
	if err != nil {
		return nil, err
	}
	defer store.Close() //nolint:errcheck // only what it reads matters
	w := &world{rng: rand.New(rand.NewPCG(d.seed, 7)), disk: disk, store: store, tally: d.w.tally}
	all := map[ident.SegmentID]content{}
	for _, info := range store.Segments() {
		c, _, err := w.observe(info.ID)
		if err != nil {
			return nil, err
		}
		all[info.ID] = c
	}
	return all, nil
}

// file corrupts one file in several ways: flipping bits (all, or the first bytes and a sample), truncating it,
// zeroing sectors and removing it.
func (d *damager) file(f faultfs.FileInfo, every bool) {
	rng := rand.New(rand.NewPCG(d.seed, uint64(len(f.Path))))
	flip := func(at int64, bit uint) {
		d.attempt(f.Path, at, fmt.Sprintf("bit %d of byte %d flipped", bit, at), func(disk *faultfs.FS) error {
			return disk.FlipBit(f.Path, at, bit)
		})
	}
	switch {
	case every:
		for at := range f.Size {
			for bit := range uint(8) {
				flip(at, bit)
			}
		}
	default:
		for at := range min(f.Size, testscale.Pick[int64](6, 60)) {
			flip(at, uint(rng.IntN(8)))
		}
		for range min(f.Size, testscale.Pick[int64](4, 40)) {
			flip(rng.Int64N(f.Size), uint(rng.IntN(8)))
		}
	}
	for range min(f.Size, 4) {
		at := rng.Int64N(f.Size)
		d.attempt(f.Path, f.Size, fmt.Sprintf("cut to %d bytes", at), func(disk *faultfs.FS) error {
			return disk.Truncate(f.Path, at)
		})
		if from, to := d.sector(f, at); from < to {
			d.attempt(f.Path, to-1, fmt.Sprintf("[%d,%d) zeroed", from, to), func(disk *faultfs.FS) error {
				return disk.Overwrite(f.Path, from, make([]byte, to-from))
			})
		}
	}
	d.attempt(f.Path, f.Size, "removed", func(disk *faultfs.FS) error { return disk.RemoveFile(f.Path) })
}

// sector returns the range from the first non-zero byte of the sector containing at to the end of that sector.
func (d *damager) sector(f faultfs.FileInfo, at int64) (from, to int64) {
	h, err := d.w.disk.Open(f.Path)
	d.w.must(err)
	defer h.Close()
	from = at / faultfs.SectorSize * faultfs.SectorSize
	b := make([]byte, min(faultfs.SectorSize, f.Size-from))
	_, err = h.ReadAt(b, from)
	d.w.must(err)
	return from + int64(len(b)-len(bytes.TrimLeft(b, "\x00"))), from + int64(len(b))
}

// attempt applies damage to a clone and checks how the store reacts. last is the highest position that an error
// may report.
func (d *damager) attempt(path string, last int64, what string, damage func(*faultfs.FS) error) {
	disk := d.w.disk.Clone()
	if err := damage(disk); err != nil {
		d.t.Fatal(err)
	}
	d.tried[kindOf(path)]++
	got, err := d.readAll(disk)
	if err == nil {
		d.mustBeSame(path, what, got)
		return
	}
	d.noticed[kindOf(path)]++
	var c *storage.CorruptError
	switch {
	case !errors.As(err, &c):
		d.t.Errorf("%s, %s: not a corruption error: %v", path, what, err)
	case dataDir+"/"+c.File != path:
		d.t.Errorf("%s, %s: the error names %s: %v", path, what, c.File, err)
	case c.Offset > last:
		d.t.Errorf("%s, %s: error names byte %d, which is after the damage: %v", path, what, c.Offset, err)
	}
}

func (d *damager) mustBeSame(path, what string, got map[ident.SegmentID]content) {
	for id, want := range d.want {
		if m := want.meta.Durability; d.unmarked && m.Weak && m.Interval == 0 {
			want.batches = want.batches[:min(len(got[id].batches), len(want.batches))]
		}
		if why := got[id].same(want); why != "" {
			d.t.Errorf("%s, %s, changed segment %v silently: %s", path, what, id, why)
		}
	}
	if len(got) != len(d.want) {
		d.t.Errorf("%s, %s: there are %d segments, not %d", path, what, len(got), len(d.want))
	}
}

// checkDetected checks that corruption of essential files was detected often enough.
func (d *damager) checkDetected() {
	for _, kind := range []string{"STORE", "MANIFEST", "seg"} {
		// Replay overwrites corruption in data that the journal still holds.
		if kind == "seg" && (d.unmarked || d.tried[kind] < testscale.Pick(20, 200)) {
			continue
		}
		if d.noticed[kind] == 0 || kind != "seg" && d.noticed[kind] < d.tried[kind]*9/10 {
			d.t.Errorf("%d corruptions of %s, only %d detected", d.tried[kind], kind, d.noticed[kind])
		}
	}
}

func kindOf(path string) string {
	name := path[strings.LastIndexByte(path, '/')+1:]
	return name[strings.LastIndexByte(name, '.')+1:]
}
