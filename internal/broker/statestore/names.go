package statestore

import (
	"strconv"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/state/queue"
)

// Readers is the name of the state store that holds the state of groups, of unsharded queues, and of the first shard
// of sharded queues.
const Readers = "_quire.readers"

// StateTopics returns the names of the state stores, indexed by queue shard. All but the first are created when a
// queue is sharded.
func StateTopics() []string {
	names := []string{Readers}
	for number := 1; number < queue.MaxParts; number++ {
		names = append(names, Readers+"-"+strconv.Itoa(number))
	}
	return names
}

const (
	// Dead is the name of the state store that holds the dead letters of all queues.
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

// QueuePrefix returns the key prefix of a queue's dead letters and scheduled records: the length of the queue's
// name, followed by its state key.
func QueuePrefix(key []byte) []byte {
	return append([]byte{byte(len(key) - 1 - len(ident.TopicID{}))}, key...)
}

// OverflowKey returns the key that holds the value of a record too large for its main key. Its prefix does not collide
// with the keys of any queue.
func OverflowKey(key []byte) []byte { return append([]byte{0xff}, key...) }
