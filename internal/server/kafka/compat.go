package kafka

import (
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/format/kafkaconfig"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/record"
)

// storableForms reports whether all nodes can read a batch in the Kafka form, and a record with large headers.
func (k *call) storableForms() (kafkaForm, largeHeaders bool) {
	cluster := k.session.Kafka()
	return cluster.Supports(feature.KafkaForm), cluster.Supports(feature.LargeHeaders)
}

// errTransactions has the one code that makes every client give up a transaction at once.
var errTransactions = newError(kerr.TransactionalIDAuthorizationFailed,
	"some nodes are too old for Kafka transactions: upgrade all nodes, or remove transactional.id")

// checkTxnsSupported returns errTransactions unless all nodes know Kafka's transactions.
func (k *call) checkTxnsSupported() error {
	if !k.session.Kafka().Supports(feature.KafkaTxns) {
		return errTransactions
	}
	return nil
}

// settingsOf returns the settings that apply a change in this cluster.
func (k *call) settingsOf(c *configChange, partitions uint32, replicas uint8) (map[string]string, error) {
	if c.after.own.Get(kafkaconfig.TimestampType) == kafkaconfig.LogAppendTime && !k.session.Kafka().Supports(feature.LogAppendTime) {
		return nil, newError(kerr.InvalidConfig, "%s must be CreateTime until all nodes are upgraded", kafkaconfig.TimestampType)
	}
	settings, err := c.settings(partitions, replicas, k.session.Kafka().Supports(feature.Compaction))
	if err == nil && !k.session.Kafka().Supports(feature.KafkaConfigs) {
		c.dropStoredConfigs(settings)
	}
	return settings, err
}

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

// visibleEpoch hides a leader epoch until all nodes have them. franz-go ignores metadata without an epoch once it has seen one, and
// would miss the changes of leader that older nodes report.
func (k *call) visibleEpoch(epoch int32) int32 {
	if !k.session.Kafka().Supports(feature.RestoreCounts) {
		return api.KafkaNoEpoch
	}
	return epoch
}
