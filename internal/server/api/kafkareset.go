package api

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/state/kafkagroup"
	"github.com/quirelog/quire/status"
)

// ResetKafka commits new offsets for a Kafka group that has no members, and creates the group if it is missing. It makes the calls
// that a Kafka admin client would, so the permissions and the audit entry are the same. A dry run needs the same permissions.
func (g Groups) ResetKafka(ctx context.Context, m *quirev1.ResetKafkaGroupRequest) (*quirev1.ResetKafkaGroupResponse, error) {
	group, err := g.s.Kafka().Group(m.Group)
	if err != nil {
		return nil, err
	}
	topic, partitions, err := group.selectPartitions(m)
	if err != nil {
		return nil, err
	}
	created, err := group.checkResettable(ctx)
	if err != nil {
		return nil, err
	}
	res, err := group.planReset(ctx, topic, partitions, m)
	if err != nil {
		return nil, err
	}
	if res.Effect.Created = created; m.DryRun {
		return res, nil
	}
	return res, group.commitReset(ctx, topic, res.Partitions)
}

// selectPartitions returns the topic of a reset as Kafka clients name it, and the selected partitions in order.
func (g KafkaGroup) selectPartitions(m *quirev1.ResetKafkaGroupRequest) (topic string, partitions []int32, err error) {
	info, err := g.s.about(g.name, "").Kafka().Lookup(MayShare, m.Topic)
	if err != nil {
		return "", nil, err
	}
	name, err := catalog.ParseName(g.s.who.Resolve(m.Topic))
	if err != nil {
		return "", nil, err
	}
	if name.Tenant != g.s.who.Tenant || name.Namespace != catalog.DefaultNamespace {
		return "", nil, status.New(status.InvalidName, "you can reset only the Kafka groups of your own tenant, in its default namespace, not one of %q", m.Topic)
	}
	count := int32(info.Settings.Partitions)
	for _, p := range m.Partitions {
		if p < 0 || p >= count {
			return "", nil, invalid("the partition must be between 0 and %d, got %d", count-1, p)
		}
	}
	for p := range count {
		if len(m.Partitions) == 0 || slices.Contains(m.Partitions, p) {
			partitions = append(partitions, p)
		}
	}
	return name.Topic, partitions, nil
}

// checkResettable returns an error unless the client may commit from outside the group now. missing is set if there is no such group.
func (g KafkaGroup) checkResettable(ctx context.Context) (missing bool, err error) {
	if err := g.authorize(ctx, MayShare); err != nil {
		return false, err
	}
	res, err := g.send(ctx, g.request(peerpb.KafkaGroupRequest_OP_SUMMARIZE, KafkaCaller{}))
	switch {
	case status.CodeOf(err) == status.ReaderNotFound:
		return true, nil
	case err == nil && res.State != kafkagroup.Empty.String():
		return false, g.hasMembersError()
	}
	return false, err
}

func (g KafkaGroup) hasMembersError() error {
	return status.New(status.ConditionFailed, "Kafka group %q has members, which would overwrite new offsets: stop its consumers first", g.name)
}

// planReset resolves the new offset of each partition, and counts the records between it and the committed one. Only an explicit
// offset can lie beyond the stable offset, because the group would never get the records of a transaction that commits later.
func (g KafkaGroup) planReset(
	ctx context.Context, topic string, partitions []int32, m *quirev1.ResetKafkaGroupRequest,
) (*quirev1.ResetKafkaGroupResponse, error) {
	at, err := resetTime(m)
	if err != nil {
		return nil, err
	}
	committed := []KafkaCommitted{{Topic: topic}}
	var queries []KafkaOffsetQuery
	for _, p := range partitions {
		committed[0].Partitions = append(committed[0].Partitions, KafkaCommittedOffset{Partition: p})
		queries = append(queries, KafkaOffsetQuery{Topic: topic, Partition: p, Time: KafkaLatest})
		for _, t := range []int64{KafkaEarliest, KafkaLatest, at} {
			queries = append(queries, KafkaOffsetQuery{Topic: topic, Partition: p, Time: t, Committed: true})
		}
	}
	if err := g.Offsets(ctx, committed); err != nil {
		return nil, err
	}
	found := g.s.Kafka().ListOffsets(ctx, queries)
	res := &quirev1.ResetKafkaGroupResponse{Effect: &quirev1.ResetEffect{}}
	for i, previous := range committed[0].Partitions {
		end, start, stable, match := found[4*i], found[4*i+1], found[4*i+2], found[4*i+3]
		if err := cmp.Or(previous.Err, start.Err, end.Err, stable.Err, match.Err); err != nil {
			return nil, err
		}
		change := &quirev1.KafkaOffsetChange{Partition: previous.Partition, Offset: match.Offset}
		switch {
		case m.Offset != nil && (*m.Offset < start.Offset || *m.Offset > end.Offset):
			return nil, invalid("the offset in partition %d must be between %d and %d, got %d", previous.Partition, start.Offset, end.Offset, *m.Offset)
		case m.Offset != nil:
			change.Offset = *m.Offset
		case match.Offset < 0: // no stable record is that recent
			change.Offset = stable.Offset
		}
		if previous.Offset >= 0 {
			change.Previous = &previous.Offset
		}
		from := min(max(previous.Offset, start.Offset), end.Offset)
		res.Effect.Skipped += uint64(max(change.Offset-from, 0))
		res.Effect.Repeated += uint64(max(from-change.Offset, 0))
		res.Partitions = append(res.Partitions, change)
	}
	return res, nil
}

// resetTime returns the position of a reset as a KafkaOffsetQuery.Time. For an explicit offset, any bound will do.
func resetTime(m *quirev1.ResetKafkaGroupRequest) (int64, error) {
	if (m.Offset == nil) == (m.Start.GetAt() == nil) {
		return 0, invalid("the reset of a Kafka group needs either a position or an offset")
	}
	switch at := m.Start.GetAt().(type) {
	case *quirev1.Start_End:
		return KafkaLatest, nil
	case *quirev1.Start_TimeUs:
		return max(at.TimeUs/1000, 0), nil
	case *quirev1.Start_Cursor:
		return 0, invalid("a Kafka group cannot be reset to a cursor: use start, end, a time or an offset")
	}
	return KafkaEarliest, nil
}

func (g KafkaGroup) commitReset(ctx context.Context, topic string, changes []*quirev1.KafkaOffsetChange) error {
	commit := []KafkaCommitted{{Topic: topic}}
	for _, c := range changes {
		commit[0].Partitions = append(commit[0].Partitions, KafkaCommittedOffset{Partition: c.Partition, Offset: c.Offset})
	}
	// The stamp is that of the first commit on a new connection.
	err := g.Commit(ctx, KafkaCaller{Generation: -1}, KafkaStamp{Connected: g.s.service.Now(), Sequence: 1}, commit)
	rejection, rejected := errors.AsType[KafkaRejection](err)
	switch {
	case !rejected:
		return cmp.Or(err, commit[0].Partitions[0].Err)
	case rejection == kafkagroup.ErrUnknownMember:
		return g.hasMembersError()
	case rejection == kafkagroup.ErrOvertaken:
		return status.New(status.Unavailable, "another client has just committed offsets for Kafka group %q", g.name)
	}
	return status.New(status.LimitReached, "%s", rejection.Reason)
}
