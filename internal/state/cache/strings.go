package cache

import (
	"math"
	"math/big"
	"slices"
	"strconv"
	"strings"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// This file has the operations that compute a new value from the current one. They follow Redis, whose
// commands they implement. None of them modifies its arguments.

// Value is the state of a key.
type Value struct {
	Found   bool
	Version keyindex.Version
	// Bytes may be shared and must not be modified.
	Bytes []byte
	// Sum is the value of a counter.
	Sum int64
	// Expiry is zero if the key does not expire. Written is the time at which the value was appended.
	Expiry, Written ident.Timestamp
}

// The errors of the operations in this file.
var (
	ErrNotInteger = status.NewReason(status.ReasonNotInteger, "value is not an integer or out of range")
	ErrNotFloat   = status.NewReason(status.ReasonNotFloat, "value is not a valid float")
	ErrOverflow   = status.NewReason(status.ReasonIntegerOverflow, "increment or decrement would overflow")
	ErrNotFinite  = status.NewReason(status.ReasonNotFinite, "increment would produce NaN or Infinity")
	ErrTooLong    = status.NewReason(status.ReasonValueTooLong, "the resulting value would exceed the topic's max-value-bytes")
)

// ParseInteger parses a decimal integer without a plus sign, spaces or leading zeros.
func ParseInteger(b []byte) (int64, bool) {
	if len(b) == 0 || len(b) > 20 {
		return 0, false
	}
	n, err := strconv.ParseInt(string(b), 10, 64)
	if err != nil || b[0] == '+' || len(b) > 1 && (b[0] == '0' || b[0] == '-' && b[1] == '0') {
		return 0, false
	}
	return n, true
}

// Increment returns the value plus delta, in decimal. A missing key counts as zero.
func (v *Value) Increment(delta int64) ([]byte, error) {
	n, ok := ParseInteger(v.Bytes)
	switch {
	case v.Found && !ok:
		return nil, ErrNotInteger
	case delta > 0 && n > math.MaxInt64-delta, delta < 0 && n < math.MinInt64-delta:
		return nil, ErrOverflow
	}
	return strconv.AppendInt(nil, n+delta, 10), nil
}

// Floats have a 64-bit mantissa and are printed with up to 17 decimal places, matching the long double that
// Redis uses on x86-64.
const (
	floatBits     = 64
	floatDigits   = 17
	maxExponent   = 16384
	maxFloatBytes = 512
)

func parseFloat(b []byte) (*big.Float, bool) {
	if len(b) > maxFloatBytes || len(b) == 0 {
		return nil, false
	}
	f, _, err := big.ParseFloat(string(b), 10, floatBits, big.ToNearestEven)
	return f, err == nil && !slices.Contains(b, '_')
}

func finite(f *big.Float) bool { return !f.IsInf() && f.MantExp(nil) <= maxExponent }

// IncrementFloat is like Increment for decimal fractions.
func (v *Value) IncrementFloat(by []byte) ([]byte, error) {
	sum, ok := new(big.Float).SetPrec(floatBits), true
	if v.Found {
		sum, ok = parseFloat(v.Bytes)
	}
	delta, valid := parseFloat(by)
	switch {
	case !ok || !valid:
		return nil, ErrNotFloat
	case !finite(sum) || !finite(delta) || !finite(sum.Add(sum, delta)):
		return nil, ErrNotFinite
	case sum.MantExp(nil) < -floatBits:
		return []byte("0"), nil // printing a tiny number takes time proportional to its exponent
	}
	text := strings.TrimRight(strings.TrimRight(sum.Text('f', floatDigits), "0"), ".")
	if text == "-0" {
		text = "0"
	}
	return []byte(text), nil
}

// SetRange returns the value with part written at offset, padded with zero bytes if the value is shorter.
// offset must not be negative.
func (v *Value) SetRange(offset int64, part []byte, maxBytes int) ([]byte, error) {
	if offset > int64(maxBytes-len(part)) {
		return nil, ErrTooLong
	}
	b := make([]byte, max(len(v.Bytes), int(offset)+len(part)))
	copy(b, v.Bytes)
	copy(b[offset:], part)
	return b, nil
}
