package leader

import (
	"slices"

	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/status"
)

// These constants limit how many key operations, such as puts and gets, one append executes.
const (
	// MaxKeyOps is the maximum number of operations.
	MaxKeyOps = 1024
	// MaxReturnedBytes limits the total size of the values in a response. Once it is reached, no further
	// operation is started.
	MaxReturnedBytes = 1 << 20
)

// KeyBatch executes key operations in order.
//
// One append executes a prefix of the operations: those that belong to one range, fit into one log batch and
// need no value from disk. The next append is submitted only after that one has completed. The order therefore
// survives failovers, splits and merges, which may reorder appends that are in flight together.
type KeyBatch struct {
	// Ops holds at most MaxKeyOps operations that have passed Check, or else a single atomic group.
	Ops []KeyWrite
	// Number, if not nil, holds the producer ID and sequence numbers by which retries are deduplicated. The
	// operations are numbered consecutively, starting at Number.First.
	Number *batch.Producer
	Began  quorum.Instant
	// Submit routes an append to the range that owns the key of its first operation.
	Submit func(Append)
	// Done receives the outcomes of a non-empty prefix of Ops. The remaining operations had no effect, and
	// were skipped to limit the size of the returned values, or to report a failed atomic group at once.
	Done func([]KeyOutcome)

	outcomes  []KeyOutcome
	returned  int
	ambiguous bool
}

// Run starts the operations. b and the operations must not be modified until Done is called.
func (b *KeyBatch) Run() {
	var number *batch.Producer
	if b.Number != nil {
		number = new(*b.Number)
		number.First += uint64(len(b.outcomes))
	}
	a := KeyAppendOf(b.Ops[len(b.outcomes):], number, b.Began, b.onResult)
	a.Ambiguous = b.ambiguous
	b.Submit(a)
}

func (b *KeyBatch) onResult(res Result, err error) {
	if status.CodeOf(err) == status.LimitReached && b.Number != nil {
		b.Number = nil // the range has too many producers, so continue without deduplication
		b.Run()
		return
	}
	if b.outcomes == nil {
		b.outcomes = res.Keys
	} else {
		b.outcomes = append(b.outcomes, res.Keys...)
	}
	for err != nil && len(b.outcomes) < len(b.Ops) {
		b.outcomes = append(b.outcomes, KeyOutcome{Err: err})
	}
	for i := range res.Keys {
		b.returned += len(res.Keys[i].Bytes)
	}
	// If an earlier attempt got no response, the remaining operations may already be in the log. They are then
	// submitted even if the response is over its size limit, so that they keep their sequence numbers and are
	// deduplicated.
	b.ambiguous = res.Ambiguous
	if len(b.outcomes) == len(b.Ops) || !b.ambiguous && (b.returned >= MaxReturnedBytes || slices.ContainsFunc(res.Keys, mayHoldClaim)) {
		b.Done(b.outcomes)
		return
	}
	b.Run()
}

// mayHoldClaim reports whether out belongs to a failed atomic group that may have reserved its keys for a retry. Later
// operations of the batch could be waiting for that retry, so the outcome must be returned without waiting for them.
func mayHoldClaim(out KeyOutcome) bool { return out.Err == ErrKeyChanged }
