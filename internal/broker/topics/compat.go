package topics

import (
	"context"
	"slices"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/status"
)

// Level returns the highest feature level that all nodes support. Features of higher levels must not be stored
// or sent to other nodes. A single-node broker has the latest level.
func (b *Manager) Level() feature.Level { return b.members.Level() }

// requireFeature returns not_supported unless all nodes support f. what names the rejected operation in the message.
func (b *Manager) requireFeature(f feature.Feature, what string) error {
	return b.Level().Require(f, what)
}

// hasPinned reports whether the nodes below a level are locked out of the cluster.
func (b *Manager) hasPinned(level feature.Level) (pinned bool) {
	b.control.View(func(c *catalog.Catalog) { pinned = c.Root().PinnedLevel().Includes(level) })
	return pinned
}

// pin locks the nodes below a level out of the cluster for good. what names the feature in an error.
func (b *Manager) pin(ctx context.Context, level feature.Level, what string) error {
	if b.hasPinned(level) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, leader.AppendTimeout)
	defer cancel()
	_, err := b.Propose(ctx, catalog.PinLevel{Level: level})
	if err != nil && status.Lookup(status.CodeOf(err)).Outcome != status.NotApplied {
		// The outcome of PinLevel is unknown, but the request that needs it has certainly had no effect.
		return status.New(status.Unavailable, "cannot enable %s in the catalog: %s", what, err.Error())
	}
	return err
}

// pinFloor keeps the first releases from opening this data directory again. It does nothing while the catalog lists a node
// below the floor, because the catalog would reject the pin. The other nodes then keep that one out when it connects.
func (b *Manager) pinFloor(ctx context.Context, what string) error {
	if b.hasPinned(feature.Floor) || slices.ContainsFunc(b.Nodes(), (*catalog.Node).BelowFloor) {
		return nil
	}
	return b.pin(ctx, feature.Floor, what)
}

// pinPartitions locks older nodes out of the cluster before a topic is partitioned. They could not replay the batches of
// Kafka producers, or read the settings that only partitioned topics have.
func (a *Admin) pinPartitions(ctx context.Context, s catalog.Settings) error {
	switch {
	case s.Partitions == 0:
		return nil
	case feature.Floor.Has(s.Needs()):
		return a.b.pinFloor(ctx, "partitions")
	}
	return a.b.pin(ctx, s.Needs().Level(), "partitions")
}

// settingOfFeature names the setting for which catalog.Settings.Needs returns each feature above the floor.
var settingOfFeature = map[feature.Feature]string{
	feature.Partitioners: "partitioner", feature.KafkaConfigs: "kafka-configs", feature.Compaction: "compact",
}

// checkSettingsSupported returns not_supported unless all nodes can read the settings.
func (a *Admin) checkSettingsSupported(s catalog.Settings) error {
	return a.b.requireFeature(s.Needs(), "setting "+settingOfFeature[s.Needs()])
}

// Enable returns not_supported unless all nodes support f, and otherwise locks those that lack it out of the cluster for good. what names
// the feature in an error.
func (b *Manager) Enable(ctx context.Context, f feature.Feature, what string) error {
	if err := b.requireFeature(f, what); err != nil {
		return err
	}
	return b.pin(ctx, f.Level(), what)
}

// enableGrowth locks the nodes that lack feature.AddedPartitions out of the cluster for good.
func (a *Admin) enableGrowth(ctx context.Context) error {
	return a.b.Enable(ctx, feature.AddedPartitions, "adding partitions")
}

// CheckCanGrow returns not_supported unless all nodes know added partitions.
func (t *Topic) CheckCanGrow() error {
	return t.b.requireFeature(feature.AddedPartitions, "adding partitions")
}

// PinKafkaConsumers locks the nodes that lack feature.KafkaConsumers out of the cluster for good.
func (b *Manager) PinKafkaConsumers(ctx context.Context) error {
	return b.pin(ctx, feature.KafkaConsumers.Level(), "the consumers of Kafka groups")
}

// allowsLargeHeaders reports whether a record may have more headers than the native protocol allows.
func (b *Manager) allowsLargeHeaders() bool { return b.Level().Has(feature.LargeHeaders) }

// hasPinnedKafkaForm reports whether pinKafkaForm would succeed at once.
func (b *Manager) hasPinnedKafkaForm() bool { return b.hasPinned(feature.KafkaForm.Level()) }

// pinKafkaForm locks the nodes that cannot read a batch in the Kafka form out of the cluster for good.
func (b *Manager) pinKafkaForm() error {
	return b.Enable(b.ctx, feature.KafkaForm, "storing a compressed Kafka batch as it was sent")
}

// allowsTimeSummaries reports whether all nodes can read a catalog that has time summaries.
func (b *Manager) allowsTimeSummaries() bool { return b.Level().Has(feature.TimeSummaries) }

// pinTimeSummaries locks the nodes that lack feature.TimeSummaries out of the cluster for good.
func (b *Manager) pinTimeSummaries(ctx context.Context) error {
	return b.pin(ctx, feature.TimeSummaries.Level(), "time summaries")
}

// retentionEvicts reports whether retention deletes the topic's keys before it removes their records. An older leader would
// take that request for a compaction, so until all nodes are upgraded the keys go without tombstones.
func (t *Topic) retentionEvicts(info *catalog.Topic) bool {
	return info.Type.Compacts() && t.b.Level().Has(feature.RetentionEvicts)
}

// enableReadOnly locks the nodes that lack feature.ReadOnly out of the cluster for good.
func (b *Manager) enableReadOnly(ctx context.Context) error {
	return b.Enable(ctx, feature.ReadOnly, "making the cluster read-only")
}

// enableKafkaTxns locks the nodes that lack feature.KafkaTxns out of the cluster for good. They would show aborted records.
func (t *Topic) enableKafkaTxns(ctx context.Context) error {
	return t.b.Enable(ctx, feature.KafkaTxns, "Kafka's transactions")
}
