package storage_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/testing/faultfs"
)

// TestRepairReportsLostRecords corrupts a store in one place, runs the doctor without and with repair, and
// opens the store. Undamaged segments must be unchanged. A damaged segment must keep its valid prefix and
// report the number of lost records, and a single flipped bit must lose nothing.
//
// QUIRE_CRASH_REPAIRS sets the number of stores; default 2.
func TestRepairReportsLostRecords(t *testing.T) {
	oneProcessor(t)
	repaired := 0
	for seed := range uint64(env(t, "QUIRE_CRASH_REPAIRS", 2)) {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := newDamager(t, seed, seed%2 == 0)
				rng := rand.New(rand.NewPCG(seed, 9))
				for _, f := range d.w.disk.Files() {
					for n := range min(f.Size, 8) {
						d.repair(f.Path, rng.Int64N(f.Size), n%2 == 0)
					}
				}
				repaired += d.noticed["repaired"]
			})
		})
	}
	if repaired < 20 {
		t.Errorf("only %d repairs", repaired)
	}
}

// damaged returns a clone of the disk with one or two bits of a byte flipped, or nil if the store still reads
// without error.
func (d *damager) damaged(path string, at int64, oneBit bool) *faultfs.FS {
	disk := d.w.disk.Clone()
	d.w.must(disk.FlipBit(path, at, 3))
	if !oneBit {
		d.w.must(disk.FlipBit(path, at, 6))
	}
	if _, err := d.readAll(disk.Clone()); err == nil {
		return nil
	}
	return disk
}

func (d *damager) repair(path string, at int64, oneBit bool) {
	disk := d.damaged(path, at, oneBit)
	if disk == nil {
		return
	}
	what := fmt.Sprintf("%s, byte %d", path, at)
	report, err := storage.Doctor(disk, dataDir, false)
	if err != nil || report.Sound() {
		d.t.Errorf("%s: Doctor found no damage: %+v, %v", what, report.Findings, err)
		return
	}
	if report, err = storage.Doctor(disk, dataDir, true); err != nil {
		d.t.Errorf("%s: the doctor fails: %v", what, err)
		return
	}
	for _, f := range report.Findings {
		if dataDir+"/"+f.File != path && (oneBit || kindOf(path) == "seg") {
			d.t.Errorf("%s: Doctor reported the wrong file %s: %s", what, f.File, f.What)
		}
		if f.Damage && !f.Repaired {
			d.noticed["beyond repair"]++
			return
		}
		if oneBit && kindOf(path) == "seg" && f.Lost > 0 {
			d.t.Errorf("%s: one flipped bit costs %d records", what, f.Lost)
		}
	}
	if !oneBit && kindOf(path) != "seg" {
		return // journal entries were lost
	}
	d.noticed["repaired"]++
	d.isRepaired(what, disk)
}

// isRepaired opens a repaired store, checks its segments and returns their content.
func (d *damager) isRepaired(what string, disk *faultfs.FS) map[ident.SegmentID]content {
	got, err := d.readAll(disk)
	if err != nil {
		d.t.Errorf("%s: after the repair: %v", what, err)
		return nil
	}
	for id, want := range d.want {
		found := got[id]
		if found.same(want) == "" {
			continue
		}
		whole := want.tail().Base
		n := len(found.batches)
		want.batches, want.sealed, want.lost = want.batches[:min(n, len(want.batches))], true, 0
		want.lost = uint64(whole - want.tail().Base)
		if why := found.same(want); why != "" {
			d.t.Errorf("%s: after the repair, segment %v: %s", what, id, why)
		}
	}
	return got
}

// TestRepairSurvivesCrashes crashes the machine at every write of a repair. A second repair must reach the same
// result.
func TestRepairSurvivesCrashes(t *testing.T) {
	oneProcessor(t)
	tried := 0
	for seed := uint64(1); seed < 20 && tried < 3; seed++ {
		synctest.Test(t, func(t *testing.T) {
			d := newDamager(t, seed, true)
			for _, f := range d.w.disk.Files() {
				if kindOf(f.Path) != "seg" || tried == 3 {
					continue
				}
				// Corrupt the file near its end, so that some records survive.
				if damaged := d.damaged(f.Path, f.Size*9/10, false); damaged != nil {
					tried += d.interruptedRepairs(f.Path, damaged)
				}
			}
		})
	}
	if tried != 3 {
		t.Errorf("only %d segments retained records, want 3", tried)
	}
}

// interruptedRepairs tests a crash at every write of one repair. It returns 1, or 0 if it skipped the test
// because the repair keeps no part of the segment.
func (d *damager) interruptedRepairs(path string, damaged *faultfs.FS) int {
	calm := damaged.Clone()
	report, err := storage.Doctor(calm, dataDir, true)
	d.w.must(err)
	if slices.ContainsFunc(report.Findings, func(f storage.Finding) bool { return !f.Repaired }) {
		return 0
	}
	changes := calm.Changes()
	kept := 0
	want := d.isRepaired(path, calm)
	for _, c := range want {
		if c.lost > 0 && len(c.batches) > 0 {
			kept = 1
		}
	}
	if kept == 0 {
		return 0
	}
	for n := range changes {
		disk := damaged.Clone()
		disk.CrashAt(n)
		if _, err := storage.Doctor(disk, dataDir, true); err == nil {
			d.t.Fatalf("repair succeeded although the machine halted at change %d", n)
		}
		disk = disk.Crash(faultfs.CrashOptions{Seed: uint64(n), Survive: 50, Mixed: true})
		what := fmt.Sprintf("%s, stopped at change %d", path, n)
		if _, err := storage.Doctor(disk, dataDir, true); err != nil {
			d.t.Errorf("%s: %v", what, err)
			continue
		}
		for id, found := range d.isRepaired(what, disk) {
			if why := found.same(want[id]); why != "" {
				d.t.Errorf("%s: segment %v differs from an uninterrupted repair: %s", what, id, why)
			}
		}
	}
	return kept
}
