package storage

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

// Frequent retries of rejected appends must not keep the store from noticing that space is available again.
func TestAppendsResumeAfterDiskFullDespiteRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New(faultfs.Config{Capacity: 1 << 20})
		s, err := Open(disk, "d", Config{JournalFileBytes: 64 << 10, JournalFiles: 2, MinFreeBytes: 256 << 10, BallastReserve: -1})
		if err != nil {
			t.Fatal(err)
		}
		g, err := s.Create(Meta{ID: 1, Range: 1, Epoch: 1})
		if err != nil {
			t.Fatal(err)
		}
		try := func() error {
			return s.submitAndWait(func(done func(error)) error { return g.Append(stamped(t, g, 1, 20_000), done) })
		}
		for err == nil {
			err = try()
		}
		if status.CodeOf(err) != status.DiskFull {
			t.Fatal(err)
		}
		disk.SetCapacity(0)
		for began := time.Now(); err != nil && time.Since(began) < time.Second; err = try() {
			virtual.Sleep(50 * time.Millisecond)
		}
		if err != nil {
			t.Errorf("append 1s after space was freed: %v", err)
		}
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
}
