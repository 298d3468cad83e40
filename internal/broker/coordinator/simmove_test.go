package coordinator_test

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
)

// The invariants of groups and queues hold while their states move between stores, nodes join and leave, and the
// writes of a move are applied long after later ones.
func TestReaderInvariantsHoldWhileStatesMove(t *testing.T) {
	first, last := seeds(t)
	if os.Getenv(seedVariable)+os.Getenv(countVariable) == "" {
		last = first + (last-first)/6
	}
	sum := map[string]int{}
	for seed := first; seed <= last && !t.Failed(); seed++ {
		w := run(t, seed, seed%3 == 0, os.Getenv(seedVariable) != "", (*world).withMoves)
		for what, n := range w.counts {
			sum[what] += n
		}
		for _, broken := range w.broken[:min(len(w.broken), 3)] {
			t.Errorf("seed %d: %s\n\tagain: %s=%d go test ./internal/broker/coordinator -run %s\n%s",
				seed, broken, seedVariable, seed, t.Name(), strings.Join(w.trace, "\n"))
		}
	}
	t.Log(sum)
	for _, what := range []string{"moves", "claimed", "committed", "late writes"} {
		if sum[what] == 0 && last > first {
			t.Errorf("no run produced any %s", what)
		}
	}
}

// withMoves raises the cluster to the level at which states move between stores.
func (w *world) withMoves() {
	w.withLateWrites()
	w.moves.Store(true)
}

// moveReaders moves the queues and the group to random stores, and changes the number of nodes so that the brokers
// move them too.
func (u *user) moveReaders() {
	w := u.w
	for !w.isCalm() {
		<-time.After(u.draw(2 * time.Second)) // see world.travel
		if u.rng.IntN(5) == 0 {
			w.nodes.Store(2 + u.rng.Int32N(4))
		}
		m := []*peerpb.MoveReaderRequest{{Queue: "plain"}, {Queue: "ordered"}, {Queue: "doomed"}, {Group: "g"}}[u.rng.IntN(4)]
		m.Topic, m.Store = "t", u.rng.Uint32N(4)
		w.mu.Lock()
		before := w.storeOf(m.Queue + m.Group)
		w.mu.Unlock()
		_, err := request[*peerpb.MoveReaderResponse](context.Background(), u, node.TypeMoveReader, m)
		w.mu.Lock()
		if w.note("%s%s is moved from store %d to %d: %v", m.Queue, m.Group, before, m.Store, err); w.storeOf(m.Queue+m.Group) != before {
			w.counts["moves"]++
		}
		w.mu.Unlock()
	}
}

// storeOf returns the number of the store that the directory names for a group or queue, or -1. The caller must hold
// w.mu.
func (w *world) storeOf(name string) int {
	for key, v := range w.caches[statestore.Readers].values {
		for _, kind := range []byte{statestore.GroupKind, statestore.QueueKind} {
			if entry, err := statestore.ParseValue(v.Value); err == nil && key == string(statestore.StatePrefix(kind, simTopicID))+name {
				return entry.Store
			}
		}
	}
	return -1
}
