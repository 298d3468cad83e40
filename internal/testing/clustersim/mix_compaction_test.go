//go:build simruntime

package clustersim

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// compactionSettings draws the settings of a compacted topic, and enters them in the model.
func (m *mix) compactionSettings() []string {
	ages := compactionAges{pick(0, 0, 5*time.Second), time.Hour}
	if m.has("short-tombstones") {
		ages.tombstone = pick(time.Second, 8*time.Second)
	}
	m.compaction = &ages
	settings := []string{"compact=true", "compact-within=" + pick("6s", "15s"), "compact-percent=" + pick("50", "95"), "tombstone-age=" + ages.tombstone.String()}
	if ages.value > 0 {
		settings = append(settings, "compact-after="+ages.value.String())
	}
	return settings
}

// mayDelete reports whether a key's next record is a tombstone. Half of the keys get none, so that nothing excuses the loss of their
// last value.
func (m *mix) mayDelete(key []byte) bool {
	return m.compaction != nil && key[len(key)-1]%2 == 0 && chance(3)
}

// scanCompacted returns an error until compaction has nothing left to remove.
func (m *mix) scanCompacted(ctx context.Context, s source) error {
	c := m.newKafkaConsumer(s, "mix-compacted")
	defer c.Close()
	if err := c.readToEnd(ctx, s.topic); err != nil {
		return err
	}
	c.view.checkScan(nil, s.acked)
	for n := range c.view.seen {
		// A delete stays while its key has a value from before its partition was added, and until the next deletes expire.
		moved := slices.ContainsFunc(m.byKey[m.writes[n].key], func(old int) bool {
			return !m.writes[old].tombstone && m.spansGrowth(old, n) && m.places[old].partition < m.places[n].partition
		})
		if m.writes[n].tombstone && m.has("short-tombstones") && !moved {
			return fmt.Errorf("tombstone %d is still at %v", n, m.places[n])
		}
		for _, other := range m.byKey[m.writes[n].key] {
			_, placed := m.places[other]
			if _, must := m.supersedes(other, n); must && (placed || m.writes[other].ackedAt > 0) {
				return fmt.Errorf("record %d is still at %v, although record %d supersedes it", n, m.places[n], other)
			}
		}
	}
	return nil
}

// readToEnd polls until the consumer's position is the end of each partition, even if the last offsets have no records.
func (c *kafkaConsumer) readToEnd(ctx context.Context, topic string) error {
	a := &actor{w: c.log.w, name: c.view.name}
	for partition := range int32(c.log.partitions) {
		end, err := c.offsetAt(ctx, topic, partition, latestOffset)
		for ; err == nil && c.next[partition] < end; err = ctx.Err() {
			c.poll(ctx, a)
		}
		if err != nil {
			return fmt.Errorf("%s is at offset %d of %d in partition %d: %w", a.name, c.next[partition], end, partition, err)
		}
	}
	return nil
}
