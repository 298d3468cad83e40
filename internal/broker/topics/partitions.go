package topics

import (
	"context"

	"github.com/quirelog/quire/internal/broker/logreader"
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

// Append is like Manager.Produce for the pieces of a Kafka producer's batch; see leader.AcceptKafka.
func (p Partition) Append(pieces [][]byte, done func(leader.Result, error)) {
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
