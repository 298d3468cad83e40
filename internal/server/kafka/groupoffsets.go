package kafka

import (
	"cmp"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

// partitionCode returns the code for one partition of a request about offsets. own is the error of the partition or its topic,
// which may be nil, and groupCode is the code of the whole request.
func (k *call) partitionCode(group string, own error, groupCode int16) int16 {
	if status.CodeOf(own) == status.NotPermitted {
		own = kerr.TopicAuthorizationFailed
	}
	return cmp.Or(k.groupCode(group, own), groupCode)
}

func offsetCommit(k *call, req *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse) error {
	g, err := k.group(req.Group)
	if err != nil {
		return err
	}
	topics := make([]api.KafkaCommitted, len(req.Topics))
	for i, t := range req.Topics {
		topics[i].Topic = t.Topic
		for _, p := range t.Partitions {
			topics[i].Partitions = append(topics[i].Partitions,
				api.KafkaCommittedOffset{Partition: p.Partition, Offset: p.Offset, Epoch: p.LeaderEpoch, Metadata: orEmpty(p.Metadata)})
		}
	}
	k.conn.commits.Sequence++
	caller := api.KafkaCaller{Member: req.MemberID, Instance: orEmpty(req.InstanceID), Generation: req.Generation}
	code := k.groupCode(req.Group, g.Commit(k.ctx, caller, k.conn.commits, topics))
	// A newer connection has overtaken this commit, and only a still newer one may lower the offsets.
	k.last = code == kerr.NotCoordinator.Code
	for _, t := range topics {
		topic := kmsg.OffsetCommitResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			topic.Partitions = append(topic.Partitions,
				kmsg.OffsetCommitResponseTopicPartition{Partition: p.Partition, ErrorCode: k.partitionCode(req.Group, p.Err, code)})
		}
		resp.Topics = append(resp.Topics, topic)
	}
	return nil
}

func txnOffsetCommit(k *call, req *kmsg.TxnOffsetCommitRequest, resp *kmsg.TxnOffsetCommitResponse) error {
	g, err := k.group(req.Group)
	if err = cmp.Or(k.checkTxnsSupported(), err); err != nil {
		return err
	}
	commit := api.KafkaTxnCommit{
		KafkaCaller: api.KafkaCaller{Member: req.MemberID, Instance: orEmpty(req.InstanceID), Generation: req.Generation},
		ID:          req.TransactionalID, Producer: req.ProducerID, Epoch: req.ProducerEpoch,
	}
	for _, t := range req.Topics {
		topic := api.KafkaCommitted{Topic: t.Topic}
		for _, p := range t.Partitions {
			topic.Partitions = append(topic.Partitions,
				api.KafkaCommittedOffset{Partition: p.Partition, Offset: p.Offset, Epoch: p.LeaderEpoch, Metadata: orEmpty(p.Metadata)})
		}
		commit.Topics = append(commit.Topics, topic)
	}
	if err = g.CommitInTxn(k.ctx, &k.conn.tickets, commit); errors.Is(err, api.ErrKafkaGroupNotInTxn) {
		err = k.explainNotInTxn(commit.ID, commit.Producer, commit.Epoch)
	}
	code := k.groupCode(req.Group, err)
	for _, t := range commit.Topics {
		topic := kmsg.TxnOffsetCommitResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			topic.Partitions = append(topic.Partitions,
				kmsg.TxnOffsetCommitResponseTopicPartition{Partition: p.Partition, ErrorCode: k.partitionCode(req.Group, p.Err, code)})
		}
		resp.Topics = append(resp.Topics, topic)
	}
	return nil
}

func offsetFetch(k *call, req *kmsg.OffsetFetchRequest, resp *kmsg.OffsetFetchResponse) error {
	const firstBatchVersion = 8
	if req.Version < firstBatchVersion {
		return fetchOneGroup(k, req, resp)
	}
	var failed error
	for i := range req.Groups {
		out := fetchOffsets(k, &req.Groups[i], req.RequireStable, failed)
		if out.ErrorCode == kerr.CoordinatorNotAvailable.Code {
			failed = kerr.CoordinatorNotAvailable // each further group might take as long
		} else if k.responseBytes > maxDescribedBytes {
			failed = newError(kerr.PolicyViolation, "the offsets exceed %d bytes: ask for fewer groups at a time", maxDescribedBytes)
		}
		resp.Groups = append(resp.Groups, out)
		if err := k.responseMemory.resize(k.ctx, k.responseBytes); err != nil {
			return err
		}
	}
	return nil
}

// fetchOneGroup translates the versions of OffsetFetch that have a single group.
func fetchOneGroup(k *call, req *kmsg.OffsetFetchRequest, resp *kmsg.OffsetFetchResponse) error {
	const firstVersionWithAll = 2
	group := kmsg.OffsetFetchRequestGroup{Group: req.Group}
	if req.Topics != nil || req.Version < firstVersionWithAll {
		group.Topics = make([]kmsg.OffsetFetchRequestGroupTopic, len(req.Topics))
	}
	for i, t := range req.Topics {
		group.Topics[i] = kmsg.OffsetFetchRequestGroupTopic{Topic: t.Topic, Partitions: t.Partitions}
	}
	out := fetchOffsets(k, &group, req.RequireStable, nil)
	resp.ErrorCode = out.ErrorCode
	for _, t := range out.Topics {
		topic := kmsg.OffsetFetchResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			topic.Partitions = append(topic.Partitions, kmsg.OffsetFetchResponseTopicPartition(p))
		}
		resp.Topics = append(resp.Topics, topic)
	}
	return k.responseMemory.resize(k.ctx, k.responseBytes)
}

// fetchOffsets returns a group's offsets in the requested partitions, or in all if req.Topics is nil. If err is not nil, it
// reports that instead.
func fetchOffsets(k *call, req *kmsg.OffsetFetchRequestGroup, stable bool, err error) kmsg.OffsetFetchResponseGroup {
	topics := make([]api.KafkaCommitted, len(req.Topics))
	for i, t := range req.Topics {
		topics[i].Topic = t.Topic
		for _, p := range t.Partitions {
			topics[i].Partitions = append(topics[i].Partitions, api.KafkaCommittedOffset{Partition: p, Offset: -1})
		}
	}
	var g api.KafkaGroup
	if err == nil {
		g, err = k.group(req.Group)
	}
	g = g.ReadBy(api.KafkaOffsetReader{KafkaCaller: api.KafkaCaller{Member: orEmpty(req.MemberID), Generation: req.MemberEpoch}, Stable: stable})
	switch {
	case err != nil:
	case req.Topics == nil:
		topics, err = g.AllOffsets(k.ctx)
	default:
		err = g.Offsets(k.ctx, topics)
	}
	// Each partition repeats the error, or a client that ignores the group's would take -1 for "never committed".
	out := kmsg.OffsetFetchResponseGroup{Group: req.Group, ErrorCode: k.groupCode(req.Group, err)}
	for _, t := range topics {
		topic := kmsg.OffsetFetchResponseGroupTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			// sarama would repeat an epoch in all later commits, which would then look like those of lost records.
			topic.Partitions = append(topic.Partitions, kmsg.OffsetFetchResponseGroupTopicPartition{
				Partition: p.Partition, Offset: p.Offset, LeaderEpoch: -1, Metadata: new(p.Metadata), ErrorCode: k.partitionCode(req.Group, p.Err, out.ErrorCode),
			})
			k.responseBytes += elementBytes + len(p.Metadata)
		}
		out.Topics = append(out.Topics, topic)
	}
	return out
}

func offsetDelete(k *call, req *kmsg.OffsetDeleteRequest, resp *kmsg.OffsetDeleteResponse) error {
	g, err := k.group(req.Group)
	if err != nil {
		return err
	}
	topics := make([]api.KafkaCommitted, len(req.Topics))
	for i, t := range req.Topics {
		topics[i].Topic = t.Topic
		for _, p := range t.Partitions {
			topics[i].Partitions = append(topics[i].Partitions, api.KafkaCommittedOffset{Partition: p.Partition})
		}
	}
	if resp.ErrorCode = k.groupCode(req.Group, g.DeleteOffsets(k.ctx, topics)); resp.ErrorCode != 0 {
		return nil
	}
	for _, t := range topics {
		topic := kmsg.OffsetDeleteResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			topic.Partitions = append(topic.Partitions,
				kmsg.OffsetDeleteResponseTopicPartition{Partition: p.Partition, ErrorCode: k.partitionCode(req.Group, p.Err, 0)})
		}
		resp.Topics = append(resp.Topics, topic)
	}
	return nil
}
