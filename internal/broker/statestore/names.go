package statestore

import (
	"encoding/binary"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/ownership"
)

// Readers is the name of state store 0, the directory. It has a key for each group and queue, which holds the state
// or points to the store that hosts it.
const Readers = "_quire.readers"

// MaxStores is the maximum number of state stores for groups and queues, and so of the brokers that coordinate them.
const MaxStores = ownership.MaxStores

// LeftoverLifetime is the minimum time for which a state store keeps the last value of a group or queue that has moved
// to another store. A node at feature.Floor relies on that: until the cluster has a side store, it lets an older backup
// command copy the stores one by one.
const LeftoverLifetime = time.Hour

// StateTopics returns the names of the state stores, indexed by their numbers. Each is created when it is first
// needed. Store n also holds shard n of every sharded queue. The caller must not modify the result.
func StateTopics() []string { return stateTopics() }

var stateTopics = sync.OnceValue(func() []string { return numbered(Readers) })

// numbered returns MaxStores names, of which the first has no number.
func numbered(first string) []string {
	names := []string{first}
	for number := 1; number < MaxStores; number++ {
		names = append(names, first+"-"+strconv.Itoa(number))
	}
	return slices.Clip(names)
}

const (
	// Dead is the name of the store that holds the rescued records of all queues, and the dead letters that are not in a side store.
	Dead = "_quire.dead"
	// Schedule is the name of the state store that holds the copies of delayed records.
	Schedule = "_quire.delayed"
)

// The first byte of a state key.
const (
	GroupKind = 'g'
	QueueKind = 'q'
)

// StatePrefix returns the common prefix of the state keys of a topic's groups or queues. The name follows it.
func StatePrefix(kind byte, topic ident.TopicID) []byte { return append([]byte{kind}, topic[:]...) }

// HostedKey returns the key of a state in a store other than the directory, given its key in the directory. It adds a
// prefix because the shards of a sharded queue use the unprefixed key in every store.
func HostedKey(key []byte) []byte { return append([]byte{'h'}, key...) }

// BasePrefix returns the common prefix of the keys of the bases of all states whose keys start with the given bytes.
func BasePrefix(key []byte) []byte { return append([]byte{'b'}, key...) }

// BaseKey returns the key of a base of a large state, given the state's key in the same store and the base's ID.
func BaseKey(key []byte, id uint64) []byte { return binary.BigEndian.AppendUint64(BasePrefix(key), id) }

// SplitBaseKey is the inverse of BaseKey.
func SplitBaseKey(b []byte) (key []byte, id uint64) {
	at := len(b) - 8
	return b[1:at], binary.BigEndian.Uint64(b[at:])
}

// QueuePrefix returns the key prefix of a queue's dead letters and scheduled records: the length of the queue's
// name, followed by its state key.
func QueuePrefix(key []byte) []byte {
	return append([]byte{byte(len(key) - 1 - len(ident.TopicID{}))}, key...)
}

// OverflowKey returns the key that holds the value of a record too large for its main key. Its prefix does not collide
// with the keys of any queue.
func OverflowKey(key []byte) []byte { return append([]byte{0xff}, key...) }

// CatalogName returns the name under which the catalog lists one of this package's internal topics.
func CatalogName(topic string) catalog.Name {
	return catalog.Name{Tenant: catalog.DefaultTenant, Namespace: catalog.DefaultNamespace, Topic: topic}
}
