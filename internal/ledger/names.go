package ledger

import (
	"strconv"

	"github.com/quirelog/quire/internal/reading/queue"
)

// Readers is the ledger with the states of groups, of whole queues, and of the first parts of the others.
const Readers = "_quire.readers"

// States names the ledgers with states, by the number of the parts that each has. All but the first are
// created when a queue is cut.
func States() []string {
	names := []string{Readers}
	for number := 1; number < queue.MaxParts; number++ {
		names = append(names, Readers+"-"+strconv.Itoa(number))
	}
	return names
}
