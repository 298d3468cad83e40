//go:build simruntime

package clustersim

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// growth is the time in which partitions were added, as the numbers of the last records that were sent before its start and its end.
type growth struct{ from, to int }

// spansGrowth reports whether partitions may have been added between the sending of either record and the storing of either.
func (l *logModel) spansGrowth(a, b int) bool {
	stored := max(cmp.Or(l.writes[a].ackedAt, math.MaxInt), cmp.Or(l.writes[b].ackedAt, math.MaxInt))
	return slices.ContainsFunc(l.growths, func(g *growth) bool { return min(a, b) <= g.to && stored >= g.from })
}

// keepsOrder reports whether the reader must get two records of a line in order. Through a growth, Kafka consumers keep the order of
// a partition, and native readers that of a key that Quire's hash has placed.
func (v *view) keepsOrder(a, b int) bool {
	if v.unordered || !v.spansGrowth(a, b) {
		return !v.unordered
	}
	if v.kafka {
		return v.places[a].partition == v.places[b].partition
	}
	return v.writes[a].partition == unknownPartition
}

// growDuringStorm adds partitions up to three times. It repeats a request until that succeeds.
func (m *mix) growDuringStorm() {
	w := m.w
	admin, kafka := w.client(m.topic+"-grower").Admin(), w.kafkaClient(m.topic+"-grower")
	w.aftermath.Go(func() {
		for i := 0; i < 3 && sleep(w.ctx, between(2*time.Second, 20*time.Second)) && !w.steady; i++ {
			g, count, end := &growth{m.sent, math.MaxInt}, m.partitions+pick(1, 1, 2), w.disturb()
			m.growths = append(m.growths, g)
			w.logf("OPERATION grow %s to %d partitions", m.topic, count)
			w.eventually("add-partitions", func(ctx context.Context) error {
				if chance(2) {
					return kafka.addPartitions(ctx, m.topic, count)
				}
				_, err := admin.AlterTopic(ctx, m.topic, map[string]string{"partitions": fmt.Sprint(count)})
				return err
			})
			m.partitions = count
			end()
			w.aftermath.Go(func() {
				w.eventually("add-partitions", func(context.Context) error { return m.allNodesHave(count) })
				if m.has("producer") && chosen(m.traits, topicPartitioners) != "" {
					time.Sleep(5 * time.Second) // for so long, a Producer trusts the count that it knows
				}
				g.to = m.sent
			})
		}
	})
}

func (m *mix) allNodesHave(partitions int) error {
	for _, node := range m.w.machines {
		if t := node.topic(m.topic); t == nil || int(t.Settings.Partitions) < partitions {
			return fmt.Errorf("%s does not know of %d partitions", node.name, partitions)
		}
	}
	return nil
}

func (c kafkaClient) addPartitions(ctx context.Context, topic string, total int) error {
	req := kmsg.CreatePartitionsRequest{
		TimeoutMillis: int32(kafkaTimeout.Milliseconds()), Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: topic, Count: int32(total)}},
	}
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].ErrorCode)
}

// metadataAge makes the clients of a topic that grows notice that within seconds.
func (l *partitionedLog) metadataAge() kgo.Opt {
	if l.grows {
		return kgo.MetadataMaxAge(3 * time.Second)
	}
	return kgo.MetadataMaxAge(5 * time.Minute)
}
