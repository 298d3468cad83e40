package api

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/state/kafkagroup"
	"github.com/quirelog/quire/status"
)

// KafkaCommitted holds a group's offsets in one topic.
type KafkaCommitted struct {
	Topic      string
	Partitions []KafkaCommittedOffset
}

// KafkaCommittedOffset is a group's offset in one partition. The methods of KafkaGroup set Err if they reject only that partition
// or its topic.
type KafkaCommittedOffset struct {
	Partition int32
	Offset    int64
	Metadata  string
	Err       error
	// Epoch, if positive, is the leader epoch of the last consumed record. Commit checks it, and does not store it.
	Epoch int32
}

func (t *KafkaCommitted) fail(err error) {
	for i := range t.Partitions {
		t.Partitions[i].Err = cmp.Or(t.Partitions[i].Err, err)
	}
}

// admitOffsets returns the valid partitions of a topic on which the client has the permission p, or nil if there are none. It sets
// the errors of the others.
func (g KafkaGroup) admitOffsets(p Permission, t *KafkaCommitted, member bool) *peerpb.KafkaOffsets {
	if strings.Contains(t.Topic, "/") {
		t.fail(status.New(status.InvalidName, "a Kafka group can read only the default namespace of its tenant, not %q", t.Topic))
		return nil
	}
	topic, err := g.s.about(g.name, "").Kafka().open(p, t.Topic)
	if err == nil {
		highest := int32(0)
		for i := range t.Partitions {
			highest = max(highest, t.Partitions[i].Partition)
		}
		err = topic.CatchUpTo(highest)
	}
	if err != nil {
		t.fail(err)
		return nil
	}
	info := topic.Info()
	valid := &peerpb.KafkaOffsets{Id: info.ID[:], Name: t.Topic}
	for i := range t.Partitions {
		switch o := &t.Partitions[i]; {
		case o.Partition < 0 || uint32(o.Partition) >= info.Settings.Partitions:
			o.Err = status.New(status.TopicNotFound, "topic %q has no partition %d", t.Topic, o.Partition)
		case len(o.Metadata) > kafkagroup.MaxOffsetMetadata:
			o.Err = KafkaRejection{
				Code:   kafkagroup.OffsetMetadataTooLarge,
				Reason: fmt.Sprintf("the metadata of an offset must be at most %d bytes, got %d", kafkagroup.MaxOffsetMetadata, len(o.Metadata)),
			}
		default:
			if o.Err = checkCommitEpoch(topic, o, member); o.Err != nil {
				continue
			}
			valid.Offsets = append(valid.Offsets, &peerpb.KafkaOffset{Partition: o.Partition, Offset: o.Offset, Metadata: []byte(o.Metadata)})
		}
	}
	if len(valid.Offsets) == 0 {
		return nil
	}
	return valid
}

func (g KafkaGroup) admitCommit(c KafkaCaller, topics []KafkaCommitted) (list []*peerpb.KafkaOffsets) {
	for i := range topics {
		if valid := g.admitOffsets(MayShare, &topics[i], c.Member != ""); valid != nil {
			list = append(list, valid)
		}
	}
	return list
}

// Commit durably stores the valid offsets, all or none of them. It needs share on their topics. Resets are audited.
func (g KafkaGroup) Commit(ctx context.Context, c KafkaCaller, stamp KafkaStamp, topics []KafkaCommitted) error {
	m := g.request(peerpb.KafkaGroupRequest_OP_COMMIT, c)
	m.Connected, m.Sequence = int64(stamp.Connected), stamp.Sequence
	if m.Topics = g.admitCommit(c, topics); len(m.Topics) == 0 {
		return nil
	}
	if (kafkagroup.Caller{Generation: c.Generation}).IsStandalone() {
		if err := g.authorize(ctx, MayShare); err != nil {
			return err
		}
		if g.s.who.Admin {
			m.Identity = "" // an administrator needs no exemption, and must not take it from the group's consumer
		}
	}
	res, err := g.send(ctx, m)
	if status.CodeOf(err) == status.ReaderNotFound {
		return kafkagroup.ErrIllegalGeneration
	}
	for _, topic := range res.GetResetTopics() {
		_ = g.audit("reset kafka offsets", topic, nil)
	}
	return err
}

// DeleteOffsets deletes the offsets of the given partitions. It needs manage on their topics.
func (g KafkaGroup) DeleteOffsets(ctx context.Context, topics []KafkaCommitted) error {
	m := g.request(peerpb.KafkaGroupRequest_OP_DELETE_OFFSETS, KafkaCaller{})
	var sent []*KafkaCommitted
	for i := range topics {
		if valid := g.admitOffsets(MayManage, &topics[i], false); valid != nil {
			m.Topics, sent = append(m.Topics, valid), append(sent, &topics[i])
		}
	}
	if len(sent) == 0 {
		if _, err := g.Describe(ctx); status.CodeOf(err) == status.ReaderNotFound {
			return err
		}
		return nil // the topics have their errors
	}
	res, err := g.send(ctx, m)
	rejections := rejectionsOf(res)
	for i, t := range sent {
		outcome := err
		if err == nil {
			outcome = rejections[i]
		}
		t.fail(g.audit("delete kafka offsets", t.Topic, outcome))
	}
	return err
}

// KafkaOffsetReader is the sender of a request for a group's offsets. The zero value is an observer.
type KafkaOffsetReader struct {
	// KafkaCaller is checked if it names a member of the consumer protocol.
	KafkaCaller
	// Stable rejects the partitions in which an open transaction has offsets.
	Stable bool
}

// ReadBy returns the group as Offsets and AllOffsets show it to r.
func (g KafkaGroup) ReadBy(r KafkaOffsetReader) KafkaGroup {
	g.reader = r
	return g
}

// Offsets fills in the committed offsets of the given partitions, with -1 for none. It needs read on their topics.
func (g KafkaGroup) Offsets(ctx context.Context, topics []KafkaCommitted) error {
	m := g.request(peerpb.KafkaGroupRequest_OP_FETCH_OFFSETS, g.reader.KafkaCaller)
	for i := range topics {
		t := &topics[i]
		for j := range t.Partitions {
			t.Partitions[j].Offset = -1
		}
		// A hidden topic has no offsets, like a missing one.
		if err := g.s.about(g.name, "").check(MayRead, t.Topic, ""); err == nil {
			m.Topics = append(m.Topics, &peerpb.KafkaOffsets{Name: t.Topic})
		} else if status.CodeOf(err) == status.NotPermitted {
			t.fail(err)
		}
	}
	if len(m.Topics) == 0 {
		return nil
	}
	stored, err := g.fetchOffsets(ctx, m)
	byName := map[string][]KafkaCommittedOffset{}
	for _, t := range stored {
		byName[t.Topic] = t.Partitions
	}
	for _, t := range topics {
		found := byName[t.Topic]
		for j := range t.Partitions {
			at, ok := slices.BinarySearchFunc(found, t.Partitions[j].Partition, func(o KafkaCommittedOffset, p int32) int { return cmp.Compare(o.Partition, p) })
			if ok {
				t.Partitions[j] = found[at]
			}
		}
	}
	return err
}

// AllOffsets returns the committed offsets in the topics that the client may read.
func (g KafkaGroup) AllOffsets(ctx context.Context) ([]KafkaCommitted, error) {
	return g.fetchOffsets(ctx, g.request(peerpb.KafkaGroupRequest_OP_FETCH_OFFSETS, g.reader.KafkaCaller))
}

func (g KafkaGroup) fetchOffsets(ctx context.Context, m *peerpb.KafkaGroupRequest) (list []KafkaCommitted, err error) {
	m.Stable = g.reader.Stable
	res, err := g.send(ctx, m)
	if status.CodeOf(err) == status.ReaderNotFound {
		return nil, nil
	}
	for _, t := range res.GetTopics() {
		if !g.s.allows(MayRead, t.Name) {
			continue
		}
		// The coordinator may not know yet that the topic has been replaced.
		if now, err := g.s.backend.Reader.Topic(g.s.who.Resolve(t.Name)); err == nil && !bytes.Equal(now.ID[:], t.Id) {
			continue
		}
		topic := KafkaCommitted{Topic: t.Name}
		for _, o := range t.Offsets {
			offset := KafkaCommittedOffset{Partition: o.Partition, Offset: o.Offset, Metadata: string(o.Metadata)}
			if o.Unstable {
				offset.Offset, offset.Err = -1, kafkagroup.ErrUnstable
			}
			topic.Partitions = append(topic.Partitions, offset)
		}
		list = append(list, topic)
	}
	slices.SortFunc(list, func(a, b KafkaCommitted) int { return strings.Compare(a.Topic, b.Topic) })
	return list, err
}
