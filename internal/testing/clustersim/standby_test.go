//go:build simruntime

package clustersim

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/quirelog/quire/internal/broker/standby"
	"github.com/quirelog/quire/internal/testing/faultfs"
)

// standbySite is a follower that keeps losing power, also in the middle of a round.
type standbySite struct {
	w      *world
	source standby.Source
	fs     *faultfs.FS
	// stored is the last manifest that the follower has reported as stored.
	stored string
}

// follow starts a standby, which stops for good at a random moment or with the writers.
func (w *world) follow(source standby.Source) *standbySite {
	s := &standbySite{w: w, source: source, fs: newDisk()}
	w.writers.Go(func() {
		for sleep(w.writing, rand.N(2*time.Second)) && (s.stored == "" || !chance(4)) {
			s.runUntilPowerLoss()
		}
	})
	return s
}

// slowSyncs returns a disk that calls before ahead of each sync.
func slowSyncs(fs vfs.FS, before func()) vfs.FS {
	return errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData {
			time.Sleep(rand.N(time.Millisecond))
			before()
		}
		return nil
	}))
}

func (s *standbySite) runUntilPowerLoss() {
	ctx, stop := context.WithCancel(s.w.writing)
	defer stop()
	old, syncs := s.fs, 1+rand.N(400)
	disk := slowSyncs(old, func() {
		if syncs--; syncs == 0 {
			s.w.logf("FAULT power of the standby")
			old.Freeze()
			s.fs = old.Crash(faultfs.CrashOptions{Seed: rand.Uint64(), Survive: pick(0, 50, 90), Mixed: chance(2)})
			stop()
		}
	})
	f, err := standby.Follow(ctx, standby.Config{FS: disk, Dir: "d", Source: s.source})
	if err == nil {
		for (err == nil || standby.IsTransient(err)) && sleep(ctx, time.Second) {
			if err = f.Round(ctx); ctx.Err() == nil {
				s.stored = f.Status().Manifest
			}
		}
		defer f.Close()
	}
	if ctx.Err() == nil {
		s.w.failf("standby-stopped", "the follower of %v failed: %v", s.source, err)
	}
}

// promote promotes the standby as a drill, and returns its disk and its manifest. With a source, it catches up first.
func (s *standbySite) promote(source standby.Source) (*faultfs.FS, string) {
	done, err := standby.Promote(s.w.ctx, standby.Config{FS: slowSyncs(s.fs, func() {}), Dir: "d", Source: source}, standby.PromoteOptions{Drill: true})
	if s.w.must(err); done.Manifest < s.stored {
		s.w.failf("standby-behind", "the standby had stored manifest %s, but promoted %s", s.stored, done.Manifest)
	}
	s.w.logf("promoted %s from %v", done.Manifest, s.source)
	return s.fs, done.Manifest
}
