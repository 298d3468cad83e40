package client

import (
	"time"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/producers"
	"github.com/quirelog/quire/status"
)

// WriteOption configures a write to a [Cache] or [Counter], or a [Client.AppendIf]. A method returns an error for
// options that do not apply to it.
type WriteOption func(*put)

// put is the request that each WriteOption modifies. An invalid option sets err and fails the call, because
// ignoring it would make the write do more than the caller intended.
type put struct {
	m   *quirev1.WriteKeyRequest
	err error
}

// TTL makes the value expire after d, rounded up to 100 milliseconds. Zero means no expiry, and a negative d is
// an error.
func TTL(d time.Duration) WriteOption {
	return func(p *put) {
		if d < 0 {
			p.err = status.New(status.InvalidArgument, "TTL must not be negative, got %v", d)
			return
		}
		us := uint64(d / time.Microsecond)
		if d%time.Microsecond > 0 {
			us++
		}
		p.m.TtlUs = us
	}
}

// KeepTTL preserves the key's current expiry, or lack of one. If [TTL] is also given, it applies only when the
// key is new. Use both for a counter that expires at the end of a fixed window.
func KeepTTL() WriteOption { return func(p *put) { p.m.KeepTtl = true } }

// IfAbsent applies the write only if the key has no value. Otherwise the write fails with
// [github.com/quirelog/quire/status.ConditionFailed].
func IfAbsent() WriteOption { return func(p *put) { p.m.IfAbsent = true } }

// IfVersion applies the write only if the key's current version is the given one. Otherwise the write fails
// with [status.ConditionFailed]. An empty version is an error; use [IfAbsent] for a key without a value.
func IfVersion(version string) WriteOption {
	return func(p *put) {
		if version == "" {
			p.err = status.New(status.InvalidArgument, "IfVersion requires a non-empty version: use IfAbsent for a key without a value")
			return
		}
		p.m.IfVersion = version
	}
}

// Sequence makes a write idempotent by its position in a program's ordered stream of writes. Sequences
// start at 1 and must rise: a write whose sequence is not above the producer's last one is treated as a
// duplicate and changes nothing. A range keeps 65,536 producers, each for 7 days after its last write.
//
// For writes that arrive in any order, such as the jobs of a queue, use [MessageID].
func Sequence(producer string, sequence uint64) WriteOption {
	return func(p *put) {
		if producer == "" || sequence == 0 {
			p.err = status.New(status.InvalidArgument, "Sequence requires a producer name and a sequence of at least 1, got %q and %d", producer, sequence)
			return
		}
		id := producers.NamedID(xxh3.HashString128(producer).Bytes())
		p.m.Number = &quirev1.WriteNumber{Producer: id[:], Session: 1, Sequence: sequence, Floor: sequence - 1}
	}
}
