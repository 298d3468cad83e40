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
