package redis

import (
	"math"
	"math/big"
	"strconv"
	"strings"

	"github.com/quirelog/quire/internal/base/ident"
)

// value is the working copy of a string key to which a batch of commands is applied in order.
type value struct {
	found bool
	// bytes may be shared and must not be modified in place.
	bytes []byte
	// expiry is zero if the key does not expire.
	expiry ident.Timestamp
	// stream is set if the key holds a stream instead of a string.
	stream bool
	// at caches the time from clock, so that all commands of a batch see the same time.
	clock Broker
	at    ident.Timestamp
	// changed is set if the value must be written back.
	changed bool
}

func (v *value) now() ident.Timestamp {
	if v.at == 0 {
		v.at = v.clock.Now()
	}
	return v.at
}

// set replaces the value and keeps the expiry.
func (v *value) set(b []byte) { v.found, v.bytes, v.changed = true, b, true }

// expire sets the expiry. Zero clears it, and a time that has passed deletes the key.
func (v *value) expire(at ident.Timestamp) {
	if at != 0 && at <= v.now() {
		v.remove()
		return
	}
	v.expiry, v.changed = at, true
}

func (v *value) remove() {
	if v.found {
		*v = value{clock: v.clock, at: v.at, stream: v.stream, changed: true}
	}
}

// Error replies. Their text follows Redis, because clients and their tests match on it.
const (
	errSyntax     = "ERR syntax error"
	errInteger    = "ERR value is not an integer or out of range"
	errFloat      = "ERR value is not a valid float"
	errOverflow   = "ERR increment or decrement would overflow"
	errOffset     = "ERR offset is out of range"
	errTooLong    = "ERR string exceeds maximum allowed size (proto-max-bulk-len)"
	errWrongType  = "WRONGTYPE Operation against a key holding the wrong kind of value"
	errNotFinite  = "ERR increment would produce NaN or Infinity"
	errDecrement  = "ERR decrement would overflow"
	errStreamTTL  = "ERR expiry is not supported for streams"
	errExpiryMode = "ERR NX and XX, GT or LT options at the same time are not compatible"
	errGTandLT    = "ERR GT and LT options at the same time are not compatible"
)

// integer parses a decimal integer as strictly as Redis does: no plus sign, spaces or leading zeros.
func integer(b []byte) (int64, bool) {
	if len(b) == 0 || len(b) > 20 {
		return 0, false
	}
	n, err := strconv.ParseInt(string(b), 10, 64)
	if err != nil || b[0] == '+' || len(b) > 1 && (b[0] == '0' || b[0] == '-' && b[1] == '0') {
		return 0, false
	}
	return n, true
}

// add implements INCR, DECR, INCRBY and DECRBY.
func (v *value) add(delta int64, out *reply) {
	n := int64(0)
	if v.found {
		var ok bool
		if n, ok = integer(v.bytes); !ok {
			out.fail(errInteger)
			return
		}
	}
	if delta > 0 && n > math.MaxInt64-delta || delta < 0 && n < math.MinInt64-delta {
		out.fail(errOverflow)
		return
	}
	n += delta
	v.set(strconv.AppendInt(nil, n, 10))
	out.int(n)
}

// Floats have a 64-bit mantissa and are printed with up to 17 decimal places, matching the long double that
// Redis uses on x86-64.
const (
	floatBits   = 64
	floatDigits = 17
	maxExponent = 16384
)

func float(b []byte) (*big.Float, bool) {
	if len(b) > 512 || len(b) == 0 {
		return nil, false
	}
	f, _, err := big.ParseFloat(string(b), 10, floatBits, big.ToNearestEven)
	return f, err == nil && !strings.ContainsAny(string(b), "_")
}

func finite(f *big.Float) bool { return !f.IsInf() && f.MantExp(nil) <= maxExponent }

// addFloat implements INCRBYFLOAT.
func (v *value) addFloat(by []byte, out *reply) {
	sum := new(big.Float).SetPrec(floatBits)
	if v.found {
		var ok bool
		if sum, ok = float(v.bytes); !ok {
			out.fail(errFloat)
			return
		}
	}
	delta, ok := float(by)
	if !ok {
		out.fail(errFloat)
		return
	}
	if !finite(sum) || !finite(delta) || !finite(sum.Add(sum, delta)) {
		out.fail(errNotFinite)
		return
	}
	text := sum.Text('f', floatDigits)
	if strings.Contains(text, ".") {
		text = strings.TrimRight(strings.TrimRight(text, "0"), ".")
	}
	if text == "-0" {
		text = "0"
	}
	v.set([]byte(text))
	out.text(text)
}

// setRange overwrites the value at offset with part, padding with zero bytes if the value is shorter than
// offset.
func (v *value) setRange(offset int64, part []byte, most int, out *reply) {
	switch {
	case offset < 0:
		out.fail(errOffset)
		return
	case len(part) == 0:
		out.int(int64(len(v.bytes)))
		return
	case offset > int64(most-len(part)):
		out.fail(errTooLong)
		return
	}
	b := make([]byte, max(len(v.bytes), int(offset)+len(part)))
	copy(b, v.bytes)
	copy(b[offset:], part)
	v.set(b)
	out.int(int64(len(b)))
}

// slice returns the bytes of b between two inclusive indexes, as GETRANGE does. Negative indexes count from the
// end.
func slice(b []byte, from, to int64) []byte {
	n := int64(len(b))
	if from < 0 && to < 0 && from > to {
		return nil
	}
	if from < 0 {
		from = max(n+from, 0)
	}
	if to < 0 {
		to = max(n+to, 0)
	}
	if to = min(to, n-1); from > to || n == 0 {
		return nil
	}
	return b[from : to+1]
}
