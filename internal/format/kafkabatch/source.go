package kafkabatch

import (
	"errors"
	"fmt"
	"io"

	"github.com/quirelog/quire/internal/format/kafkarecords"
)

// source supplies the uncompressed records of a batch. Most batches fit in the buffer. A larger one passes through it in parts,
// so that its memory does not grow with the ratio of its compression.
type source struct {
	// rest holds the records that have been decompressed but not yet consumed. total is the size of all records.
	rest  []byte
	total int
	// portable is set if the batch fits in the buffer, and every consumer could decompress it.
	portable bool

	buffer []byte
	// more is nil once everything has been decompressed.
	more  io.Reader
	close func()
}

func (b *Batch) open(buffer []byte) (in source, err error) {
	in = source{buffer: buffer, close: func() {}}
	in.rest, in.portable, err = b.codec.DecompressPortable(b.payload, buffer)
	in.total = len(in.rest)
	switch {
	case !errors.Is(err, ErrShortBuffer):
		return in, decompressionError(err)
	case len(buffer) < MaxBytes:
		return in, err
	}
	if in.total, err = b.measure(); in.total > MaxUncompressedBytes {
		return in, fmt.Errorf("the batch is %w: it must have at most %d bytes, uncompressed", ErrTooLarge, MaxUncompressedBytes)
	}
	if err == nil {
		in.more, in.close, err = b.codec.NewReader(b.payload)
	}
	return in, decompressionError(err)
}

// measure returns the uncompressed size of the batch, and stops once that exceeds its limit. This costs much less
// than converting the records up to that point.
func (b *Batch) measure() (int, error) {
	r, done, err := b.codec.NewReader(b.payload)
	if err != nil {
		return 0, err
	}
	defer done()
	n, err := io.Copy(io.Discard, io.LimitReader(r, MaxUncompressedBytes+1))
	return int(n), err
}

func decompressionError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, ErrShortBuffer):
		return fmt.Errorf("the batch is %w: with a snappy block or zstd window above %d bytes, it must have at most %d bytes, uncompressed",
			ErrTooLarge, kafkarecords.MaxWindowBytes, MaxBytes)
	}
	return fmt.Errorf("%w: decompress: %w", ErrInvalid, err)
}

// fill decompresses more, if there is more, unless rest already starts with a whole record.
func (in *source) fill() error {
	if in.more == nil || kafkarecords.HasRecord(in.rest) {
		return nil
	}
	kept := copy(in.buffer, in.rest)
	n, err := io.ReadFull(in.more, in.buffer[kept:])
	switch in.rest = in.buffer[:kept+n]; {
	case err == io.EOF || err == io.ErrUnexpectedEOF: // measure has found the stream complete
		in.more = nil
	case err != nil:
		return decompressionError(err)
	case !kafkarecords.HasRecord(in.rest):
		return fmt.Errorf("a record is %w: it has more than %d bytes", ErrTooLarge, MaxBytes)
	}
	return nil
}
