package logreader

import (
	"bytes"
	"errors"
	"slices"
	"sync"

	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/status"
)

// No reader of a Delivery gets a batch in the Kafka form, which released clients could not read. A read first collects such
// batches, counting the size that they will have, and then converts them together.

const (
	// minPooledBytes is the size from which a converted batch gets a pooled buffer.
	minPooledBytes = 128 << 10
	// maxConversions is the number of goroutines that convert the batches of one read, each at least minConversionBytes.
	maxConversions, minConversionBytes = 4, 256 << 10
)

// deliveredSize returns the most bytes that a whole batch takes in a Delivery.
func deliveredSize(h *batch.Header) int {
	if h.Compression == batch.KafkaForm {
		return h.PayloadAt() + int(h.RawSize)
	}
	return int(h.Size)
}

// leavesForNextRead reports whether a read should end before a batch of which it wants n offsets, so that the batch is not
// converted twice. It does so only if the reader has not asked for a particular number of records.
func (s *readResult) leavesForNextRead(h *batch.Header, n int, b readLimits) bool {
	return h.Compression == batch.KafkaForm && b.records == maxFetchRecords && s.records > 0 && s.records+min(n, h.Records()) > b.records
}

// conversion is the work on one slice in the Kafka form.
type conversion struct {
	slice int
	// size is the deliveredSize, which the result's bytes include until the conversion is done.
	size   int
	memory storage.Batches
	err    error
}

// convertSlices replaces the batches in the Kafka form with native ones.
func (s *readResult) convertSlices(c batch.Compression) error {
	total := 0
	for i := range s.conversions {
		total += s.conversions[i].size
	}
	if total == 0 {
		return nil
	}
	var workers sync.WaitGroup
	n := min(total/minConversionBytes+1, maxConversions, len(s.conversions))
	work := func(first int) {
		for i := first; i < len(s.conversions); i += n {
			s.conversions[i].run(&s.slices[s.conversions[i].slice], c)
		}
	}
	for first := 1; first < n; first++ {
		workers.Go(func() { work(first) })
	}
	work(0)
	workers.Wait()
	if len(s.conversions) == len(s.slices) {
		s.release()
		s.memory = s.memory[:0]
	}
	var err error
	s.memory = slices.Grow(s.memory, len(s.conversions))
	for _, done := range s.conversions {
		s.bytes += len(s.slices[done.slice].Batch) - done.size
		s.memory, err = append(s.memory, done.memory), errors.Join(err, done.err)
	}
	if err != nil {
		return status.New(status.DataCorrupt, "corrupt batch: %w", err)
	}
	return nil
}

func (v *conversion) run(slice *Slice, c batch.Compression) {
	var buffer []byte
	if v.size >= minPooledBytes {
		v.memory, buffer = storage.NewBuffer(v.size)
	}
	if slice.Batch, v.err = batch.ToNative(buffer, slice.Batch, c); len(slice.Batch) < v.size {
		slice.Batch = bytes.Clone(slice.Batch) // the reader has reserved only the compressed size
		v.memory.Release()
	}
}
