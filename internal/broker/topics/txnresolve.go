package topics

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/state/kafkatxn"
)

const (
	// resolveInterval is the age from which an open Kafka transaction is resolved, and the time between two rounds.
	resolveInterval = 2 * time.Second
	// maxLeftOpen ends a round once that many transactions have stayed open. Readers wait only for the oldest.
	maxLeftOpen = 4
)

// TxnResolver reads the entry of a transaction that is open in a partition, and completes the transaction if it is decided or overdue (X6).
// It returns a marker that the partition must log by itself, or 0.
type TxnResolver func(context.Context, kafkatxn.Txn) (kafkatxn.Step, error)

// brokerTxns is what the partitions of a broker share for Kafka's transactions.
type brokerTxns struct {
	resolver  atomic.Pointer[TxnResolver]
	preparing singleflight.Group
}

// SetTxnResolver sets the function that leaders call for their open transactions.
func (b *Manager) SetTxnResolver(f TxnResolver) { b.txns.resolver.Store(&f) }

// rangeResolver keeps a transaction whose marker was lost from blocking the readers of a partition.
type rangeResolver struct {
	r       *Range
	running atomic.Bool
	// next is the earliest time for another round. The range lock protects it.
	next quorum.Instant
}

// maintain starts a round if one is due, and reports whether the range has open transactions. The caller must hold the range lock.
func (x *rangeResolver) maintain() (busy bool) {
	r, b := x.r, x.r.b
	state, resolve := r.leader.Producers(), b.txns.resolver.Load()
	if state == nil || state.Txns.Open() == 0 || !r.leader.Serves() || b.ReadOnly() {
		return false
	}
	if resolve == nil || b.Elapsed() < x.next || x.running.Load() {
		return true
	}
	now := r.leader.LogTime()
	// A log whose time is ahead of the clock cannot tell a transaction's age.
	isAhead := now > b.clock.Timestamp()
	due := slices.DeleteFunc(state.TxnProducers(false), func(p kafkatxn.ProducerStatus) bool { return now.Sub(p.Since) < resolveInterval && !isAhead })
	if len(due) > 0 {
		x.next = b.Elapsed().Add(resolveInterval)
		x.running.Store(true)
		b.Spawn(func() {
			defer x.running.Store(false)
			x.run(*resolve, due)
		})
	}
	return true
}

// run resolves transactions in order. The next round repeats whatever fails.
func (x *rangeResolver) run(resolve TxnResolver, due []kafkatxn.ProducerStatus) {
	r := x.r
	p, err := r.t.KnownPartition(r.t.state.Load().partitionOf(r))
	if err != nil {
		return
	}
	for i, left := 0, 0; i < len(due) && left < maxLeftOpen; i++ {
		txn := due[i].Txn
		if err := resolveTxn(resolve, p, txn); err != nil {
			r.b.log.Debug("failed to resolve an open Kafka transaction", "topic", r.t.Name(), "partition", p.Number(), "id", txn.ID, "err", err)
		}
		part := r.lock()
		if state := r.leader.Producers(); state == nil {
			left = maxLeftOpen
		} else if state.Txns.Producer(p.ProducerID(txn.Producer, txn.Identity)).Part == due[i].Part {
			left++
		}
		part.Unlock()
	}
}

func resolveTxn(resolve TxnResolver, p Partition, txn kafkatxn.Txn) error {
	ctx, cancel := context.WithTimeout(p.r.b.ctx, leader.AppendTimeout)
	defer cancel()
	marker, err := resolve(ctx, txn)
	if err != nil || marker == 0 {
		return err
	}
	done := make(chan error, 1)
	p.Step(txn, marker, func(err error) { done <- err })
	return waitFor(ctx, done)
}
