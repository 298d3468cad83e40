package keyindex

import (
	"math"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
)

// expiryStep is the granularity of expiry times. Before a key is reported as expired, the log must contain a
// record with a later append time, so a read can force an append. Rounding limits those appends to ten per
// second.
const expiryStep = ident.Timestamp(100 * time.Millisecond / time.Microsecond)

// ExpiryOf returns the time at which a record's expiry takes effect, which is the requested time rounded up to
// a multiple of 100 ms. Zero, for no expiry, stays zero.
func ExpiryOf(t ident.Timestamp) ident.Timestamp {
	if t <= 0 {
		return min(t, 0) // no expiry, or one before 1970
	}
	if t > math.MaxInt64-expiryStep {
		return math.MaxInt64
	}
	return (t + expiryStep - 1) / expiryStep * expiryStep
}

// LastExpiry returns a log time after which no committed key is left to expire.
func (x *Index) LastExpiry() ident.Timestamp { return ExpiryOf(x.lastExpiry) }

// Expired reports whether the entry has expired at the given log time.
func (e *Entry) Expired(at ident.Timestamp) bool {
	return e.Expiry != 0 && e.Expiry <= at && ExpiryOf(e.Expiry) <= at
}

// Live reports whether the entry is neither deleted nor expired at the given log time.
func (e *Entry) Live(at ident.Timestamp) bool { return e.Size > 0 && !e.Expired(at) }
