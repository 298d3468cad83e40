package api

import (
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/queuesettings"
)

// SettingInfo describes a setting of a topic or queue to users.
type SettingInfo = catalog.Setting

// SettingsTables describes the settings of a topic and of a queue, in documentation order.
func SettingsTables() (topic, queue []SettingInfo) {
	return catalog.SettingsTable(), queuesettings.Table()
}

// Settings is the configuration of a topic.
type Settings = catalog.Settings

// MaxKafkaConfigsBytes limits the setting kafka-configs.
const MaxKafkaConfigsBytes = catalog.MaxKafkaConfigsBytes

// NewKafkaConfigs returns the setting kafka-configs with the given configs.
func NewKafkaConfigs(configs map[string]string) (catalog.KafkaConfigs, error) {
	return catalog.NewKafkaConfigs(configs)
}

// KeepAllAge is the longest retention-age.
const KeepAllAge = catalog.KeepAllAge

// CompactionConfigs returns the configs of Kafka that tune compaction.
func CompactionConfigs() []catalog.CompactionConfig { return catalog.CompactionConfigs() }

// MaxReplicas is the highest value of the setting replicas.
const MaxReplicas = catalog.MaxReplicas

// ParseSettings returns the settings of a topic that is created with the given values.
func ParseSettings(values map[string]string) (catalog.Settings, error) {
	return catalog.ParseSettings(values)
}
