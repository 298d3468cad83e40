package kafka

import "maps"

// ImportedSettings returns the settings for a copy of a Kafka topic with the given configs. Only its retention and its
// limit on records carry over. If the retention is unknown, the copy keeps every record.
func ImportedSettings(configs map[string]*string, partitions int) (map[string]string, error) {
	kept := map[string]*string{"retention.ms": new("-1")}
	maps.Copy(kept, configs)
	maps.DeleteFunc(kept, func(name string, _ *string) bool {
		return name != cleanupPolicy && name != "retention.ms" && name != "retention.bytes" && name != "max.message.bytes"
	})
	return settingsFor(kept, partitions, false)
}
