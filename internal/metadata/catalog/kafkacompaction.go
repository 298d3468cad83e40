package catalog

import (
	"maps"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/quirelog/quire/internal/format/kafkaconfig"
	"github.com/quirelog/quire/status"
)

// CompactionConfig is one of Kafka's configs that tune compaction, with the name of its setting. The Kafka server maps all other
// configs. These are here because a native change of the setting compact puts their stored values into effect.
type CompactionConfig struct {
	Name, Setting string
	// toSetting returns the canonical text of the setting for a valid config, and derive does the reverse.
	toSetting func(value string) string
	derive    func(Settings) string
}

// CompactionConfigs returns the configs that tune compaction.
func CompactionConfigs() []CompactionConfig { return slices.Clone(compactionConfigs) }

var compactionConfigs = []CompactionConfig{
	durationConfig(kafkaconfig.MinCompactionLag, "compact-after", func(s Settings) time.Duration { return s.CompactAfter },
		func(lag time.Duration) time.Duration {
			if lag == 0 {
				return 0
			}
			return max(lag, time.Second)
		}),
	durationConfig(kafkaconfig.MaxCompactionLag, "compact-within", Settings.CompactWithin,
		func(lag time.Duration) time.Duration {
			if lag == KeepAllAge { // any deadline satisfies an unlimited lag
				return defaultCompactWithin
			}
			return lag
		}),
	durationConfig(kafkaconfig.DeleteRetention, "tombstone-age", Settings.TombstoneAge,
		func(age time.Duration) time.Duration { return max(age, time.Millisecond) }),
	{
		Name: kafkaconfig.MinDirtyRatio, Setting: "compact-percent",
		toSetting: func(value string) string {
			ratio, _ := strconv.ParseFloat(value, 64)
			return strconv.Itoa(max(int(math.Round(100*ratio)), 1))
		},
		derive: func(s Settings) string {
			ratio, _ := kafkaconfig.Parse(kafkaconfig.MinDirtyRatio, strconv.Itoa(s.CompactPercent())+"e-2")
			return ratio
		},
	},
}

// durationConfig describes a config in milliseconds. fit maps a value of up to KeepAllAge to one that the setting allows.
func durationConfig(name, setting string, get func(Settings) time.Duration, fit func(time.Duration) time.Duration) CompactionConfig {
	return CompactionConfig{
		Name: name, Setting: setting,
		toSetting: func(value string) string {
			n, _ := strconv.ParseInt(value, 10, 64)
			return FormatDuration(fit(millis(min(n, KeepAllAge.Milliseconds()))))
		},
		derive: func(s Settings) string { return strconv.FormatInt(get(s).Milliseconds(), 10) },
	}
}

// SettingFor returns the value of the setting in a compacted topic with the given configs.
func (c CompactionConfig) SettingFor(configs kafkaconfig.Values) string {
	return c.toSetting(configs.Get(c.Name))
}

// Override returns the config that describes the setting, and reports whether it replaces the value in stored. Until a topic is
// compacted, a setting that has its default replaces nothing.
func (c CompactionConfig) Override(s Settings, stored kafkaconfig.Values) (string, bool) {
	row, _ := lookupSetting(c.Setting)
	text := row.get(&s)
	return c.derive(s), text != c.SettingFor(stored) && (s.Compact || text != row.Default)
}

// CheckPolicyChange rejects the changes that have led from before to s if they store a cleanup.policy of compact that has no effect. They
// may do so if they also name the setting compact, as the copy of a topic that awaits its compaction does.
func (s Settings) CheckPolicyChange(before Settings, changes map[string]string) error {
	_, stored := s.KafkaConfigs.lookup(kafkaconfig.CleanupPolicy)
	if _, named := changes["compact"]; named || !stored || !s.AwaitsCompaction() || before.AwaitsCompaction() {
		return nil
	}
	return status.New(status.InvalidArgument, "cleanup.policy=compact in kafka-configs does not compact the topic: also set compact=true")
}

// Altered is like With for a user's changes to an existing topic. Turning compaction on also applies the stored configs that tune it.
// Turning it off also resets compact-after and takes compact out of the cleanup.policy. A setting that changes names always gets that value.
func (s Settings) Altered(changes map[string]string) (Settings, error) {
	next, err := s.With(changes)
	if err != nil {
		return next, err
	}
	if _, named := changes["compact"]; !named {
		return next, next.CheckPolicyChange(s, changes)
	}
	implied, stored := map[string]string{}, maps.Collect(next.KafkaConfigs.All())
	switch {
	case next.Compact && !s.Compact:
		for _, c := range compactionConfigs {
			if _, overridden := c.Override(s, stored); !overridden {
				implied[c.Setting] = c.SettingFor(stored)
			}
		}
	case s.Compact && !next.Compact:
		implied["compact-after"] = "0"
	}
	if next.AwaitsCompaction() {
		stored[kafkaconfig.CleanupPolicy] = "delete"
		configs, err := NewKafkaConfigs(stored)
		if err != nil {
			return Settings{}, status.New(status.InvalidArgument, "setting kafka-configs: %w", err)
		}
		implied["kafka-configs"] = configs.String()
	}
	maps.Copy(implied, changes)
	return s.With(implied)
}
