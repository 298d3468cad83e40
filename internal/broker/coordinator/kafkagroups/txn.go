package kafkagroups

import (
	"cmp"
	"context"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/state/kafkagroup"
	"github.com/quirelog/quire/internal/state/kafkatxn"
)

// maxResolving limits the transactions that one group resolves at a time.
const maxResolving = 8

// Resolver reads the entry of a transaction that is open in a group, and finishes the transaction if it is decided or overdue. It returns
// a marker that the group must apply, or 0. It is called without any lock.
type Resolver func(ctx context.Context, t kafkatxn.Txn) (kafkatxn.Step, error)

// startResolving resolves the transactions that have been open for a while, in the background. The caller must hold g.mu.
func (g *group) startResolving() {
	if g.resolving || g.svc.cfg.Resolve == nil {
		return
	}
	due := g.state.DueTxns(g.now())
	g.resolving = len(due) > 0 && g.svc.env.Go(func() {
		var calls errgroup.Group
		calls.SetLimit(maxResolving)
		for _, t := range due {
			calls.Go(func() error { return g.resolve(t) })
		}
		_ = calls.Wait() // the transactions become due again
		g.mu.Lock()
		defer g.mu.Unlock()
		g.resolving = false
	})
}

func (g *group) resolve(t kafkatxn.Txn) error {
	ctx, cancel := context.WithTimeout(g.svc.env.Ctx, coord.Timeout)
	defer cancel()
	marker, err := g.svc.cfg.Resolve(ctx, t)
	g.mu.Lock()
	defer g.mu.Unlock()
	if err != nil || marker == 0 || g.checkServing() != nil || g.own.Draining() {
		return err
	}
	defer g.publish()
	return g.state.Step(g.now(), t, marker)
}

func (op *operation) commitInTxn(now kafkagroup.Time, res *peerpb.KafkaGroupResponse) error {
	m := op.m
	r := kafkagroup.TxnCommit{Caller: callerOf(m), Txn: rpc.KafkaTxnOf(m.Txn), Ticket: kafkagroup.Ticket(m.Ticket), Offsets: offsetsOf(m.Topics)}
	r.Txn.Timeline = op.svc.b.Timeline()
	ticket, err := op.state.CommitInTxn(now, r)
	if err == nil && op.notesConsumer {
		op.state.NoteConsumer(r.Caller)
	}
	res.Ticket, res.ResetTopics = uint64(ticket), op.state.Rewinds(r.Offsets)
	return err
}

// markUnstable replaces the offsets of some partitions with a mark. With add, it also marks those that have no committed offset.
func markUnstable(t *peerpb.KafkaOffsets, partitions []int32, add bool) {
	for _, p := range partitions {
		i, found := slices.BinarySearchFunc(t.Offsets, p, func(o *peerpb.KafkaOffset, p int32) int { return cmp.Compare(o.Partition, p) })
		if mark := (&peerpb.KafkaOffset{Partition: p, Unstable: true}); found {
			t.Offsets[i] = mark
		} else if add {
			t.Offsets = slices.Insert(t.Offsets, i, mark)
		}
	}
}
