package kafka

import (
	"github.com/quirelog/quire/internal/format/kafkaconfig"
	"github.com/quirelog/quire/internal/server/api"
)

// ImportedSettings returns the settings for a copy of a Kafka topic with the given configs, and separately those that give it the
// source's retention. Until those are applied, the copy loses records only to compaction, and only with canCompact.
// Such a copy also has the type of timestamps. Values get the highest limit, because Kafka's
// max.message.bytes applies to compressed batches, and so does not limit a value.
func ImportedSettings(configs map[string]*string, partitions int, canCompact bool) (initial, retention map[string]string, err error) {
	change := newTopicConfigs()
	change.after.own[kafkaconfig.RetentionMillis] = "-1" // if it is unknown
	names, copied := []string{kafkaconfig.CleanupPolicy, kafkaconfig.RetentionMillis, kafkaconfig.RetentionBytes}, []string{"max-value-bytes"}
	if policy := configs[kafkaconfig.CleanupPolicy]; canCompact && policy != nil && hasPolicy(*policy, "compact") {
		for _, c := range api.CompactionConfigs() {
			names, copied, change.touched[c.Name] = append(names, c.Name), append(copied, c.Setting), true
		}
		copied = append(copied, "compact")
	}
	for _, name := range names {
		if value := configs[name]; value != nil {
			if err := change.set(name, *value); err != nil {
				return nil, nil, err
			}
		}
	}
	all, err := change.settings(uint32(partitions), 0, canCompact)
	initial = map[string]string{}
	for _, name := range copied {
		initial[name] = all[name]
	}
	if kind := configs[kafkaconfig.TimestampType]; canCompact && orEmpty(kind) == kafkaconfig.LogAppendTime {
		initial[storedSetting] = kafkaconfig.TimestampType + "=" + *kind
	}
	if !deletes(change.after.own) {
		initial["retention-age"] = all["retention-age"]
	}
	return initial, map[string]string{"retention-age": all["retention-age"], "retention-bytes": all["retention-bytes"]}, err
}
