package outbox

import (
	"encoding/binary"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/varint"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/record"
)

// The flags of an encoded effect. They follow the three bits of its kind.
const (
	flagKey = 1 << (iota + 3)
	flagHeaders
	flagTime
	flagDelta
	flagTTL
	flagNotBefore
	flagExpires
	flagKeepTTL
	flagTombstone
	flagIfAbsent
	flagIfVersion
	flagPosition
	flagsEnd
	kindMask = flagKey - 1
)

func flagIf(set bool, flag uint64) uint64 {
	if set {
		return flag
	}
	return 0
}

// appendEffect appends the encoding of an effect without its topic.
func appendEffect(b []byte, e *Effect) []byte {
	flags := uint64(e.Kind) | flagIf(e.Key != nil, flagKey) | flagIf(len(e.Headers) > 0, flagHeaders) |
		flagIf(e.Time != 0, flagTime) | flagIf(e.Delta != 0, flagDelta) | flagIf(e.Expiry.TTL != 0, flagTTL) |
		flagIf(e.NotBefore != 0, flagNotBefore) | flagIf(e.Expiry.At != 0, flagExpires) | flagIf(e.Expiry.Keep, flagKeepTTL) |
		flagIf(e.Tombstone, flagTombstone) | flagIf(e.IfAbsent, flagIfAbsent) | flagIf(e.IfVersion != "", flagIfVersion) |
		flagIf(e.Placed, flagPosition)
	b = binary.AppendUvarint(b, flags)
	if e.Key != nil {
		b = appendBytes(b, e.Key)
	}
	b = appendBytes(b, e.Value)
	if len(e.Headers) > 0 {
		b = binary.AppendUvarint(b, uint64(len(e.Headers)))
		for _, h := range e.Headers {
			b = appendBytes(appendBytes(b, h.Key), h.Value)
		}
	}
	for _, n := range [...]int64{int64(e.Time), e.Delta, int64(e.Expiry.TTL.Duration()), int64(e.NotBefore), int64(e.Expiry.At)} {
		if n != 0 {
			b = varint.AppendDifference(b, uint64(n), 0)
		}
	}
	if e.IfVersion != "" {
		b = appendBytes(b, e.IfVersion)
	}
	if e.Placed {
		b = binary.AppendUvarint(b, uint64(e.Position))
	}
	return b
}

// takeEffect decodes the result of appendEffect. The caller must check in.Bad, and then validate the effect.
func takeEffect(in *varint.Scanner, topic Target) Effect {
	flags := in.Uvarint()
	if flags >= flagsEnd {
		fail(in)
	}
	e := Effect{Kind: Kind(flags & kindMask), Topic: topic, Tombstone: flags&flagTombstone != 0}
	e.Expiry.Keep, e.IfAbsent = flags&flagKeepTTL != 0, flags&flagIfAbsent != 0
	if flags&flagKey != 0 {
		e.Key = in.Take(in.Uvarint())
	}
	e.Value = takeBytes(in)
	if flags&flagHeaders != 0 {
		for range takeCount(in, record.MaxHeaders) {
			e.Headers = append(e.Headers, record.Header{Key: string(takeBytes(in)), Value: takeBytes(in)})
		}
	}
	number := func(flag uint64) int64 {
		if flags&flag == 0 {
			return 0
		}
		return int64(in.Difference(0))
	}
	e.Time, e.Delta, e.Expiry.TTL = ident.Timestamp(number(flagTime)), number(flagDelta), keyindex.TTLOf(time.Duration(number(flagTTL)))
	e.NotBefore, e.Expiry.At = ident.Timestamp(number(flagNotBefore)), ident.Timestamp(number(flagExpires))
	if flags&flagIfVersion != 0 {
		e.IfVersion = string(takeBytes(in))
	}
	if e.Placed = flags&flagPosition != 0; e.Placed {
		e.Position = ident.Position(in.Uvarint())
	}
	return e
}

func appendBytes[T string | []byte](b []byte, s T) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

// takeBytes decodes the result of appendBytes. It returns nil for an empty string.
func takeBytes(in *varint.Scanner) []byte {
	if b := in.Take(in.Uvarint()); len(b) > 0 {
		return b
	}
	return nil
}

// takeCount decodes the length of a list whose elements take at least one byte each.
func takeCount(in *varint.Scanner, limit int) int {
	n := in.Uvarint()
	if n > uint64(min(limit, len(in.Rest))) {
		fail(in)
		return 0
	}
	return int(n)
}

func fail(in *varint.Scanner) { in.Rest, in.Bad = nil, true }
