package kafka

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/record"
)

// This file translates between Kafka's topic configs and Quire's settings.

const (
	day = 24 * time.Hour
	// compactedAge is the retention-age of a topic with cleanup.policy=compact, and is how the policy is stored. It is the
	// longest that the setting allows, so the topic keeps every record. Quire's own compaction would change offsets.
	compactedAge = 36_500 * day

	cleanupPolicy = "cleanup.policy"
)

// mappedConfig is a numeric config that has a setting.
type mappedConfig struct {
	name, setting string
	// unit follows the number in the setting's value.
	unit string
	// byDefault is the value of a topic that a Kafka client creates. Others are clamped to the limits of the setting.
	byDefault, least, most int64
	// retention marks a config that compacted topics ignore, and for which -1 means no limit.
	retention bool
	// perPartition marks a config that applies to each partition, whereas its setting applies to the topic.
	perPartition bool
	get          func(*api.TopicInfo) int64
}

var mappedConfigs = []mappedConfig{
	{
		name: "retention.ms", setting: "retention-age", unit: "ms", retention: true,
		byDefault: (7 * day).Milliseconds(), least: 1000, most: (compactedAge - day).Milliseconds(),
		get: func(t *api.TopicInfo) int64 { return t.Settings.RetentionAge.Milliseconds() },
	},
	{
		name: "retention.bytes", setting: "retention-bytes", retention: true, perPartition: true, byDefault: -1, least: 1, most: 1 << 50,
		get: func(t *api.TopicInfo) int64 { return int64(t.Settings.RetentionBytes) },
	},
	{
		name: "segment.ms", setting: "segment-age", unit: "ms", byDefault: time.Hour.Milliseconds(), least: 1000, most: (30 * day).Milliseconds(),
		get: func(t *api.TopicInfo) int64 { return t.Settings.SegmentAge.Milliseconds() },
	},
	{
		name: "segment.bytes", setting: "segment-bytes", byDefault: 1 << 30, least: 64 << 10, most: 1<<31 - 1,
		get: func(t *api.TopicInfo) int64 { return int64(t.Settings.SegmentBytes) },
	},
	{
		name: "max.message.bytes", setting: "max-value-bytes", byDefault: record.MaxValue, least: 1, most: record.MaxValueBound,
		get: func(t *api.TopicInfo) int64 { return int64(t.Settings.MaxValueBytes) },
	},
}

// fixedConfigs can be set only to the value that they have.
var fixedConfigs = map[string]string{"message.timestamp.type": "CreateTime", "remote.storage.enable": "false"}

// ignoredConfigs tune Kafka's implementation, or ask for no more than Quire always does.
var ignoredConfigs = []string{
	"compression.gzip.level", "compression.lz4.level", "compression.type", "compression.zstd.level", "delete.retention.ms",
	"file.delete.delay.ms", "flush.messages", "flush.ms", "follower.replication.throttled.replicas", "index.interval.bytes",
	"leader.replication.throttled.replicas", "max.compaction.lag.ms", "message.downconversion.enable", "message.format.version",
	"message.timestamp.after.max.ms", "message.timestamp.before.max.ms", "message.timestamp.difference.max.ms",
	"min.cleanable.dirty.ratio", "min.compaction.lag.ms", "min.insync.replicas", "preallocate", "segment.index.bytes",
	"segment.jitter.ms", "unclean.leader.election.enable",
}

// settingValue returns the setting's value for the config's, which is nil for the default.
func (c *mappedConfig) settingValue(text *string, partitions int) (string, error) {
	n := c.byDefault
	if text != nil {
		var err error
		if n, err = strconv.ParseInt(strings.TrimSpace(*text), 10, 64); err != nil || n < 0 && !c.retention {
			return "", newError(kerr.InvalidConfig, "%s must be a number that is not negative, got %q", c.name, *text)
		}
	}
	scale := int64(1)
	if c.perPartition {
		scale = int64(partitions)
	}
	if c.retention && (n < 0 || n > c.most/scale) {
		return "0", nil
	}
	return strconv.FormatInt(min(max(n, c.least), c.most)*scale, 10) + c.unit, nil
}

// value returns the config of a topic.
func (c *mappedConfig) value(t *api.TopicInfo) int64 {
	n := c.get(t)
	switch {
	case c.retention && (n == 0 || n > c.most):
		return -1
	case c.perPartition:
		return max(n/int64(t.Settings.Partitions), 1)
	}
	return min(n, c.most)
}

// defaultSettings returns the settings of a topic that a Kafka client creates without configs.
func defaultSettings(partitions int) map[string]string {
	settings := map[string]string{"partitions": strconv.Itoa(partitions)}
	for _, c := range mappedConfigs {
		settings[c.setting], _ = c.settingValue(nil, partitions) // the default is valid
	}
	return settings
}

func isCompacted(t *api.TopicInfo) bool { return t.Settings.RetentionAge == compactedAge }

// settingsFor returns the settings that change a topic's configs to the given values. A nil value stands for the default.
func settingsFor(configs map[string]*string, partitions int, wasCompacted bool) (map[string]string, error) {
	settings, compacted := map[string]string{}, wasCompacted
	for _, name := range slices.Sorted(maps.Keys(configs)) {
		var err error
		value, fixed := configs[name], fixedConfigs[name]
		switch i := slices.IndexFunc(mappedConfigs, func(c mappedConfig) bool { return c.name == name }); {
		case i >= 0:
			settings[mappedConfigs[i].setting], err = mappedConfigs[i].settingValue(value, partitions)
		case name == cleanupPolicy:
			compacted, err = onlyCompacts(value)
		case fixed != "" && value != nil && *value != fixed:
			err = newError(kerr.InvalidConfig, "%s must be %s, got %q", name, fixed, *value)
		case fixed == "" && !slices.Contains(ignoredConfigs, name):
			err = newError(kerr.InvalidConfig, "Quire does not support the topic config %q", name)
		}
		if err != nil {
			return nil, err
		}
	}
	switch {
	case compacted:
		settings["retention-age"], settings["retention-bytes"] = compactedAge.String(), "0"
	case wasCompacted && settings["retention-age"] == "":
		settings["retention-age"] = "0" // any earlier retention.ms is unknown, so nothing is deleted
	}
	return settings, nil
}

// onlyCompacts reports whether a cleanup.policy leaves out deletion by retention.
func onlyCompacts(policy *string) (bool, error) {
	if policy == nil {
		return false, nil
	}
	only := true
	for item := range strings.SplitSeq(*policy, ",") {
		switch strings.TrimSpace(item) {
		case "delete":
			only = false
		case "compact":
		default:
			return false, newError(kerr.InvalidConfig, "%s must be delete, compact or both, got %q", cleanupPolicy, *policy)
		}
	}
	return only, nil
}

func warnIfCompacted(k *call, topic string, settings map[string]string) {
	if settings["retention-age"] == compactedAge.String() {
		k.srv.warn("a topic with cleanup.policy=compact keeps every record: it grows without limit, and tombstones erase nothing", "topic", topic)
	}
}

// config is an entry of a description.
type config struct {
	name, value string
	kind        kmsg.ConfigType
	source      kmsg.ConfigSource
}

func newConfig(name, value string, kind kmsg.ConfigType, isDefault bool) config {
	if isDefault {
		return config{name, value, kind, kmsg.ConfigSourceDefaultConfig}
	}
	return config{name, value, kind, kmsg.ConfigSourceDynamicTopicConfig}
}

// configsOf describes a partitioned topic.
func configsOf(t *api.TopicInfo) []config {
	list := []config{newConfig(cleanupPolicy, "delete", kmsg.ConfigTypeList, true)}
	if isCompacted(t) {
		list[0] = newConfig(cleanupPolicy, "compact", kmsg.ConfigTypeList, false)
	}
	for _, c := range mappedConfigs {
		n := c.value(t)
		list = append(list, newConfig(c.name, strconv.FormatInt(n, 10), kmsg.ConfigTypeLong, n == c.byDefault))
	}
	for _, name := range slices.Sorted(maps.Keys(fixedConfigs)) {
		list = append(list, newConfig(name, fixedConfigs[name], kmsg.ConfigTypeString, true))
	}
	return list
}
