package statestore

import (
	"strconv"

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
