package topics

import (
	"cmp"
	"context"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/kafkatxn"
)

// PartitionTxns describes the Kafka transactions of a partition.
type PartitionTxns struct {
	Topic     ident.TopicID
	Name      catalog.Name
	Partition int32
	// End is the high watermark, and Stable the stable offset. Spans counts the aborted transactions that the leader remembers.
	End, Stable int64
	Spans       int
	// CountedSpans is kafkatxn.Partition.CountedSpans. Only a local leader reports it.
	CountedSpans int
	// Producers has the order of kafkatxn.Partition.IDs.
	Producers []kafkatxn.ProducerStatus
}

// OpenTxns asks the partition's leader for its open transactions, unless the topic has never had one.
func (p Partition) OpenTxns(ctx context.Context) (PartitionTxns, error) {
	return p.describeTxns(ctx, false)
}

// TxnProducers is like OpenTxns, but also lists the producers whose transaction has recently ended. Producers without transactions are
// missing, because the log has only a hash of their IDs.
func (p Partition) TxnProducers(ctx context.Context) (PartitionTxns, error) {
	return p.describeTxns(ctx, true)
}

func (p Partition) describeTxns(ctx context.Context, ended bool) (PartitionTxns, error) {
	if t := p.r.t; !p.active().view.used() { // the first transaction may just have begun
		if err := t.barrier(ctx); err != nil {
			return PartitionTxns{}, err
		}
		if t.Refresh(); !t.Info().KafkaTxns {
			_, end := p.Bounds()
			return PartitionTxns{Topic: t.id, Name: t.name, Partition: p.Number(), End: end, Stable: end}, nil
		}
	}
	return p.askLeaderForTxns(ctx, ended)
}

func (p Partition) askLeaderForTxns(ctx context.Context, ended bool) (d PartitionTxns, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, LeaderReadTimeout, leader.ErrNoLeader)
	defer cancel()
	t, r := p.r.t, p.active()
	err = rpc.PartitionTxns.OnLeader(ctx, t.b.rpc, rpc.LeaderCall[*peerpb.PartitionTxnsRequest, *peerpb.PartitionTxnsResponse]{
		Range: r, Retry: rpc.RetryTransient,
		Local: func(ctx context.Context) (ok bool, err error) {
			d, ok, err = r.view.describeCurrent(ctx, ended)
			return ok, err
		},
		Request: func() *peerpb.PartitionTxnsRequest {
			return &peerpb.PartitionTxnsRequest{Topic: t.id[:], Range: uint64(r.id), Ended: ended}
		},
		Response: func(_ context.Context, m *peerpb.PartitionTxnsResponse) error {
			d = partitionTxnsOf(m)
			return nil
		},
		Resolve: func() (rpc.Range, error) {
			t.Refresh()
			r = p.active()
			return r, t.deletedErr()
		},
	})
	d.Topic, d.Name, d.Partition = t.id, t.name, p.Number()
	return d, err
}

// LedTxns returns the partitions that this process leads and that have open transactions or aborted spans, by name and number. It does no I/O.
func (b *Manager) LedTxns() (list []PartitionTxns) {
	for _, t := range b.AllTopics() {
		state := t.state.Load()
		if !state.Info.KafkaTxns {
			continue
		}
		for i, cr := range state.Partitions {
			if d, ok := state.activeRange(cr.KeyRange.First).view.describe(false); ok && d.Spans+len(d.Producers) > 0 {
				d.Topic, d.Name, d.Partition = t.id, t.name, int32(i)
				list = append(list, d)
			}
		}
	}
	slices.SortFunc(list, func(a, b PartitionTxns) int {
		return cmp.Or(a.Name.Compare(b.Name), cmp.Compare(a.Partition, b.Partition))
	})
	return list
}

// partitionOf returns the number of the partition to which a range belongs.
func (s *topicState) partitionOf(r *Range) int32 {
	return int32(slices.IndexFunc(s.Partitions, func(cr *catalog.Range) bool { return cr.KeyRange.First == r.keyRange.First }))
}

// describe returns the transactions of the local leader without the partition's identity, or false if there is no such leader.
func (x *rangeView) describe(ended bool) (PartitionTxns, bool) {
	if !x.local.Load() {
		return PartitionTxns{}, false
	}
	defer x.r.lock().Unlock() // an idle range stays idle
	state, k := x.r.leader.Producers(), x.load()
	if state == nil || k == nil {
		return PartitionTxns{}, false
	}
	return PartitionTxns{
		End: k.End, Stable: k.Stable, Spans: state.Txns.Spans().Len(), CountedSpans: state.Txns.CountedSpans(), Producers: state.TxnProducers(ended),
	}, true
}

// describeCurrent is like describe, but confirms the leadership first. It waits briefly before it returns false.
func (x *rangeView) describeCurrent(ctx context.Context, ended bool) (d PartitionTxns, ok bool, err error) {
	if ok, err = x.r.confirmLeadership(ctx); !ok {
		return d, false, err
	}
	if d, ok = x.describe(ended); !ok {
		err = x.r.WaitForChange(ctx, nil)
	}
	return d, ok, err
}

func (s peerServer) handlePartitionTxns(ctx context.Context, q *peerpb.PartitionTxnsRequest) (*peerpb.PartitionTxnsResponse, error) {
	r, err := s.b.ActiveRange(q.Topic, q.Range)
	if err != nil || !r.RemoteLeader().IsZero() {
		return nil, leader.ErrNotLeader
	}
	d, ok, err := r.view.describeCurrent(ctx, q.Ended)
	if !ok {
		return nil, cmp.Or(err, error(leader.ErrNotLeader))
	}
	m := &peerpb.PartitionTxnsResponse{End: d.End, Stable: d.Stable, Spans: uint32(d.Spans)}
	for _, p := range d.Producers {
		m.Producers = append(m.Producers, &peerpb.PartitionProducer{
			Txn: rpc.KafkaTxnMessage(p.Txn), Open: p.Open, SinceUs: int64(p.Since), First: p.First, End: p.End,
			LastSequence: p.LastSequence, LastTimeUs: int64(p.LastTime),
		})
	}
	return m, nil
}

func partitionTxnsOf(m *peerpb.PartitionTxnsResponse) PartitionTxns {
	d := PartitionTxns{End: m.End, Stable: m.Stable, Spans: int(m.Spans)}
	for _, p := range m.Producers {
		part := kafkatxn.Part{Txn: rpc.KafkaTxnOf(p.Txn), Open: p.Open}
		d.Producers = append(d.Producers, kafkatxn.ProducerStatus{
			Producer:     kafkatxn.Producer{Part: part, Since: ident.Timestamp(p.SinceUs), First: p.First, End: p.End},
			LastSequence: p.LastSequence, LastTime: ident.Timestamp(p.LastTimeUs),
		})
	}
	return d
}
