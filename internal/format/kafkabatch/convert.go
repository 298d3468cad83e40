package kafkabatch

import (
	"errors"
	"fmt"
	"math"
	"sync"

	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/kafkarecords"
	"github.com/quirelog/quire/record"
)

// maxResultBytes limits the pieces of one batch while they are built. The broker's own limit is slightly lower.
const maxResultBytes = 16 << 20

// BufferHint returns the size of the buffer with which to call Convert first. It is at most MaxBytes, and is only a guess for
// most codecs.
func (b *Batch) BufferHint() int {
	if b.codec == kafkarecords.None {
		return 0
	}
	return b.codec.SizeHint(b.payload, MaxBytes)
}

// ConvertBytes estimates the memory that Convert needs with a buffer of the given size, including the buffer and the result.
func (b *Batch) ConvertBytes(buffer int) int {
	raw := buffer
	if b.codec == kafkarecords.None {
		raw = len(b.payload)
	}
	if buffer >= MaxBytes {
		raw += kafkarecords.MaxWindowBytes + batch.MaxSize // the decoder's window, and a piece that is compressed again
	}
	if b.storedCodec() != b.codec {
		raw += 2 * min(raw, batch.MaxSize) // a piece's section, before and after its compression
	}
	return buffer + raw + min(raw, batch.MaxSize)
}

// storedCodec returns the codec that consumers receive.
func (b *Batch) storedCodec() kafkarecords.Codec {
	if b.Rules.Recompress {
		return b.Rules.Codec
	}
	return b.codec
}

// millisAt returns the time with which a record is converted.
func (b *Batch) millisAt(delta int64) int64 {
	if b.Rules.BrokerTime {
		return 0
	}
	return b.baseTime + delta
}

// Convert returns the records as batches with the fields of batch.KafkaProducer. There are several if one cannot hold them
// all. The same input is always cut in the same places, whatever the form of the pieces is, so that a retry is recognized.
//
// The pieces are compressed if b was. With KeepForm they have its codec, and otherwise S2. A single piece then has the
// producer's own bytes, unless those have an oddity that not every consumer could read. The Rules can select another codec.
//
// Convert decompresses into buffer, which must not exceed MaxBytes. If it is too small, Convert fails with
// ErrShortBuffer, which never happens with MaxBytes. The result refers to neither b nor buffer.
func (b *Batch) Convert(buffer []byte, maxValueBytes int) (pieces [][]byte, err error) {
	in, err := b.open(buffer)
	if err != nil {
		return nil, err
	}
	defer in.close()
	c := converters.Get().(*converter)
	defer c.release(&in)
	c.from, c.maxValueBytes = *b, maxValueBytes
	if piece := c.keep(&in); piece != nil {
		return [][]byte{piece}, nil
	}
	return c.rebuild(&in)
}

// keep returns the batch in the Kafka form, with the producer's own bytes. It returns nil if the batch must be rebuilt, and also if
// it is invalid, for which rebuild then finds the reason.
func (c *converter) keep(in *source) []byte {
	b := &c.from
	if !c.keepsForm() || !in.portable || b.storedCodec() != b.codec || len(b.payload) > batch.MaxKafkaData {
		return nil
	}
	meter := batch.KafkaMeter{MaxValue: c.maxValueBytes, LargeHeaders: b.LargeHeaders}
	rest, highest, d := in.rest, int64(math.MinInt64), &c.decoder
	var r batch.Record
	for i := range int64(b.count) {
		var err error
		if rest, err = c.decode(rest, &r); err != nil || d.OffsetDelta != i || d.Overlong || !meter.Add(&r) {
			return nil
		}
		highest = max(highest, b.millisAt(d.TimeDelta))
	}
	if len(rest) > 0 {
		return nil
	}
	return meter.Finish(&batch.KafkaSection{
		Codec: b.codec, Size: in.total, BaseMillis: b.millisAt(0), HighestMillis: highest, BrokerTime: b.Rules.BrokerTime, Data: b.payload,
	})
}

// rebuild encodes the records again. The size of their native encoding decides where they are cut.
func (c *converter) rebuild(in *source) (pieces [][]byte, err error) {
	c.resetBuilder()
	var r batch.Record
	for i := range c.from.count {
		if err := in.fill(); err != nil {
			return nil, err
		}
		if in.rest, err = c.decode(in.rest, &r); err == nil {
			err = c.add(&r)
		}
		if err != nil {
			return nil, &RecordError{i, err}
		}
		if c.resultBytes > maxResultBytes {
			return nil, fmt.Errorf("the batch is %w: it would take more than %d bytes to store", ErrTooLarge, maxResultBytes)
		}
	}
	if err := in.fill(); err != nil {
		return nil, err
	}
	if len(in.rest) > 0 {
		return nil, fmt.Errorf("%w: %d bytes follow its last record", ErrInvalid, len(in.rest))
	}
	if err := c.finishPiece(); err != nil {
		return nil, err
	}
	return c.pieces, nil
}

// converter holds the state and the buffers of a conversion.
type converter struct {
	builder batch.Builder
	decoder kafkarecords.Decoder

	from          Batch
	maxValueBytes int
	pieces        [][]byte
	resultBytes   int
}

var converters = sync.Pool{New: func() any { return new(converter) }}

func (c *converter) resetBuilder() {
	b := &c.from
	options := batch.Options{MaxValue: c.maxValueBytes, LargeHeaders: b.LargeHeaders, BrokerTime: b.Rules.BrokerTime, Producer: batch.KafkaProducer()}
	if b.storedCodec() != kafkarecords.None && !b.KeepForm {
		options.Compression = batch.S2
	}
	c.builder.Reset(options)
}

// release returns c to the pool, unless it has grown beyond the batches that clients send by default.
func (c *converter) release(in *source) {
	if in.total <= 2<<20 {
		c.from, c.pieces, c.resultBytes = Batch{}, nil, 0
		c.decoder.Clear()
		converters.Put(c)
	}
}

func (c *converter) keepsForm() bool {
	return c.from.KeepForm && c.from.storedCodec() != kafkarecords.None
}

// decode sets r to the first record of section, checks it, and returns the rest.
func (c *converter) decode(section []byte, r *batch.Record) (rest []byte, err error) {
	d := &c.decoder
	if rest, err = d.Next(section); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	millis := c.from.millisAt(d.TimeDelta)
	if !batch.IsKafkaTime(millis) {
		return nil, fmt.Errorf("%w: %d is not a number of milliseconds in the years 0 to 9999", ErrTimestamp, millis)
	}
	if err := c.from.Rules.check(d.Key, millis); err != nil {
		return nil, err
	}
	if c.from.LargeHeaders && d.HeaderBytes > 0 {
		if err := CheckHeaderBytes(d.HeaderBytes, len(d.Value)); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
		}
	}
	r.SetKafka(d, millis)
	return rest, nil
}

// CheckHeaderBytes returns an error if the headers of a Kafka record are too large, given the size of its value. Large headers
// take their room from the largest value, because queues rely on the size of the largest record.
func CheckHeaderBytes(headers, value int) error {
	switch {
	case headers > record.MaxKafkaHeaderBytes:
		return fmt.Errorf("the headers of a record must have at most %d bytes, got %d", record.MaxKafkaHeaderBytes, headers)
	case headers > record.MaxHeaderBytes && value <= record.MaxValueBound && headers+value > record.MaxValueBound+record.MaxHeaderBytes:
		return fmt.Errorf("the headers and the value of a record must have at most %d bytes together, got %d",
			record.MaxValueBound+record.MaxHeaderBytes, headers+value)
	}
	return nil
}

// add adds r to the current piece. If that is full, it starts the next.
func (c *converter) add(r *batch.Record) error {
	r.Sequence = uint64(c.builder.Count() + 1)
	switch err := c.builder.Add(r); {
	case err == nil:
		return nil
	case errors.Is(err, batch.ErrFull):
		if err := c.finishPiece(); err != nil {
			return err
		}
		return c.add(r)
	case len(r.Value) > c.maxValueBytes:
		return fmt.Errorf("%w: %w", ErrTooLarge, err)
	default:
		return fmt.Errorf("%w: %w", ErrInvalid, err)
	}
}

func (c *converter) finishPiece() (err error) {
	piece := c.builder.Finish()
	if c.keepsForm() {
		piece, err = toKafkaForm(piece, c.from.storedCodec())
	}
	c.pieces, c.resultBytes = append(c.pieces, piece), c.resultBytes+len(piece)
	return err
}
