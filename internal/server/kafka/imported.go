package kafka

import (
	"maps"
	"strconv"

	"github.com/quirelog/quire/record"
)

// ImportedSettings returns the settings for a copy of a Kafka topic with the given configs. Only its retention carries over.
// If that is unknown, the copy keeps every record. Values get the highest limit, because Kafka's max.message.bytes applies to
// compressed batches, and so does not limit a value.
func ImportedSettings(configs map[string]*string, partitions int) (map[string]string, error) {
	kept := map[string]*string{"retention.ms": new("-1")}
	maps.Copy(kept, configs)
	maps.DeleteFunc(kept, func(name string, _ *string) bool {
		return name != cleanupPolicy && name != "retention.ms" && name != "retention.bytes"
	})
	kept["max.message.bytes"] = new(strconv.Itoa(record.MaxValueBound))
	return settingsFor(kept, partitions, false)
}
