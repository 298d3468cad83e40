package optimistic

import (
	"context"
	"slices"
	"sync"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
)

const (
	// maxLaneKeys limits the number of a transaction's keys that are used to choose its queue.
	maxLaneKeys = 16
	// maxRoundTxns limits the transactions that share a commit.
	maxRoundTxns = 1024
)

// lanes queues this broker's transactions that use the same key, which would otherwise conflict. Each queue runs
// its transactions in batches called rounds. One round is in flight at a time, and the transactions that arrive
// meanwhile form the next round, so a busy key costs one write per commit. Correctness does not depend on the queues.
//
// A queue has no goroutine: the goroutine of its first transaction runs the round.
type lanes struct {
	mu    sync.Mutex
	byKey map[laneKey]laneRef
}

type laneKey struct {
	topic    string
	position ident.Position
}

// laneRef holds the queue of a key, and the number of transactions in that queue that use the key.
type laneRef struct {
	lane  *lane
	users int
}

// lane is a queue of transactions. Those of the running round come first, followed by the waiting ones.
type lane struct{ txns []*Transaction }

// run queues t and blocks until it has finished. If t reaches the front of its queue, the calling goroutine runs the
// round on e.
func (ls *lanes) run(ctx context.Context, e *Engine, t *Transaction) {
	l, first := ls.join(t)
	if !first && !<-t.wake {
		return
	}
	ls.mu.Lock()
	txns := slices.Clone(l.txns[:min(len(l.txns), maxRoundTxns)])
	ls.mu.Unlock()
	txns = txns[:e.runRound(ctx, txns)]
	if next := ls.leave(l, txns); next != nil {
		next.wake <- true
	}
	for _, other := range txns[1:] {
		other.wake <- false
	}
}

// join adds a transaction to the queue of one of its keys, or to a new queue, in which case it returns true.
func (ls *lanes) join(t *Transaction) (l *lane, first bool) {
	keys := make([]laneKey, min(len(t.Keys), maxLaneKeys))
	for i := range keys {
		keys[i] = laneKey{t.Keys[i].Strings, keyspace.PositionOf(t.Keys[i].Key)}
	}
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for i := 0; i < len(keys) && l == nil; i++ {
		l = ls.byKey[keys[i]].lane
	}
	if first = l == nil; first {
		l = &lane{}
	} else {
		t.wake = make(chan bool, 1)
	}
	l.txns, t.laneKeys = append(l.txns, t), keys[:0]
	for _, key := range keys {
		if ref := ls.byKey[key]; ref.lane == nil || ref.lane == l {
			ls.byKey[key], t.laneKeys = laneRef{l, ref.users + 1}, append(t.laneKeys, key)
		}
	}
	return l, first
}

// leave removes finished transactions from the front of a queue, and returns the next transaction, if any.
func (ls *lanes) leave(l *lane, finished []*Transaction) *Transaction {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for _, t := range finished {
		for _, key := range t.laneKeys {
			if users := ls.byKey[key].users; users > 1 {
				ls.byKey[key] = laneRef{l, users - 1}
			} else {
				delete(ls.byKey, key)
			}
		}
	}
	if l.txns = slices.Delete(l.txns, 0, len(finished)); len(l.txns) == 0 {
		return nil
	}
	return l.txns[0]
}
