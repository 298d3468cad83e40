package client

import (
	"sync"
	"time"
)

// ackLinger is how long an acknowledgement waits for the running handlers of its claim.
const ackLinger = time.Millisecond

// claimBatch holds the jobs of one claim, hands them to goroutines, and combines their acknowledgements. It is safe for
// concurrent use.
//
// A goroutine for each job would cost more than a short handler does. Instead, a goroutine takes job after job. Before its
// first one it starts another goroutine, which does the same, so there is always one to take over if a handler blocks.
//
// The workers of a combined acknowledgement are freed together, so the next claim is as large. Otherwise the first short
// handler to return would cause a claim of one job, and the batches would fall apart.
type claimBatch struct {
	// flush acknowledges jobs, and blocks until that is done.
	flush func(receipts []string)

	mu        sync.Mutex
	unstarted []*heldJob
	running   int // handlers that have started and not returned
	receipts  []string
	linger    *time.Timer
}

// take returns the next job to start, or nil, and reports whether there are more.
func (b *claimBatch) take() (j *heldJob, more bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.unstarted) == 0 {
		return nil, false
	}
	j, b.unstarted[0] = b.unstarted[0], nil // so that one long job does not keep the payloads of all
	b.unstarted = b.unstarted[1:]
	b.running++
	b.startLinger()
	return j, len(b.unstarted) > 0
}

// ack records that a handler has succeeded. It flushes the batch if that was the last one.
func (b *claimBatch) ack(receipt string) {
	b.mu.Lock()
	b.receipts = append(b.receipts, receipt)
	b.running--
	last := b.running == 0 && len(b.unstarted) == 0
	if !last {
		b.startLinger()
	}
	b.mu.Unlock()
	if last {
		b.send()
	}
}

// skip records that a handler has returned, and that its job is settled in another way.
func (b *claimBatch) skip() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.running--
}

// startLinger starts the timer of pending acknowledgements, once all handlers have started. The caller must hold b.mu.
func (b *claimBatch) startLinger() {
	if b.linger == nil && len(b.receipts) > 0 && len(b.unstarted) == 0 {
		b.linger = time.AfterFunc(ackLinger, b.send)
	}
}

func (b *claimBatch) send() {
	b.mu.Lock()
	receipts := b.receipts
	if b.linger != nil {
		b.linger.Stop()
	}
	b.receipts, b.linger = nil, nil
	b.mu.Unlock()
	if len(receipts) > 0 {
		b.flush(receipts)
	}
}
