package topics

import (
	"context"
	"encoding/binary"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/peer"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/kafkatxn"
	"github.com/quirelog/quire/internal/state/producers"
)

// This file takes the begins and markers of Kafka's transactions to the leaders of their partitions.

// Timeline returns the local catalog's timeline; see catalog.State.Timeline.
func (b *Manager) Timeline() uint64 { return b.control.Timeline() }

// ProducerID combines a Kafka producer's ID with the client's identity, so that identities cannot fence each other's producers.
//
// An added partition mixes in its number. It has inherited the sequence numbers of the partition from which it was split, but producers
// start at 0 there.
func (p Partition) ProducerID(id int64, identity string) batch.ProducerID {
	key := binary.LittleEndian.AppendUint64(make([]byte, 0, 64), uint64(id))
	if key = append(key, identity...); p.IsAdded() {
		key = binary.BigEndian.AppendUint32(key, uint32(p.Number())) // it begins with a zero byte, which no name has
	}
	return producers.RandomID(xxh3.Hash128(key).Bytes())
}

// PrepareTxns locks older nodes out of the cluster, and sets catalog.Topic.KafkaTxns. It blocks only the first time.
func (p Partition) PrepareTxns(ctx context.Context) error {
	t := p.r.t
	if t.Info().KafkaTxns {
		return nil
	}
	_, err, _ := t.b.txns.preparing.Do(string(t.id[:]), func() (any, error) {
		ctx, cancel := context.WithTimeout(ctx, leader.AppendTimeout)
		defer cancel()
		if err := t.enableKafkaTxns(ctx); err != nil {
			return nil, err
		}
		defer t.Refresh()
		return t.b.Propose(ctx, catalog.NoteKafkaTxns{Topic: t.id})
	})
	return err
}

// Step logs a begin or a marker in the partition, without waiting for the result. done is called as by Manager.Produce. A step may be
// repeated after any error, and an outdated one succeeds without effect. For the limits on begins, see producers.State.EvaluateStep.
func (p Partition) Step(txn kafkatxn.Txn, s kafkatxn.Step, done func(error)) {
	b, step := p.r.b, kafkatxn.PartitionStep{ID: p.ProducerID(txn.Producer, txn.Identity), Txn: txn, Step: s}
	if p.r.t.Info().KafkaTxns {
		p.appendStep(step, done)
		return
	}
	// The caller may be running the group commit for which the catalog would wait.
	b.SpawnOr(func() {
		if err := p.PrepareTxns(b.ctx); err != nil {
			done(err)
			return
		}
		p.appendStep(step, done)
	}, func() { done(errClosed) })
}

func (p Partition) appendStep(step kafkatxn.PartitionStep, done func(error)) {
	a := leader.TxnStep(step, p.r.b.replicas.Now(), func(_ leader.Result, err error) { done(err) })
	a.AssignTo(p.r.keyRange)
	p.r.t.appendPart(p.active(), &a)
}

func stepRequest(r *Range, s *kafkatxn.PartitionStep) *peerpb.PartitionStepRequest {
	return &peerpb.PartitionStepRequest{
		Topic: r.t.id[:], Range: uint64(r.id), Producer: s.ID[:], Txn: rpc.KafkaTxnMessage(s.Txn), Step: uint32(s.Step),
	}
}

// handleStep handles a step that another broker has forwarded.
func (s peerServer) handleStep(m peer.Message, reply rpc.Reply) {
	var q peerpb.PartitionStepRequest
	var r *Range
	err := q.UnmarshalVT(m.Body)
	if err == nil {
		r, err = s.b.ActiveRange(q.Topic, q.Range)
	}
	if err != nil {
		reply.Fail(err)
		return
	}
	step := kafkatxn.PartitionStep{ID: batch.ProducerID(membership.StoreOf(q.Producer)), Txn: rpc.KafkaTxnOf(q.Txn), Step: kafkatxn.Step(q.Step)}
	a := leader.TxnStep(step, s.b.replicas.Now(), func(_ leader.Result, err error) {
		if err != nil {
			reply.Fail(err)
			return
		}
		reply.Send(&peerpb.ProduceResponse{}, nil)
	})
	if err = r.SubmitFromPeer(a); err != nil {
		s.b.RejectAppend(&a, err)
	}
}
