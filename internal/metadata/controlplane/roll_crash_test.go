package controlplane_test

import (
	"fmt"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/controlplane"
	"github.com/quirelog/quire/internal/metadata/multiraft"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/testing/faultfs"
)

// ledgerOn opens a store with one single-member group.
func ledgerOn(disk *faultfs.FS, roll int64) (*storage.Store, *controlplane.Driver, *ledger, error) {
	store, err := storage.Open(disk, "d", storeConfig)
	if err != nil {
		return nil, nil, nil, err
	}
	m := &ledger{}
	d, err := controlplane.OpenDriver(store, controlplane.Config{
		Clock: time.Now, Groups: []multiraft.GroupID{1}, Voters: []ident.StoreID{store.Identity()}, RollBytes: roll,
		Machine: func(multiraft.GroupID) controlplane.Machine { return m },
	})
	if err != nil {
		_ = store.Close()
		return nil, nil, nil, err
	}
	return store, d, m, nil
}

// Crashes the machine at each disk operation of a log roll, once losing and once keeping the unsynced data. All
// acknowledged commands must survive.
func TestCrashDuringRollLosesNothing(t *testing.T) {
	before := runtime.GOMAXPROCS(1) // makes each run identical up to the crash
	t.Cleanup(func() { runtime.GOMAXPROCS(before) })
	rolled, sites := 0, 0
	for _, survive := range []int{0, 100} {
		for site, whole := int64(0), false; !whole; site++ {
			synctest.Test(t, func(t *testing.T) {
				disk := faultfs.New(faultfs.Config{Seed: 1})
				store, d, _, err := ledgerOn(disk, 3000)
				if err != nil {
					t.Fatal(err)
				}
				first := store.Segments()[0].ID
				disk.CrashAt(disk.Changes() + site)
				var sure []string
				for i := range 40 {
					line := fmt.Sprintf("line %d, and as much again so that the log grows %060d", i, i)
					if _, err := d.Propose(1, tokenOf(uint64(i)), []byte(line)); err != nil {
						break
					}
					sure = append(sure, line)
				}
				synctest.Wait()
				if all := store.Segments(); all[len(all)-1].ID > first {
					rolled++
				}
				whole = !disk.Frozen()
				left := disk.Crash(faultfs.CrashOptions{Survive: survive})
				disk.Freeze()
				d.Close()
				store.Close() //nolint:errcheck // its machine has stopped

				store, d, m, err := ledgerOn(left, 3000)
				if err != nil {
					t.Fatalf("site %d: %v", site, err)
				}
				if got := m.all(); len(got) < len(sure) || !slices.Equal(got[:len(sure)], sure) {
					t.Errorf("site %d, %d percent survive: %d lines were acknowledged, found %d", site, survive, len(sure), len(got))
				}
				d.Close()
				if err := store.Close(); err != nil {
					t.Error(err)
				}
			})
			sites++
		}
	}
	t.Logf("%d sites, %d with a roll", sites, rolled)
	if sites < 100 || rolled < 20 {
		t.Errorf("%d sites, and a roll at %d of them", sites, rolled)
	}
}

// A store whose journal was truncated by a repair may have forgotten its votes, so it must not rejoin a
// multi-member group under the same identity.
func TestMemberWithRepairedLogCannotRejoin(t *testing.T) {
	for name, voters := range map[string]int{"alone": 1, "among others": 3} {
		disk := faultfs.New(faultfs.Config{Seed: 1})
		store, err := storage.Open(disk, "d", storeConfig)
		if err != nil {
			t.Fatal(err)
		}
		id := store.Identity()
		if err := store.Close(); err != nil {
			t.Fatal(err)
		}
		all := []ident.StoreID{id, {1}, {2}}[:voters]
		open := func() (*storage.Store, *controlplane.Driver, error) {
			store, err := storage.Open(disk, "d", storeConfig)
			if err != nil {
				t.Fatal(err)
			}
			d, err := controlplane.OpenDriver(store, controlplane.Config{
				Clock: time.Now, Groups: []multiraft.GroupID{1}, Voters: all,
				Machine: func(multiraft.GroupID) controlplane.Machine { return &ledger{} },
			})
			return store, d, err
		}
		store, d, err := open()
		if err != nil {
			t.Fatal(err)
		}
		if voters > 1 {
			// Another member campaigns, and this one votes for it.
			vote(t, d, id, all[1])
		}
		d.Close()
		if err := store.Close(); err != nil {
			t.Fatal(err)
		}
		if err := disk.Remove("d/journal/000001.journal"); err != nil {
			t.Fatal(err)
		}
		if r, err := storage.Doctor(disk, "d", true); err != nil || len(r.Findings) != 1 {
			t.Fatalf("%+v, %v", r, err)
		}
		store, d, err = open()
		if (err == nil) != (voters == 1) {
			t.Errorf("%s: %v", name, err)
		}
		if d != nil {
			d.Close()
		}
		if err := store.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// vote requests a driver's vote and waits until the vote is durable.
func vote(t *testing.T, d *controlplane.Driver, id, other ident.StoreID) {
	t.Helper()
	s, _ := d.Status(1)
	me, _ := s.Members.Find(id)
	from, _ := s.Members.Find(other)
	m := raftpb.Message{Type: raftpb.MsgVote, From: uint64(from), To: uint64(me), Term: 9, LogTerm: 1, Index: 1}
	frame := multiraft.EncodeMessage(multiraft.Message{From: other, To: id, Raft: []multiraft.GroupMessage{{Group: 1, Message: m}}})
	if err := d.Receive(other, frame); err != nil {
		t.Fatal(err)
	}
	d.Status(1) // the next Status call sees the frame's effect
	if s, _ = d.Status(1); s.Term != 9 {
		t.Fatalf("%+v", s)
	}
}
