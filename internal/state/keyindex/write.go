package keyindex

import (
	"math"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
)

// Condition makes a write depend on the version of a key, as a client states it. The zero value always holds. A client
// may set only one of the fields.
type Condition struct {
	// IfAbsent requires that the key has no value. For an append to a log, it requires that the log has no record with
	// the key, not even a tombstone or an expired one.
	IfAbsent bool
	// IfVersion requires that the key's value, or for an append its newest record, has this version.
	IfVersion string
}

// Conditional reports whether either condition is set.
func (c Condition) Conditional() bool { return c.IfAbsent || c.IfVersion != "" }

// Expiry determines when a value that is written expires. The zero value means never.
type Expiry struct {
	// TTL is measured from the time at which the leader applies the write.
	TTL TTL
	// At, if not zero, is an absolute time that takes precedence over TTL.
	At ident.Timestamp
	// Keep leaves the expiry of an existing key unchanged, so that TTL applies only to a new key.
	Keep bool
}

// lastExpiry is the end of the year 9999, the latest time that RFC 3339 can represent.
const lastExpiry = 253_402_300_799_999_000

// After returns the expiry time of a new key that is written at the given time, or zero for none.
func (e Expiry) After(written ident.Timestamp) ident.Timestamp {
	if e.TTL <= 0 || e.At != 0 {
		return min(e.At, lastExpiry)
	}
	return min(written+ident.Timestamp(min(e.TTL, lastExpiry)), lastExpiry)
}

// TTL is a time to live in microseconds. It is not a time.Duration, because Redis allows longer ones.
type TTL int64

// MaxDurationTTL is the longest TTL that a time.Duration holds, about 292 years. It leaves room for a leader of an
// older release, which overflows when it rounds up the largest duration.
const MaxDurationTTL = TTL(math.MaxInt64/time.Microsecond) - 1

// TTLOf converts a duration, up to MaxDurationTTL. It rounds away from zero, because zero means no expiry.
func TTLOf(d time.Duration) TTL {
	ttl := TTL(d / time.Microsecond)
	if rest := d % time.Microsecond; rest > 0 {
		ttl++
	} else if rest < 0 {
		ttl--
	}
	return ttl.clamp()
}

// Duration converts t, up to MaxDurationTTL.
func (t TTL) Duration() time.Duration { return time.Duration(t.clamp()) * time.Microsecond }

func (t TTL) clamp() TTL { return max(min(t, MaxDurationTTL), -MaxDurationTTL) }
