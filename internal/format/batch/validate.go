package batch

import (
	"errors"
	"fmt"
	"sync"
	"unicode/utf8"

	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// Limits holds the options for [Validate].
type Limits struct {
	// Kind is the kind that the batch must have. Only the broker may append another kind than Data.
	Kind Kind
	// MaxValue is the maximum size of a value. Zero means record.MaxValue.
	MaxValue int
	// LargeHeaders raises the limit of a record's headers to MaxStoredHeaderBytes, and KafkaForm permits that form.
	LargeHeaders, KafkaForm bool
	// Thinned permits a thinned batch, with which an import or a restore keeps the offsets of its source.
	Thinned bool
	// BrokerTime permits Header.BrokerTime.
	BrokerTime bool
	// Keyed requires every record to have a key.
	Keyed bool
	// Span, if not nil, is extended to cover the positions of all keys. It should start as an invalid (empty)
	// range, and stays so if no record has a key.
	Span *keyspace.KeyRange
	// Each, if not nil, is called for every record in order. The View is valid only during the call.
	Each func(*View)
}

// readers pools Readers to reuse their decompression buffers.
var readers = sync.Pool{New: func() any { return new(Reader) }}

// Validate fully checks a producer's batch before the broker appends it: the checksums, the compressed and
// uncompressed sizes, the record count, each record's limits, and the absence of trailing bytes. A Reader can
// always read a batch that passes to its end. The caller must use lim.Span to check that the keys belong to the
// target range.
func Validate(b []byte, lim Limits) (Header, error) {
	h, err := Check(b)
	if err != nil {
		return Header{}, err
	}
	if h.Kind != lim.Kind || h.Sparse {
		return Header{}, fmt.Errorf("%w: producers may write only non-sparse data batches", ErrKind)
	}
	if h.Compression == KafkaForm && !lim.KafkaForm || h.Thinned && !lim.Thinned || h.BrokerTime && !lim.BrokerTime {
		return Header{}, fmt.Errorf("%w: producers may write only version %d", ErrVersion, Version)
	}
	if lim.MaxValue <= 0 {
		lim.MaxValue = record.MaxValue
	}
	r := readers.Get().(*Reader)
	defer func() {
		r.Clear()
		readers.Put(r)
	}()
	if err := r.open(h, b); err != nil {
		return Header{}, err
	}
	r.expand(true) // a failure ends the loop
	for r.Next() {
		v := &r.view
		if err := v.checkLimits(&lim); err != nil {
			return Header{}, recordError(h.Records()-r.left, h.Records(), err)
		}
		if lim.Span != nil && v.Key != nil {
			*lim.Span = lim.Span.With(keyspace.PositionOf(v.Key))
		}
		if lim.Each != nil {
			lim.Each(v)
		}
	}
	if r.err != nil {
		return Header{}, r.err
	}
	return h, nil
}

// recordError wraps err with the record's number, and adds a status code if the producer can fix the record.
func recordError(i, n int, err error) error {
	switch {
	case errors.Is(err, ErrRecordTooLarge):
		return status.New(status.RecordTooLarge, "record %d of %d: %w", i, n, err)
	case errors.Is(err, ErrHeaderName):
		return status.New(status.InvalidArgument, "record %d of %d: %w", i, n, err)
	}
	return fmt.Errorf("record %d of %d: %w", i, n, err)
}

// checkLimits validates one record against lim and the fixed limits.
func (v *View) checkLimits(lim *Limits) error {
	switch {
	case v.Kind == Checkpoint:
		return fmt.Errorf("%w: producers may not write checkpoint records", ErrKind)
	case lim.Keyed && v.Key == nil:
		return ErrNoKey
	case len(v.Key) > record.MaxKey:
		return fmt.Errorf("%w: key has %d bytes, maximum is %d", ErrRecordTooLarge, len(v.Key), record.MaxKey)
	case len(v.Value) > lim.MaxValue:
		return fmt.Errorf("%w: value has %d bytes, maximum is %d", ErrRecordTooLarge, len(v.Value), lim.MaxValue)
	case v.numHeaders > record.MaxHeaders:
		return fmt.Errorf("%w: record has %d headers, maximum is %d", ErrRecordTooLarge, v.numHeaders, record.MaxHeaders)
	case v.headerBytes > maxHeaderBytes(lim.LargeHeaders):
		return fmt.Errorf("%w: headers have %d bytes, maximum is %d",
			ErrRecordTooLarge, v.headerBytes, maxHeaderBytes(lim.LargeHeaders))
	}
	if v.numHeaders > 0 {
		return v.checkNames()
	}
	return nil
}

// checkNames rejects header names that are not valid UTF-8. Records that are already stored are not checked.
func (v *View) checkNames() error {
	for name := range v.Headers() {
		if !utf8.Valid(name) {
			return badName(string(name))
		}
	}
	return nil
}
