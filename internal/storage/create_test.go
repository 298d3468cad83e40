package storage

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/internal/testing/faultfs"
)

func TestConcurrentCreatesOfOneSegmentHaveOneWinner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New(faultfs.Config{})
		s, err := Open(disk, "d", Config{JournalFileBytes: 64 << 10, BallastReserve: -1, MinFreeBytes: -1})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		resume, results := disk.HoldSyncs(), make(chan error)
		for range 2 {
			go func() {
				_, err := s.Create(Meta{ID: 1, Epoch: 1})
				results <- err
			}()
			synctest.Wait()
		}
		resume()
		if a, b := <-results, <-results; (a == nil) == (b == nil) || !errors.Is(errors.Join(a, b), ErrExists) {
			t.Errorf("the creations returned %v and %v, want one success and ErrExists", a, b)
		}
	})
}
