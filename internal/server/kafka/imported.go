package kafka

import (
	"maps"
	"strconv"

	"github.com/quirelog/quire/record"
)

// ImportedSettings returns the settings for a copy of a Kafka topic with the given configs, and separately those that give it the
// source's retention. The copy keeps every record until the latter are applied. Values get the highest limit, because Kafka's
// max.message.bytes applies to compressed batches, and so does not limit a value.
func ImportedSettings(configs map[string]*string, partitions int) (initial, retention map[string]string, err error) {
	kept := map[string]*string{"retention.ms": new("-1")}
	maps.Copy(kept, configs)
	maps.DeleteFunc(kept, func(name string, _ *string) bool {
		return name != cleanupPolicy && name != "retention.ms" && name != "retention.bytes"
	})
	retention, err = settingsFor(kept, partitions, false)
	initial = map[string]string{"max-value-bytes": strconv.Itoa(record.MaxValueBound)}
	if retention["retention-age"] == compactedAge.String() {
		initial["retention-age"] = retention["retention-age"]
	}
	return initial, retention, err
}
