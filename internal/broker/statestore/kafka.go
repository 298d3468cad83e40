package statestore

import (
	"context"
	"crypto/sha256"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// KafkaGroupKind is the first byte of the state key of a Kafka group.
const KafkaGroupKind = 'k'

// KafkaGroups is the topic name under which permissions and quotas apply to a tenant's Kafka groups. No such topic
// has to exist.
const KafkaGroups = "kafka.groups"

// KafkaGroupsOf returns KafkaGroups as a name within a tenant.
func KafkaGroupsOf(tenant string) catalog.Name {
	return catalog.Name{Tenant: tenant, Namespace: catalog.DefaultNamespace, Topic: KafkaGroups}
}

// kafkaScope returns the ID that takes the place of a topic's in the keys of a tenant's Kafka groups.
func kafkaScope(tenant string) ident.TopicID {
	sum := sha256.Sum256([]byte(tenant))
	return ident.TopicID(sum[:])
}

// KafkaGroupPrefix returns the common prefix of the state keys of a tenant's Kafka groups. The name follows it.
func KafkaGroupPrefix(tenant string) []byte {
	return append(append(StatePrefix(KafkaGroupKind, kafkaScope(tenant)), tenant...), '/')
}

// SplitKafkaGroupKey returns the tenant and the name in the state key of a Kafka group.
func SplitKafkaGroupKey(key []byte) (tenant, name string) {
	tenant, name, _ = strings.Cut(string(key[1+len(ident.TopicID{}):]), "/")
	return tenant, name
}

// MeasureKafkaGroups returns the size of the states of a tenant's Kafka groups. If a store fails, it returns the last known size
// together with the error.
func (m *Meter) MeasureKafkaGroups(ctx context.Context, stores Stores, tenant string) (uint64, error) {
	run := &measurement{stores: stores, failed: map[string]error{}}
	prefix := KafkaGroupPrefix(tenant)
	sum, _ := run.sizeIn(ctx, Readers, [][]byte{prefix, BasePrefix(prefix)}, nil)
	if listed := sum > 0; listed {
		for _, store := range StateTopics()[1:] {
			n, _ := run.sizeIn(ctx, store, [][]byte{HostedKey(prefix), BasePrefix(HostedKey(prefix))}, nil)
			sum += n
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(run.failed) > 0 {
		return max(sum, m.lastKafka[tenant]), errors.Join(slices.Collect(maps.Values(run.failed))...)
	}
	if m.lastKafka == nil {
		m.lastKafka = map[string]uint64{}
	}
	if m.lastKafka[tenant] = sum; sum == 0 {
		delete(m.lastKafka, tenant)
	}
	return sum, nil
}
