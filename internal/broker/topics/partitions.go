package topics

import (
	"context"
	"slices"

	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
)

// Partition is a partition of a topic, which Kafka clients address by its number. It stays valid when the topic gains partitions.
type Partition struct {
	logreader.Partition
	// r was the active range when the partition was opened.
	r *Range
}

// Partition returns a partition of the topic, after CatchUpTo. The other errors are wrong_topic_type and topic_not_found.
func (t *Topic) Partition(i int32) (Partition, error) {
	if err := t.CatchUpTo(i); err != nil {
		return Partition{}, err
	}
	return t.KnownPartition(i)
}

// KnownPartition is like Partition, but never blocks.
func (t *Topic) KnownPartition(i int32) (Partition, error) {
	p, err := t.log.Partition(i)
	if err != nil {
		return Partition{}, err
	}
	return Partition{p, t.ActiveRange(p.Range().KeyRange.First)}, nil
}

// CatchUpTo syncs the catalog if a partition is unknown, because another broker may just have added it. Otherwise a producer's
// first batch could be rejected, and its second one stored.
func (t *Topic) CatchUpTo(partition int32) error {
	if n := int32(t.Info().Settings.Partitions); n == 0 || partition < n || partition >= catalog.MaxPartitions {
		return nil
	}
	defer t.Refresh()
	return t.barrier(t.b.ctx)
}

// active returns the range that accepts the partition's appends.
func (p Partition) active() *Range { return p.r.t.ActiveRange(p.r.keyRange.First) }

// IsAdded reports whether the partition was split from another, whose producers it has inherited.
func (p Partition) IsAdded() bool { return p.r.t.state.Load().routes.IsAdded(p.Number()) }

// Topic returns the topic that the partition belongs to.
func (p Partition) Topic() *Topic { return p.r.t }

// Append is like AppendConverted for pieces that a native client has encoded, as a restore or an import does. It validates them
// completely. If one is in the Kafka form or skips offsets, a later append may overtake this one.
func (p Partition) Append(pieces [][]byte, done func(leader.Result, error)) {
	b, settings := p.r.b, &p.r.t.Info().Settings
	limits := batch.Limits{
		MaxValue: int(settings.MaxValueBytes), Keyed: settings.Compact, KafkaForm: true, Thinned: true, LargeHeaders: b.allowsLargeHeaders(),
		BrokerTime: true,
	}
	for _, piece := range pieces {
		if _, err := batch.Validate(piece, limits); err != nil {
			b.RejectAppend(&leader.Append{Began: b.replicas.Now(), Done: done}, leader.InvalidBatch(err))
			return
		}
	}
	if !slices.ContainsFunc(pieces, needsKafkaFormVersion) || b.hasPinnedKafkaForm() {
		p.AppendConverted(pieces, done)
		return
	}
	// The caller may be running the group commit for which the catalog would wait.
	started := b.Spawn(func() {
		if err := p.Prepare(pieces); err != nil {
			done(leader.Result{}, err)
			return
		}
		p.AppendConverted(pieces, done)
	})
	if !started {
		done(leader.Result{}, errClosed)
	}
}

// needsKafkaFormVersion reports whether appending a piece stores that version of the batch format, which skipped offsets have too.
func needsKafkaFormVersion(piece []byte) bool {
	return batch.InKafkaForm(piece) || batch.SkipsOffsets(piece) || batch.HasBrokerTime(piece)
}

// Prepare locks older nodes out of the cluster if they could not read one of the pieces. It blocks only the first time.
func (p Partition) Prepare(pieces [][]byte) error {
	if !slices.ContainsFunc(pieces, needsKafkaFormVersion) {
		return nil
	}
	return p.r.b.pinKafkaForm()
}

// AppendConverted is like Manager.Produce for the pieces into which this broker has converted a Kafka producer's batch; see
// leader.AcceptKafka. Prepare must have succeeded for them.
func (p Partition) AppendConverted(pieces [][]byte, done func(leader.Result, error)) {
	t := p.r.t
	a, err := leader.AcceptKafka(t.Info(), pieces, t.b.replicas.Now(), done)
	if err != nil {
		t.b.RejectAppend(&a, err)
		return
	}
	a.AssignTo(p.r.keyRange)
	t.appendPart(p.active(), &a)
}

// Current reports, without blocking, whether the known high watermark includes every acknowledged append.
func (p Partition) Current() bool {
	r := p.active()
	return (!r.highWatermark.needsLeader() || r.highWatermark.leased()) && r == p.active()
}

// Sync blocks until the known high watermark includes every append that was acknowledged before the call. Unlike the
// embedded method, it does not visit the other partitions.
func (p Partition) Sync(ctx context.Context) error {
	if p.Current() {
		return nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, LeaderReadTimeout, leader.ErrNoLeader)
	defer cancel()
	for {
		r := p.active()
		if err := r.highWatermark.sync(ctx); err != nil || r == p.active() {
			return err
		}
	}
}

// Watch makes sure that the topic's notifier fires for new records in this partition, also if another node leads it.
func (p Partition) Watch() {
	if p.r.b.cluster != nil {
		p.active().watcher.start()
	}
}

// Degraded reports whether this broker may never learn of new records; see membership.Members.Degraded.
func (p Partition) Degraded() bool { return p.r.b.members.Degraded() }

// Trim removes the records of this partition before an offset, like Topic.Trim. The offset -1 stands for the end. The error is
// cursor_invalid for an offset beyond the end.
func (p Partition) Trim(ctx context.Context, before int64) error {
	if err := p.Sync(ctx); err != nil {
		return err
	}
	start, end := p.SyncedBounds()
	if before == -1 {
		before = end
	}
	switch {
	case before < 0 || before > end:
		return p.CheckOffset(before)
	case before <= start:
		return nil
	}
	floors, err := p.PlanTrim(before)
	if err != nil {
		return err
	}
	return p.raiseFloors(ctx, floors)
}

// raiseFloors carries out a trim. A partition never loses committed records in a failover, so its floors need no second plan.
func (p Partition) raiseFloors(ctx context.Context, floors []catalog.RangeFloor) (err error) {
	t := p.r.t
	ctx, cancel := context.WithTimeout(ctx, leader.AppendTimeout)
	defer cancel()
	for sealed := false; !sealed; t.Refresh() {
		if sealed, err = t.sealBelow(ctx, floors); err != nil {
			return err
		}
	}
	if _, err := t.b.Propose(ctx, catalog.RaiseFloors{Topic: t.id, Floors: floors}); err != nil {
		return err
	}
	t.onTopicChanged()
	t.confirmTrim(ctx)
	return nil
}
