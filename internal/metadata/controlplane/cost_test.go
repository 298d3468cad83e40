package controlplane

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/multiraft"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/status"
)

// rounds counts a store's group commits that contained appends.
type rounds struct{ n int }

func (r *rounds) Round(s storage.RoundStats) {
	if s.Appends > 0 {
		r.n++
	}
}
func (*rounds) Synced(storage.SyncKind, time.Duration) {}
func (*rounds) Limit(string)                           {}

// On a single store, a command costs one group commit, and an idle driver neither ticks nor writes.
func TestCommandCostsOneGroupCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		seen := &rounds{}
		store, err := storage.Open(vfs.NewMem(), "d", storage.Config{Observer: seen, MinFreeBytes: -1, BallastReserve: -1})
		if err != nil {
			t.Fatal(err)
		}
		c, err := Open(store, alone(store))
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		before := seen.n
		for i := range 100 {
			if _, err := c.Propose(t.Context(), command(store, fmt.Sprint("t", i))); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
		if n := seen.n - before; n != 100 {
			t.Errorf("100 commands took %d rounds", n)
		}
		ticking := make(chan bool, 1)
		c.driver.inbox.post(func() { ticking <- c.driver.ticking })
		if <-ticking {
			t.Error("single-node leader still needs ticks")
		}
		before = seen.n
		time.Sleep(time.Hour)
		if seen.n != before {
			t.Errorf("idle hour took %d rounds, want 0", seen.n-before)
		}
		c.Close()
		if err := store.Close(); err != nil {
			t.Fatal(err)
		}
	})
}

// The set of remembered tokens is bounded, and the oldest is evicted first.
func TestTokensAreEvictedOldestFirst(t *testing.T) {
	tk := newTokens()
	for i := range uint64(maxTokens + 10) {
		tk.add(number(i))
	}
	if len(tk.seen) != maxTokens || tk.seen[number(9)] || !tk.seen[number(10)] {
		t.Errorf("%d tokens retained; token 9 retained: %v, token 10 retained: %v", len(tk.seen), tk.seen[number(9)], tk.seen[number(10)])
	}
	var b []byte
	for p := range payload(&tk, &words{}) {
		b = append(b, p...)
	}
	back, err := openPayload(b, &words{})
	if err != nil {
		t.Fatal(err)
	}
	for _, k := range []*tokens{&tk, &back} {
		k.add(number(1 << 40))
		if k.seen[number(10)] || !k.seen[number(11)] {
			t.Error("evicted a token other than the oldest")
		}
	}
}

func number(n uint64) (k [16]byte) {
	for i := range 8 {
		k[i] = byte(n >> (8 * i))
	}
	return k
}

// Frames that are malformed, or have the wrong sender or recipient, are rejected.
func TestReceiveRejectsInvalidFrames(t *testing.T) {
	store := openStore(t, vfs.NewMem())
	c, err := Open(store, alone(store))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	peer, self := ident.StoreID{1}, store.Identity()
	for name, frame := range map[string][]byte{
		"garbage":                  {multiraft.FrameVersion, 2, 3},
		"to another store":         multiraft.EncodeMessage(multiraft.Message{From: peer, To: peer}),
		"in the name of another":   multiraft.EncodeMessage(multiraft.Message{From: ident.StoreID{2}, To: self}),
		"in the name of this very": multiraft.EncodeMessage(multiraft.Message{From: self, To: self}),
	} {
		if err := c.Driver().Receive(peer, frame); status.CodeOf(err) != status.ProtocolViolation {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := c.Driver().Receive(peer, multiraft.EncodeMessage(multiraft.Message{From: peer, To: self})); err != nil {
		t.Error(err)
	}
}
