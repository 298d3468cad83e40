package client

import (
	"context"
	"iter"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/diagnosis"
)

// KafkaGroupInfo summarizes the progress of a Kafka consumer group in one topic. Kafka groups are separate from the groups of
// this package, even if they have the same name.
type KafkaGroupInfo struct {
	// The lag covers the partitions in which the group has committed an offset.
	ReaderInfo
	// State is Kafka's name for the group's state, such as "Stable" or "Empty".
	State string
}

// KafkaGroups is like [Admin.Readers] for the consumer groups of Kafka clients. A group appears once for each topic that it
// subscribes to or has offsets in.
func (a *Admin) KafkaGroups(ctx context.Context, topic string) iter.Seq2[KafkaGroupInfo, error] {
	return paged(func(after string) (list []KafkaGroupInfo, next string, err error) {
		var page quirev1.ListReaderLagResponse
		req := &quirev1.ListReaderLagRequest{Topic: topic, After: after, OmitGroups: true, OmitQueues: true, KafkaGroups: true}
		err = a.c.request(ctx, req, &page, "listing Kafka groups")
		for _, r := range page.Readers {
			list = append(list, KafkaGroupInfo{readerInfoOf(r), r.KafkaState})
		}
		return list, page.Next, err
	})
}

// WhyKafkaGroup diagnoses the members of a Kafka consumer group that read a topic, like [Client.Why].
func (c *Client) WhyKafkaGroup(ctx context.Context, topic, group string) (Diagnosis, error) {
	r, err := diagnosis.KafkaGroup(ctx, topic, group, topicFacts{c, topic}, func() (*quirev1.DescribeGroupResponse, error) {
		res := new(quirev1.DescribeGroupResponse)
		err := c.request(ctx, &quirev1.DescribeGroupRequest{Topic: topic, Group: group, Kafka: true}, res, "diagnosing Kafka group "+group+" of "+topic)
		return res, err
	})
	return diagnosisOf(&r), err
}

// KafkaGroup is a handle for the progress of a Kafka consumer group in one topic.
type KafkaGroup struct {
	c           *Client
	topic, name string
}

// KafkaGroup returns a handle for a Kafka consumer group. It sends no request.
func (c *Client) KafkaGroup(topic, name string) *KafkaGroup { return &KafkaGroup{c, topic, name} }

// KafkaGroupDescription is the progress of a Kafka consumer group in one topic.
type KafkaGroupDescription struct {
	// State is Kafka's name for the group's state.
	State string
	// Lag covers the partitions in which the group has committed an offset.
	Lag Lag
	// Partitions lists all partitions in order. It is empty if the broker is too old to report them.
	Partitions []KafkaPartitionLag
}

// KafkaPartitionLag is the progress of a Kafka consumer group in one partition.
type KafkaPartitionLag struct {
	Partition int32
	// Offset is the committed offset, or -1 if there is none. Start is the offset of the first readable record, and End the
	// offset of the next record to be appended.
	Offset, Start, End int64
	// Lag is the number of readable records from Offset on, or 0 without an offset.
	Lag uint64
	// Member is the ID of the member to which the partition is assigned, if any.
	Member string
}

// Describe returns the group's offsets and lag by partition.
func (g *KafkaGroup) Describe(ctx context.Context) (KafkaGroupDescription, error) {
	var res quirev1.DescribeGroupResponse
	req := &quirev1.DescribeGroupRequest{Topic: g.topic, Group: g.name, Kafka: true}
	if err := g.c.request(ctx, req, &res, "describing Kafka group "+g.name+" of "+g.topic); err != nil {
		return KafkaGroupDescription{}, err
	}
	d := KafkaGroupDescription{State: res.KafkaState, Lag: lagOf(res.Lag)}
	for _, p := range res.Partitions {
		d.Partitions = append(d.Partitions, KafkaPartitionLag{p.Partition, offsetOrNone(p.Offset), p.Start, p.End, p.Lag, p.Member})
	}
	return d, nil
}

func offsetOrNone(offset *int64) int64 {
	if offset == nil {
		return -1
	}
	return *offset
}

// KafkaReset selects the new offsets of a Kafka consumer group.
type KafkaReset struct {
	// To is the start, the end, or a time, which refers to the records' own timestamps as it does in Kafka. It is ignored if
	// Offset is set.
	To From
	// Offset, if not nil, is the new offset in each selected partition.
	Offset *int64
	// Partitions selects the partitions to reset. The default is all.
	Partitions []int32
	// DryRun computes the result without changing anything.
	DryRun bool
}

// KafkaResetResult describes what the reset of a Kafka consumer group changes.
type KafkaResetResult struct {
	ResetEffect
	Partitions []KafkaOffsetChange
}

// KafkaOffsetChange is the offset of a partition before and after a reset. Previous is -1 if there was none.
type KafkaOffsetChange struct {
	Partition        int32
	Previous, Offset int64
}

// Reset commits new offsets, and creates the group if it is missing. It fails with [status.ConditionFailed] if the group has
// members. Like a commit by a Kafka client, it needs the permission share on all topics of the group.
func (g *KafkaGroup) Reset(ctx context.Context, r KafkaReset) (KafkaResetResult, error) {
	req := &quirev1.ResetKafkaGroupRequest{Topic: g.topic, Group: g.name, Offset: r.Offset, Partitions: r.Partitions, DryRun: r.DryRun}
	if r.Offset == nil {
		if req.Start = startOf(r.To); req.Start.GetAt() == nil {
			req.Start = &quirev1.Start{At: &quirev1.Start_Beginning{Beginning: true}}
		}
	}
	var res quirev1.ResetKafkaGroupResponse
	if err := g.c.request(ctx, req, &res, "resetting Kafka group "+g.name+" of "+g.topic); err != nil {
		return KafkaResetResult{}, err
	}
	out := KafkaResetResult{ResetEffect: effectOf(res.Effect)}
	for _, p := range res.Partitions {
		out.Partitions = append(out.Partitions, KafkaOffsetChange{p.Partition, offsetOrNone(p.Previous), p.Offset})
	}
	return out, nil
}
