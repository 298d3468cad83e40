package controlplane

import (
	"iter"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/multiraft"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/status"
)

// sum is a Machine that counts its commands.
type sum struct{ n int }

func (s *sum) Apply([]byte) (any, error) {
	s.n++
	return s.n, nil
}
func (s *sum) Snapshot() iter.Seq[[]byte]     { return func(func([]byte) bool) {} }
func (s *sum) Restore(iter.Seq[[]byte]) error { return nil }

// All commands that became durable before the disk filled up succeed, however many there are. Only the rejected
// ones fail.
func TestFullDiskFailsOnlyRejectedCommands(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New(faultfs.Config{})
		store, err := storage.Open(disk, "d", storage.Config{JournalFileBytes: 64 << 10, MinFreeBytes: -1, BallastReserve: -1})
		if err != nil {
			t.Fatal(err)
		}
		m := &sum{}
		cfg := Config{
			Clock: time.Now, Groups: []multiraft.GroupID{Root}, Voters: []ident.StoreID{store.Identity()},
			Machine: func(multiraft.GroupID) Machine { return m },
			Host:    multiraft.Config{MaxMessageBytes: 1000}, // spreads the committed entries over several Readys
		}
		d, err := OpenDriver(store, cfg)
		if err != nil {
			t.Fatal(err)
		}
		var all []*proposal
		propose := func(n int) {
			for range n {
				p := &proposal{token: number(uint64(len(all) + 1)), data: make([]byte, 100), done: make(chan struct{})}
				all = append(all, p)
				d.enqueue(Root, p)
			}
			d.process()
		}
		answers := func(n int) { // waits until the inbox holds n items
			for {
				d.inbox.mu.Lock()
				there := len(d.inbox.work)
				d.inbox.mu.Unlock()
				if there >= n {
					return
				}
				<-time.After(time.Millisecond)
			}
		}
		d.inbox.post(func() {
			propose(50)
			answers(1)
			disk.SetInjector(func(op faultfs.Op) faultfs.Fault {
				if op.Kind == faultfs.Write {
					return faultfs.Fault{Err: syscall.ENOSPC}
				}
				return faultfs.Fault{}
			})
			propose(1)
			answers(2)
			disk.SetInjector(nil)
		})
		synctest.Wait()
		<-time.After(time.Minute)
		for i, p := range all {
			<-p.done
			if want := i == 50; (p.err != nil) != want || want && status.CodeOf(p.err) != status.DiskFull {
				t.Errorf("command %d: %v", i, p.err)
			}
		}
		if _, err := d.Propose(Root, number(100), nil); err != nil || m.n != 51 {
			t.Errorf("%v, and %d were applied", err, m.n)
		}
		d.Close()
		if err := store.Close(); err != nil {
			t.Fatal(err)
		}
	})
}
