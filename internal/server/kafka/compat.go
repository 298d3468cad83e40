package kafka

import (
	"strconv"

	"github.com/quirelog/quire/internal/format/kafkaconfig"
	"github.com/quirelog/quire/record"
)

// dropStoredConfigs adapts the settings of a change to a cluster without feature.KafkaConfigs. Only the configs that have a
// setting take effect, and max.message.bytes limits each value.
func (c *configChange) dropStoredConfigs(settings map[string]string) {
	delete(settings, storedSetting)
	if !c.touched[kafkaconfig.MaxMessageBytes] {
		return
	}
	limit := int64(record.MaxValue)
	if c.after.stored[kafkaconfig.MaxMessageBytes] {
		limit = min(max(c.after.own.Int(kafkaconfig.MaxMessageBytes), 1), record.MaxValueBound)
	}
	settings["max-value-bytes"] = strconv.FormatInt(limit, 10)
}
