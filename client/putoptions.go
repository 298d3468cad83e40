package client

import (
	"time"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/producers"
	"github.com/quirelog/quire/internal/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// PutOption says more about a change of a [Cache] or a [Counter], or about a
// [Client.Append]. Each takes those that make sense for it and refuses the others.
type PutOption func(*put)

// put is a request whose options are being set. One that cannot be meant is refused with
// err: sent without it, the request would do more than was asked for.
type put struct {
	m   *quirev1.WriteKeyRequest
	err error
}

// TTL has the value expire after d, rounded up to a tenth of a second; after 0 it stays. A
// time that is over already is refused.
func TTL(d time.Duration) PutOption {
	return func(p *put) {
		if d < 0 {
			p.err = status.New(status.InvalidArgument, "a time to live of %v is over already", d)
			return
		}
		us := uint64(d / time.Microsecond)
		if d%time.Microsecond > 0 {
			us++
		}
		p.m.TtlUs = us
	}
}

// KeepTTL has the key keep the expiry that it has, or none. With [TTL] as well, that is the expiry of
// a key which is new: so a counter that is added to ends with its window.
func KeepTTL() PutOption { return func(p *put) { p.m.KeepTtl = true } }

// IfAbsent makes the change only if the key has no value, and is
// [github.com/quirelog/quire/status.ConditionFailed] otherwise.
func IfAbsent() PutOption { return func(p *put) { p.m.IfAbsent = true } }

// IfVersion makes the change only if the key still has the value of this version. No value
// has the empty version, which is refused: for a key without a value there is [IfAbsent].
func IfVersion(version string) PutOption {
	return func(p *put) {
		if version == "" {
			p.err = status.New(status.InvalidArgument, "an empty version is that of no value")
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
func Sequence(producer string, sequence uint64) PutOption {
	return func(p *put) {
		if producer == "" || sequence == 0 {
			p.err = status.New(status.InvalidArgument, "a producer has a name, and its sequences begin with 1")
			return
		}
		id := producers.ChosenID(xxh3.HashString128(producer).Bytes())
		p.m.Number = &quirev1.WriteNumber{Producer: id[:], Session: 1, Sequence: sequence, Floor: sequence - 1}
	}
}
