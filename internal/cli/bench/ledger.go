package bench

import (
	"sync"
	"sync/atomic"

	"github.com/quirelog/quire/status"
)

// MaxErrors is the number of failed records at which a run is aborted.
const MaxErrors = 10_000

// Ledger tracks how many records each worker has sent, and the outcome of each record that failed. Its size
// grows only with failures, which are limited to MaxErrors plus the records in flight at that point.
type Ledger struct {
	sent []atomic.Uint64

	mu     sync.Mutex
	failed map[ID]status.Outcome
	first  error
	full   chan struct{}
}

// NewLedger returns a ledger for the given number of workers.
func NewLedger(workers int) *Ledger {
	return &Ledger{
		sent:   make([]atomic.Uint64, workers),
		failed: map[ID]status.Outcome{},
		full:   make(chan struct{}),
	}
}

// Sending allocates the ID of the worker's next record and counts it as sent.
func (l *Ledger) Sending(worker int) ID {
	return ID{Worker: worker, N: l.sent[worker].Add(1) - 1}
}

// Sent counts the records that a worker has sent, or is about to send.
func (l *Ledger) Sent(worker int) uint64 { return l.sent[worker].Load() }

// Failed marks a record as not acknowledged.
func (l *Ledger) Failed(id ID, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.first == nil {
		l.first = err
	}
	l.failed[id] = outcomeOf(err)
	if len(l.failed) == MaxErrors {
		close(l.full)
	}
}

// outcomeOf returns whether a write that failed with err may have been applied. Errors without a status code
// come from the other systems in bench/peers.
func outcomeOf(err error) status.Outcome { return status.Lookup(status.CodeOf(err)).Outcome }

// Full returns a channel that is closed once MaxErrors records have failed.
func (l *Ledger) Full() <-chan struct{} { return l.full }

// Errors returns the number of failed records and the first error.
func (l *Ledger) Errors() (n uint64, first error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return uint64(len(l.failed)), l.first
}

// Acked counts the records that were acknowledged. It is exact once nothing is
// in flight.
func (l *Ledger) Acked() uint64 {
	n, _ := l.Errors()
	return l.total() - n
}

// total counts the records that were sent.
func (l *Ledger) total() (n uint64) {
	for i := range l.sent {
		n += l.sent[i].Load()
	}
	return n
}

// outcome returns the outcome of a sent record. failed is false if it was acknowledged.
func (l *Ledger) outcome(id ID) (outcome status.Outcome, failed bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	outcome, failed = l.failed[id]
	return outcome, failed
}
