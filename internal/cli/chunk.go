package cli

import (
	"context"
	"errors"
	"io"
)

// chunk is a group of records passed from the reading goroutine to the sending goroutine. err is set if reading
// failed after these records.
type chunk struct {
	items []item
	bytes int
	err   error
}

// chunkItems and chunkBytes limit the size of a chunk. A smaller chunk is sent before any read that might
// block.
const (
	chunkItems = 256
	chunkBytes = 256 << 10
)

// readChunks reads the input in a new goroutine and sends chunks until the input ends or ctx is canceled. A
// blocked read cannot be interrupted, so the goroutine is never waited for: if ctx is canceled during a read of
// stdin, it may live until the process exits.
func readChunks(ctx context.Context, in *input) <-chan chunk {
	chunks := make(chan chunk)
	go func() {
		defer close(chunks)
		var c chunk
		deliver := func() error {
			if len(c.items) == 0 && c.err == nil {
				return nil
			}
			select {
			case chunks <- c:
				c = chunk{}
				return nil
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}
		// Send complete records before each read, so that they are not held up by slow input.
		in.beforeRead = deliver
		for {
			it, err := in.next()
			if errors.Is(err, io.EOF) {
				break
			}
			if err != nil {
				c.err = err
				break
			}
			c.items = append(c.items, it)
			c.bytes += len(it.rec.Key) + len(it.rec.Value)
			if (len(c.items) == chunkItems || c.bytes >= chunkBytes) && deliver() != nil {
				return
			}
		}
		_ = deliver()
	}()
	return chunks
}
