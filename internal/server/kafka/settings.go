package kafka

import (
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/quirelog/quire/internal/format/kafkaconfig"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/record"
)

// This file translates between Kafka's topic configs and Quire's settings.
//
// The configs that clients set are stored as they are, in the setting kafka-configs. A few of them also determine other settings,
// which native clients change without touching the stored configs, so a stored config counts only
// while it agrees with its setting. Otherwise the config is derived from the setting.

const (
	day           = 24 * time.Hour
	storedSetting = "kafka-configs"
)

// mappedConfig is a numeric config that has a setting.
type mappedConfig struct {
	name, setting string
	// unit follows the number in the setting's value.
	unit string
	// byDefault is the setting if the config is not set. Other values are clamped to the limits of the setting.
	byDefault, least, most int64
	// retention marks a config that applies only with cleanup.policy=delete, and for which a negative value means no limit.
	retention bool
	// perPartition marks a config that applies to each partition, whereas its setting applies to the topic.
	perPartition bool
	get          func(*api.Settings) int64
}

var mappedConfigs = []mappedConfig{
	{
		name: kafkaconfig.RetentionMillis, setting: "retention-age", unit: "ms", retention: true,
		byDefault: (7 * day).Milliseconds(), least: 1000, most: (api.KeepAllAge - day).Milliseconds(),
		get: func(s *api.Settings) int64 { return s.RetentionAge.Milliseconds() },
	},
	{
		name: kafkaconfig.RetentionBytes, setting: "retention-bytes", retention: true, perPartition: true, least: 1, most: 1 << 50,
		get: func(s *api.Settings) int64 { return int64(s.RetentionBytes) },
	},
	{
		// Kafka's default of seven days only limits a segment's age, so Quire's shorter one satisfies it.
		name: kafkaconfig.SegmentMillis, setting: "segment-age", unit: "ms",
		byDefault: time.Hour.Milliseconds(), least: 1000, most: (30 * day).Milliseconds(),
		get: func(s *api.Settings) int64 { return s.SegmentAge.Milliseconds() },
	},
	{
		name: kafkaconfig.SegmentBytes, setting: "segment-bytes", byDefault: 1 << 30, least: 64 << 10, most: 1<<31 - 1,
		get: func(s *api.Settings) int64 { return int64(s.SegmentBytes) },
	},
	{
		// The config limits a batch after its compression, which sets no limit for a value.
		name: kafkaconfig.MaxMessageBytes, setting: "max-value-bytes",
		byDefault: record.MaxValueBound, least: record.MaxValueBound, most: record.MaxValueBound,
		get: func(s *api.Settings) int64 { return int64(s.MaxValueBytes) },
	},
}

// settingFor returns the value that the setting has in a topic with the given configs.
func (c *mappedConfig) settingFor(configs kafkaconfig.Values, partitions uint32) int64 {
	if _, set := configs[c.name]; !set {
		return c.byDefault
	}
	n, scale := configs.Int(c.name), int64(1)
	if c.perPartition {
		scale = int64(partitions)
	}
	if c.retention && (n < 0 || n > c.most/scale) {
		return 0
	}
	return min(max(n, c.least), c.most) * scale
}

// derive returns the config that describes the setting.
func (c *mappedConfig) derive(s *api.Settings) string {
	n := c.get(s)
	switch {
	case c.retention && (n == 0 || n > c.most):
		n = -1
	case c.perPartition:
		n = max(n/int64(s.Partitions), 1)
	default:
		n = min(n, c.most)
	}
	return strconv.FormatInt(n, 10)
}

func hasPolicy(list, policy string) bool { return strings.Contains(list, policy) }

func deletes(configs kafkaconfig.Values) bool {
	return hasPolicy(configs.Get(kafkaconfig.CleanupPolicy), "delete")
}

func compacts(configs kafkaconfig.Values) bool {
	return hasPolicy(configs.Get(kafkaconfig.CleanupPolicy), "compact")
}

func formatPolicy(compacts, deletes bool) string {
	var items []string
	if compacts {
		items = append(items, "compact")
	}
	if deletes {
		items = append(items, "delete")
	}
	return strings.Join(items, ",")
}

// topicConfigs is the configs of a topic.
type topicConfigs struct {
	// own holds the configs that are set. All others have their defaults.
	own kafkaconfig.Values
	// stored holds the names of those that Kafka clients have set. The others are derived from settings.
	stored map[string]bool
	// limitsBatches is false if max.message.bytes stands for a limit on values.
	limitsBatches bool
	// awaitsCompaction is set if compact in the policy has no effect.
	awaitsCompaction bool
}

// configsOf returns the configs of a partitioned topic.
func configsOf(s *api.Settings) topicConfigs {
	t := topicConfigs{own: maps.Collect(s.KafkaConfigs.All()), stored: map[string]bool{}}
	_, t.limitsBatches = batchLimit(s)
	if t.own[kafkaconfig.MaxMessageBytes] == kafkaconfig.StoredDefault {
		delete(t.own, kafkaconfig.MaxMessageBytes)
	}
	for name := range t.own {
		t.stored[name] = true
	}
	const policy = kafkaconfig.CleanupPolicy
	t.awaitsCompaction = s.AwaitsCompaction()
	if compact, del := s.CleanupPolicy(); compact != compacts(t.own) || del != deletes(t.own) {
		t.own[policy] = formatPolicy(compact, del)
	}
	for _, c := range api.CompactionConfigs() {
		if value, overridden := c.Override(*s, t.own); overridden {
			t.own[c.Name] = value
			delete(t.stored, c.Name)
		}
	}
	for i := range mappedConfigs {
		c := &mappedConfigs[i]
		agrees := c.settingFor(t.own, s.Partitions) == c.get(s)
		switch {
		case c.name == kafkaconfig.MaxMessageBytes:
			agrees = t.limitsBatches
		case c.retention && !deletes(t.own):
			// The config has no effect. Without a stored policy it is unknown, and must not default to a limit.
			agrees = agrees || t.stored[c.name] || t.stored[policy]
		}
		if !agrees {
			t.own[c.name] = c.derive(s)
			delete(t.stored, c.name)
		}
	}
	return t
}

// batchLimit returns a topic's max.message.bytes, unless it has none or a native client has overridden it.
func batchLimit(s *api.Settings) (bytes int, ok bool) {
	for rest := s.KafkaConfigs; rest != ""; {
		if name, value := rest.Pop(); name == kafkaconfig.MaxMessageBytes && s.MaxValueBytes == record.MaxValueBound {
			if value == kafkaconfig.StoredDefault {
				return kafkaconfig.DefaultMaxMessageBytes, true
			}
			return int(storedNumber(value)), true
		}
	}
	return math.MaxInt, false
}

// storedNumber parses a value that was validated before it was stored.
func storedNumber(value string) int64 {
	n, _ := strconv.ParseInt(value, 10, 64)
	return n
}

// configChange is a change to the configs of a topic.
type configChange struct {
	// before is the zero value for a new topic.
	before, after topicConfigs
	// touched holds the names of the configs that have been set or unset.
	touched map[string]bool
}

func changeOf(s *api.Settings) *configChange {
	return &configChange{configsOf(s), configsOf(s), map[string]bool{}}
}

// newTopicConfigs returns the change that gives a new topic the defaults.
func newTopicConfigs() *configChange {
	c := &configChange{after: topicConfigs{own: kafkaconfig.Values{}, stored: map[string]bool{}, limitsBatches: true}, touched: map[string]bool{}}
	for i := range mappedConfigs {
		c.touched[mappedConfigs[i].name] = true
	}
	return c
}

func (c *configChange) set(name, value string) error {
	value, err := kafkaconfig.Parse(name, value)
	if err != nil {
		return &kafkaError{kerr.InvalidConfig, err}
	}
	c.after.own[name], c.after.stored[name], c.touched[name] = value, true, true
	return nil
}

// unset restores a default. Like Kafka, it accepts any name.
func (c *configChange) unset(name string) {
	if _, set := c.after.own[name]; set {
		delete(c.after.own, name)
		delete(c.after.stored, name)
		c.touched[name] = true
	}
}

// edit appends items to a list, or subtracts them from it.
func (c *configChange) edit(name, items string, subtract bool) error {
	if config := kafkaconfig.Lookup(name); config == nil || config.Type != kafkaconfig.List {
		return newError(kerr.InvalidConfig, "cannot append to or subtract from %q, which is not a list", name)
	}
	list := kafkaconfig.Items(c.after.own.Get(name))
	for _, item := range kafkaconfig.Items(items) {
		if len(list) > api.MaxKafkaConfigsBytes {
			break // it is too long to store already, and the search takes quadratic time
		}
		if i := slices.Index(list, item); subtract && i >= 0 {
			list = slices.Delete(list, i, i+1)
		} else if !subtract && i < 0 {
			list = append(list, item)
		}
	}
	return c.set(name, strings.Join(list, ","))
}

// settings returns the settings that apply the change to a topic with the given partitions and replicas. It leaves the
// settings of other configs alone, because not all of their values can be derived exactly.
func (c *configChange) settings(partitions uint32, replicas uint8, canCompact bool) (map[string]string, error) {
	after := c.after.own
	checked := maps.Clone(after)
	if !c.touched[kafkaconfig.MinCompactionLag] && !c.touched[kafkaconfig.MaxCompactionLag] {
		delete(checked, kafkaconfig.MinCompactionLag) // compact-after may exceed compact-within
	}
	if err := checked.Check(); err != nil {
		return nil, &kafkaError{kerr.InvalidConfig, err}
	}
	if c.touched[kafkaconfig.MinInSyncReplicas] {
		if err := checkInSyncReplicas(after.Int(kafkaconfig.MinInSyncReplicas), replicas); err != nil {
			return nil, &kafkaError{kerr.InvalidConfig, err}
		}
	}
	settings := map[string]string{}
	for i := range mappedConfigs {
		if m := &mappedConfigs[i]; c.touched[m.name] || m.retention && !deletes(c.before.own) {
			settings[m.setting] = strconv.FormatInt(m.settingFor(after, partitions), 10) + m.unit
		}
	}
	compact := canCompact && compacts(after) && !c.before.awaitsCompaction
	if canCompact {
		c.addCompaction(settings, compact)
	}
	switch {
	case deletes(after):
	case compact:
		settings["retention-age"], settings["retention-bytes"] = "0", "0"
	default:
		settings["retention-age"], settings["retention-bytes"] = api.KeepAllAge.String(), "0"
	}
	stored, err := api.NewKafkaConfigs(c.toStore())
	if err != nil {
		return nil, &kafkaError{kerr.InvalidConfig, err}
	}
	settings[storedSetting] = stored.String()
	return settings, nil
}

// addCompaction adds the settings of compaction, which is on after the change if compact is set.
func (c *configChange) addCompaction(settings map[string]string, compact bool) {
	for _, config := range api.CompactionConfigs() {
		if c.touched[config.Name] || compact && c.after.stored[config.Name] {
			settings[config.Setting] = config.SettingFor(c.after.own)
		}
	}
	if settings["compact"] = strconv.FormatBool(compact); !compact {
		settings["compact-after"] = "0"
	}
}

// toStore returns the content of the setting kafka-configs.
func (c *configChange) toStore() map[string]string {
	after, stored := &c.after, map[string]string{}
	if after.limitsBatches || c.touched[kafkaconfig.MaxMessageBytes] {
		stored[kafkaconfig.MaxMessageBytes] = kafkaconfig.StoredDefault
	}
	// A policy without delete overwrites the retention settings, so what was derived from them must be stored.
	keepRetention := after.stored[kafkaconfig.CleanupPolicy] && !deletes(after.own)
	for name, value := range after.own {
		if after.stored[name] || keepRetention && (name == kafkaconfig.RetentionMillis || name == kafkaconfig.RetentionBytes) {
			stored[name] = value
		}
	}
	// Without a limit, the settings could no longer show that a compacted topic also deletes.
	if compacts(after.own) && deletes(after.own) && (c.touched[kafkaconfig.RetentionMillis] || c.touched[kafkaconfig.RetentionBytes]) {
		stored[kafkaconfig.CleanupPolicy] = after.own[kafkaconfig.CleanupPolicy]
	}
	return stored
}

func warnIfCompacted(k *call, t *api.TopicInfo) {
	if t.Settings.AwaitsCompaction() {
		k.srv.warn("a topic with cleanup.policy=compact is not compacted: once all nodes are upgraded, run `quire topic set TOPIC compact=true`", "topic", t.Name)
	}
}
