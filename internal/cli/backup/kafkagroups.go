package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/quirelog/quire/client"
)

// restoreKafkaGroups commits the offsets that Kafka groups had in the topic, whose records have kept theirs.
func (x *readerRestore) restoreKafkaGroups(ctx context.Context) {
	for g, err := range x.from.Admin().KafkaGroups(ctx, x.result.Topic) {
		if err != nil {
			x.warn("its Kafka groups cannot be read from the backup, so their offsets are not restored: %v", err)
			return
		}
		d, err := x.from.KafkaGroup(x.result.Topic, g.Name).Describe(ctx)
		if err != nil {
			x.warn("Kafka group %q cannot be read from the backup, so its offsets are not restored: %v", g.Name, err)
			continue
		}
		var left []string
		committed := slices.DeleteFunc(d.Partitions, func(p client.KafkaPartitionLag) bool { return p.Offset < 0 })
		for _, p := range committed {
			offset := min(max(p.Offset, p.Start), p.End)
			if err == nil {
				err = x.commitOffset(ctx, g.Name, p.Partition, offset)
			}
			if err != nil {
				left = append(left, fmt.Sprintf("%d=%d", p.Partition, offset))
			}
		}
		if err != nil {
			x.warn("Kafka group %q is not restored: %v. Its offsets by partition were %s; `quire group reset --kafka` sets them",
				g.Name, err, strings.Join(left, " "))
		} else if len(committed) > 0 {
			x.result.Readers = append(x.result.Readers, RestoredReader{Kind: "Kafka group", Name: g.Name})
		}
	}
}

var errRenamed = errors.New("the topic has another name, on which the group's clients may have no permission")

func (x *readerRestore) commitOffset(ctx context.Context, group string, partition int32, offset int64) error {
	if as := x.result.As; as != x.result.Topic && as != x.topic.Name.String() {
		return errRenamed
	}
	_, err := x.to.KafkaGroup(x.result.As, group).Reset(ctx, client.KafkaReset{Offset: &offset, Partitions: []int32{partition}})
	return err
}
