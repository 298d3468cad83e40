package storage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/internal/testing/testscale"
	"github.com/quirelog/quire/internal/testing/virtual"
)

// wipeMarker is part of the fourth record of a batch from stamped.
var wipeMarker = bytes.Repeat([]byte{3}, 100)

func appendAndWait(t *testing.T, g *Segment, records, size int) error {
	return g.store.submitAndWait(func(done func(error)) error { return g.Append(stamped(t, g, records, size), done) })
}

// storeWithDeletedSegment returns a store whose journal has the given number of batches of a deleted segment, and its
// other segment.
func storeWithDeletedSegment(t *testing.T, fs *faultfs.FS, cfg Config, batches int) (*Store, *Segment) {
	s, err := Open(fs, "d", cfg)
	if err != nil {
		t.Fatal(err)
	}
	var segments [2]*Segment
	for i := range segments {
		if segments[i], err = s.Create(Meta{ID: ident.SegmentID(i + 1), Range: 1, Epoch: 1}); err != nil {
			t.Fatal(err)
		}
	}
	for range batches {
		if err := appendAndWait(t, segments[0], 4, 3000); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Delete(1); err != nil || len(filesWithMarker(t, fs)) == 0 {
		t.Fatalf("the journal has no copy; error %v", err)
	}
	return s, segments[1]
}

func filesWithMarker(t *testing.T, fs *faultfs.FS) (paths []string) {
	for _, file := range fs.Files() {
		f, err := fs.Open(file.Path)
		if errors.Is(err, os.ErrNotExist) { // an open store has renamed it since the listing
			return filesWithMarker(t, fs)
		}
		if err != nil {
			t.Fatal(err)
		}
		if b, _ := io.ReadAll(f); bytes.Contains(b, wipeMarker) {
			paths = append(paths, file.Path)
		}
		_ = f.Close()
	}
	return paths
}

// A writer appends during the wipe, at various speeds, and the power fails at some point during it or afterwards.
func TestWipeRemovesDeletedBatchesAndKeepsAcknowledgedOnes(t *testing.T) {
	for seed := range uint64(testscale.Pick(12, 2000)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				rng, fs := rand.New(rand.NewPCG(seed, 0)), faultfs.New(faultfs.Config{Seed: seed, WriteBack: 10})
				cfg := Config{JournalFileBytes: 128 << 10, JournalFiles: 1 + rng.IntN(4), BallastReserve: -1}
				s, g := storeWithDeletedSegment(t, fs, cfg, 1+rng.IntN(40))
				if seed%2 == 0 {
					fs.CrashAt(fs.Changes() + rng.Int64N(60))
				}
				wiped := make(chan error, 1)
				go func() { wiped <- s.Wipe(t.Context()) }()
				acknowledged, pause := ident.Offset(0), time.Duration(rng.IntN(4))*time.Millisecond
				for n := 1 + rng.IntN(40); n > 0 && appendAndWait(t, g, 1, 1+rng.IntN(9000)) == nil; n-- {
					acknowledged++
					virtual.Sleep(pause)
				}
				err := <-wiped
				if err != nil && !fs.Frozen() {
					t.Fatal(err)
				}
				fs.Freeze()
				after := fs.Crash(faultfs.CrashOptions{Seed: seed, Survive: 50 * rng.IntN(2)})
				_ = s.Close()
				if left := filesWithMarker(t, after); err == nil && len(left) > 0 {
					t.Errorf("%v still have deleted batches", left)
				}
				if s, err = Open(after, "d", cfg); err != nil {
					t.Fatal(err)
				}
				defer s.Close()
				if g, _ = s.Segment(2); g.Tail().Base < acknowledged {
					t.Errorf("%d of %d acknowledged batches were recovered", g.Tail().Base, acknowledged)
				}
				if err := s.Wipe(t.Context()); err != nil || len(filesWithMarker(t, after)) > 0 {
					t.Errorf("a wipe after the restart left %v; error %v", filesWithMarker(t, after), err)
				}
			})
		})
	}
}

// No manifest can be written, first for the wipe's own checkpoint, and then for a file that the writer fills afterwards.
func TestWipeKeepsRoundsThatNoCheckpointCovers(t *testing.T) {
	fs, cfg := faultfs.New(faultfs.Config{}), Config{JournalFileBytes: 128 << 10, JournalFiles: 2, BallastReserve: -1}
	s, _ := storeWithDeletedSegment(t, fs, cfg, 12)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	s, err := Open(fs, "d", cfg) // with two free files, of which the writer takes the first
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	g, _ := s.Segment(2)
	appendOne := func() {
		if err := appendAndWait(t, g, 1, 10); err != nil {
			t.Fatal(err)
		}
	}
	expectRecovery := func() {
		recovered, err := Open(fs.Crash(faultfs.CrashOptions{}), "d", cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer recovered.Close()
		if now, _ := recovered.Segment(2); now.Tail() != g.Tail() {
			t.Errorf("the segment ends at %+v, want %+v", now.Tail(), g.Tail())
		}
	}
	withoutManifests := func(f func()) {
		s.manifestMu.Lock()
		defer s.manifestMu.Unlock()
		f()
		expectRecovery()
	}
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	withoutManifests(func() {
		appendOne()
		if err := s.Wipe(canceled); err == nil {
			t.Error("the wipe finished without a checkpoint")
		}
	})
	if err := s.Wipe(t.Context()); err != nil {
		t.Fatal(err)
	}
	current := func() (jf *journalFile, at journalPosition) {
		_ = s.betweenRounds(func(w *writer) error { jf, at = w.cur, journalPosition{w.generation, w.pos}; return nil })
		return jf, at
	}
	withoutManifests(func() {
		full, start := current()
		start.offset = 0
		for jf := full; jf == full; jf, _ = current() {
			appendOne()
		}
		if err := s.wipeFile(t.Context(), full, start); err != nil {
			t.Error(err)
		}
	})
}

func TestWipeDoesNothingWithoutNewDeletion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := faultfs.New(faultfs.Config{})
		s, g := storeWithDeletedSegment(t, fs, Config{JournalFileBytes: 128 << 10}, 1)
		defer s.Close()
		if err := s.Wipe(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := appendAndWait(t, g, 1, 10); err != nil {
			t.Fatal(err)
		}
		virtual.Sleep(time.Second)
		fs.ResetCounts()
		if err := s.Wipe(t.Context()); err != nil || fs.TotalCount() != (faultfs.Counters{}) {
			t.Errorf("the second wipe did %+v; error %v", fs.TotalCount(), err)
		}
	})
}
