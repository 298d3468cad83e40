package topics

import (
	"context"
	"slices"

	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/replication/leader"
)

// Partition is one range of a partitioned topic, which Kafka clients address by its number.
type Partition struct {
	logreader.Partition
	r *Range
}

// Partition returns a partition of the topic. The errors are wrong_topic_type and topic_not_found.
func (t *Topic) Partition(i int32) (Partition, error) {
	p, err := t.log.Partition(i)
	if err != nil {
		return Partition{}, err
	}
	return Partition{p, t.state.Load().activeRanges[i]}, nil
}

// Topic returns the topic that the partition belongs to.
func (p Partition) Topic() *Topic { return p.r.t }

// Append is like AppendConverted for pieces that a native client has encoded, as a restore does. It validates them completely. If
// one is in the Kafka form, a later append may overtake this one.
func (p Partition) Append(pieces [][]byte, done func(leader.Result, error)) {
	b := p.r.b
	limits := batch.Limits{MaxValue: int(p.r.t.Info().Settings.MaxValueBytes), KafkaForm: true, LargeHeaders: b.allowsLargeHeaders()}
	for _, piece := range pieces {
		if _, err := batch.Validate(piece, limits); err != nil {
			b.RejectAppend(&leader.Append{Began: b.replicas.Now(), Done: done}, leader.InvalidBatch(err))
			return
		}
	}
	if !slices.ContainsFunc(pieces, batch.InKafkaForm) || b.hasPinnedKafkaForm() {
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

// Prepare locks older nodes out of the cluster if they could not read one of the pieces. It blocks only the first time.
func (p Partition) Prepare(pieces [][]byte) error {
	if !slices.ContainsFunc(pieces, batch.InKafkaForm) {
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
	t.appendPart(p.r, &a)
}

// Current reports, without blocking, whether the known high watermark includes every acknowledged append.
func (p Partition) Current() bool {
	b := p.r.b
	return b.cluster == nil || p.Range().Open.OnlyOn(b.owner.Store) || p.r.highWatermark.leased()
}

// Sync blocks until the known high watermark includes every append that was acknowledged before the call. Unlike the
// embedded method, it does not visit the other partitions.
func (p Partition) Sync(ctx context.Context) error {
	if p.Current() {
		return nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, LeaderReadTimeout, leader.ErrNoLeader)
	defer cancel()
	return p.r.highWatermark.sync(ctx)
}

// Watch makes sure that the topic's notifier fires for new records in this partition, also if another node leads it.
func (p Partition) Watch() {
	if p.r.b.cluster != nil {
		p.r.watcher.start()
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
	start, end := p.Bounds()
	if before == -1 {
		before = end
	}
	switch {
	case before < 0 || before > end:
		return p.CheckOffset(before)
	case before <= start:
		return nil
	}
	c, err := p.CursorBefore(before)
	if err == nil {
		_, err = p.r.t.Trim(ctx, logreader.Start{Kind: logreader.StartCursor, Cursor: c.Encode()})
	}
	return err
}
