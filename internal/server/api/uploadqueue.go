package api

import (
	"errors"
	"sync"

	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/record"
)

const (
	// uploadBatchBytes is the size at which the batch of an upload is full.
	uploadBatchBytes = 1 << 20
	// uploadBatchRecords is the maximum number of records in one batch of an upload. Two such batches must fit
	// into the window of sequence numbers that the broker remembers (producers.MaxWindow), so that a retry can
	// be deduplicated.
	uploadBatchRecords = 8192
)

// uploadQueue passes records from the goroutine that adds them to the one that appends them. It
// holds one batch, which grows while the previous one is in flight.
type uploadQueue struct {
	mu      sync.Mutex
	changed sync.Cond
	builder *batch.Builder
	lines   lineSpan // lines of the records in builder
	// ready is set when the batch should be sent without waiting for more records.
	ready, closed bool
	// err is set when the goroutine that appends the batches has stopped.
	err error
}

// lineSpan is the first line number and the record count of a batch.
type lineSpan struct{ first, records int }

func newUploadQueue(b *batch.Builder) *uploadQueue {
	q := &uploadQueue{builder: b}
	q.changed.L = &q.mu
	return q
}

// add queues the record of a line. It blocks while the batch is full.
func (q *uploadQueue) add(rec *record.Record, line int, sequence uint64) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.full() {
		q.awaitEmpty()
	}
	err := q.builder.AddSequenced(rec, sequence)
	if errors.Is(err, batch.ErrFull) {
		q.awaitEmpty()
		err = q.builder.AddSequenced(rec, sequence)
	}
	switch {
	case q.err != nil:
		return q.err
	case err != nil:
		return encodingError(err)
	case q.lines.records == 0:
		q.lines.first = line
	}
	q.lines.records++
	return nil
}

func (q *uploadQueue) full() bool {
	return q.builder.Size() >= uploadBatchBytes || q.builder.Count() >= uploadBatchRecords
}

// awaitEmpty waits until the appending goroutine has taken the queued batch or has stopped. The caller holds
// the lock.
func (q *uploadQueue) awaitEmpty() {
	q.ready = true
	q.changed.Broadcast()
	for q.lines.records > 0 && q.err == nil {
		q.changed.Wait()
	}
}

// flush lets the appending goroutine take the current batch even if it is not full, and returns that
// goroutine's error, if any. The argument is true if no more records will be added.
func (q *uploadQueue) flush(last bool) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.ready, q.closed = q.lines.records > 0, last
	q.changed.Broadcast()
	return q.err
}

// take waits until a batch is ready and returns it, encoded by the finish callback, which runs under the lock.
// It returns a nil batch once the upload has no more records.
func (q *uploadQueue) take(finish func(*batch.Builder, lineSpan) []byte) ([]byte, lineSpan) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for !q.ready && !q.closed {
		q.changed.Wait()
	}
	lines := q.lines
	q.ready, q.lines = false, lineSpan{}
	q.changed.Broadcast()
	return finish(q.builder, lines), lines
}

// fail makes add and flush return err.
func (q *uploadQueue) fail(err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.err = err
	q.changed.Broadcast()
}
