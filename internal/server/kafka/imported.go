package kafka

import "github.com/quirelog/quire/internal/format/kafkaconfig"

// ImportedSettings returns the settings for a copy of a Kafka topic with the given configs, and separately those that give it the
// source's retention. The copy keeps every record until the latter are applied. Values get the highest limit, because Kafka's
// max.message.bytes applies to compressed batches, and so does not limit a value.
func ImportedSettings(configs map[string]*string, partitions int) (initial, retention map[string]string, err error) {
	change := newTopicConfigs()
	change.after.own[kafkaconfig.RetentionMillis] = "-1" // if it is unknown
	for _, name := range []string{kafkaconfig.CleanupPolicy, kafkaconfig.RetentionMillis, kafkaconfig.RetentionBytes} {
		if value := configs[name]; value != nil {
			if err := change.set(name, *value); err != nil {
				return nil, nil, err
			}
		}
	}
	all, err := change.settings(uint32(partitions), 0, false)
	initial = map[string]string{"max-value-bytes": all["max-value-bytes"]}
	if !deletes(change.after.own) {
		initial["retention-age"] = all["retention-age"]
	}
	return initial, map[string]string{"retention-age": all["retention-age"], "retention-bytes": all["retention-bytes"]}, err
}
