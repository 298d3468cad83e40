package backup

import (
	"context"
	"maps"
	"slices"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// settingFeatures has the settings of a partitioned topic that some clusters with partitions do not know.
var settingFeatures = map[string]feature.Feature{
	"partitioner": feature.Partitioners, "kafka-configs": feature.KafkaConfigs, "compact": feature.Compaction, "compact-after": feature.Compaction,
	"compact-percent": feature.Compaction, "compact-within": feature.Compaction, "tombstone-age": feature.Compaction,
}

// NeedsUpgrade reports whether a setting in [Copy.Later] is there because the cluster is too old for it.
func NeedsUpgrade(setting string) bool {
	_, ok := settingFeatures[setting]
	return ok
}

// levelOf returns the feature level that all nodes support, or 0 if the cluster is too old to report it.
func levelOf(ctx context.Context, c *client.Client) (feature.Level, error) {
	login, err := c.Admin().Whoami(ctx)
	if status.CodeOf(err) == status.NotSupported {
		return 0, nil
	}
	return feature.Level(login.FeatureLevel), err
}

func (r *topicRestore) canSkipOffsets() bool { return r.level.Has(feature.SkippedOffsets) }

// adaptToLevel returns a partitioned topic without the settings that the cluster lacks, which it adds to c.Later.
func (r *topicRestore) adaptToLevel(ctx context.Context, t *catalog.Topic, c *Copy) (_ *catalog.Topic, err error) {
	if !t.Partitioned() {
		return t, nil
	}
	if r.level, err = levelOf(ctx, r.to.Client); err != nil {
		return nil, err
	}
	adapted, settings := *t, nonDefaultSettings(t.Settings)
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		if NeedsUpgrade(name) && !r.level.Has(settingFeatures[name]) {
			c.Later = append(c.Later, archive.Setting{Topic: c.As, Name: name, Value: settings[name]})
			delete(settings, name)
		}
	}
	adapted.Settings, err = catalog.ParseSettings(settings)
	return &adapted, err
}

// checkLayout returns an error if the cluster cannot give each partition its number and its keys.
func (r *topicRestore) checkLayout(t *catalog.Topic, layout client.RestoreLayout) error {
	if slices.IsSorted(layout.Hashes) && len(layout.Hashes) == int(t.Settings.Partitions) {
		return nil
	}
	return r.level.Require(feature.AddedPartitions, "restoring a topic that has gained partitions")
}

// positionInOlderCluster moves the queue before its first unfinished job or dead letter, if the cluster cannot take single jobs.
func (q *queueRestore) positionInOlderCluster(ctx context.Context) (done bool, _ error) {
	level, err := levelOf(ctx, q.x.to)
	if err != nil || level.Has(feature.RestoredReaders) {
		return false, err
	}
	missing, revived := q.countDetached(), 0
	for _, p := range q.letters {
		if p.Range == 0 {
			missing++
		} else {
			revived++
		}
	}
	if q.rewinder.repeated+revived+missing > 0 {
		q.staysPaused = true
		q.x.warn("queue %q is left paused, because the cluster is too old to restore single jobs: it would run %d finished jobs and %d dead letters "+
			"again, and lacks %d whose records are not in the topic. Upgrade and restore again, or run `quire queue resume`",
			q.name, q.rewinder.repeated, revived, missing)
	} else if slices.ContainsFunc(q.paired, func(j *pendingJob) bool { return j.details != nil && !j.details.Scheduled }) {
		q.x.warn("queue %q retries its jobs at once and counts their attempts from 1, because the cluster is too old to restore single jobs", q.name)
	}
	return true, q.reset(ctx, q.rewinder.at)
}
