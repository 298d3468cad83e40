package client

import (
	"sync"
	"time"
)

// ackLinger is how long an acknowledgement waits for the other handlers of its claim.
const ackLinger = time.Millisecond

// ackBatch combines the acknowledgements of the jobs of one claim. Their workers are freed together, so the next claim is
// as large. Without it, the first short handler to return would cause a claim of one job, and the batches would fall apart.
// It is safe for concurrent use.
type ackBatch struct {
	// flush acknowledges jobs, and blocks until that is done.
	flush func(receipts []string)

	mu       sync.Mutex
	running  int // handlers that have not returned
	receipts []string
	linger   *time.Timer // nil if receipts is empty
}

// ack records that a handler has succeeded. It flushes the batch if that was the last one.
func (b *ackBatch) ack(receipt string) {
	b.mu.Lock()
	b.receipts = append(b.receipts, receipt)
	b.running--
	last := b.running == 0
	if !last && b.linger == nil {
		b.linger = time.AfterFunc(ackLinger, b.send)
	}
	b.mu.Unlock()
	if last {
		b.send()
	}
}

// skip records that a handler has returned, and that its job is settled in another way. Pending acknowledgements wait for
// their timer.
func (b *ackBatch) skip() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.running--
}

func (b *ackBatch) send() {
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
