package tenants

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// stateBytesTimeout limits the time spent measuring how much storage groups and queues use.
const stateBytesTimeout = 30 * time.Second

// StoredBytes extends topics.Manager.StoredBytes to include the states, dead letters and scheduled records of the
// topics' groups and queues. These are kept in internal topics called state stores. If a state store does not respond,
// its last known sizes are used.
func (tn *Tenants) StoredBytes(ctx context.Context, list []*catalog.Topic) uint64 {
	sum := tn.cfg.Topics.StoredBytes(ctx, list)
	ctx, cancel := context.WithTimeout(ctx, stateBytesTimeout)
	defer cancel()
	stores := statestore.Stores{}
	for _, name := range statestore.AllStores() {
		if tn.cfg.StateStores.KnowsStateStore(name) {
			stores[name], _ = tn.cfg.StateStores.StateStore(ctx, name) // nil after an error, which Measure reports
		}
	}
	ids := make([]ident.TopicID, len(list))
	for i, t := range list {
		ids[i] = t.ID
	}
	tn.stateUsage.Forget(func(id ident.TopicID) bool {
		_, exists := tn.cfg.Logs.TopicName(id)
		return !exists
	})
	n, err := tn.stateUsage.Measure(ctx, stores, ids)
	// Kafka groups belong to no single topic, so they count for any list that has a topic which they could read.
	if i := slices.IndexFunc(list, (*catalog.Topic).Partitioned); i >= 0 {
		kafka, kafkaErr := tn.stateUsage.MeasureKafkaGroups(ctx, stores, list[i].Name.Tenant)
		n, err = n+kafka, errors.Join(err, kafkaErr)
	}
	if err != nil {
		tn.cfg.Log.Debug("failed to measure the storage of some groups and queues", "err", err)
	}
	return sum + n
}
