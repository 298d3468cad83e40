package redis

import (
	"bytes"
	"math"
	"strings"

	"github.com/quirelog/quire/internal/base/ident"
)

// timeUnit describes how to interpret a command's time argument.
type timeUnit struct {
	// us is the length of the unit in microseconds.
	us int64
	// absolute selects Unix time instead of a duration from now.
	absolute bool
}

var (
	seconds   = timeUnit{us: 1_000_000}
	millis    = timeUnit{us: 1_000}
	atSeconds = timeUnit{us: 1_000_000, absolute: true}
	atMillis  = timeUnit{us: 1_000, absolute: true}
)

// lastExpiryMillis is the last second of the year 9999. JSON cannot represent later years, and the leader
// may round an expiry up by a fraction of a second.
const lastExpiryMillis = 253_402_300_799_000

// at returns the expiry that n units mean now. Times in the past become the earliest expiry, and times
// after lastExpiryMillis become that. Like Redis, it reports false if the milliseconds overflow 64 bits.
func (u timeUnit) at(n int64, now ident.Timestamp) (ident.Timestamp, bool) {
	perMilli := u.us / 1_000
	if n > math.MaxInt64/perMilli || n < math.MinInt64/perMilli {
		return 0, false
	}
	ms, base := n*perMilli, int64(now)
	if u.absolute {
		base = 0
	}
	if ms > math.MaxInt64-base/1_000 {
		return 0, false
	}
	us := base + min(max(ms, -lastExpiryMillis), lastExpiryMillis)*1_000
	return ident.Timestamp(min(max(us, 1), lastExpiryMillis*1_000)), true
}

// setExpiry parses the argument of an option such as EX, which must be positive, and returns the expiry time.
// On failure it writes the error reply.
func setExpiry(o *op, v *value, u timeUnit, arg []byte) (at ident.Timestamp, ok bool) {
	n, ok := integer(arg)
	if !ok {
		o.out.fail(errInteger)
		return 0, false
	}
	if n > 0 {
		at, ok = u.at(n, v.now())
	}
	if n <= 0 || !ok {
		o.out.fail("ERR invalid expire time in '" + o.name() + "' command")
		return 0, false
	}
	return at, true
}

// expire returns the handler of EXPIRE, PEXPIRE, EXPIREAT or PEXPIREAT.
func expire(u timeUnit) func(*op, *value) {
	return func(o *op, v *value) {
		nx, xx, gt, lt, fault := expireFlags(o.args[3:])
		if fault != "" {
			o.out.fail(fault)
			return
		}
		n, ok := integer(o.args[2])
		if !ok {
			o.out.fail(errInteger)
			return
		}
		at, ok := u.at(n, v.now())
		if !ok {
			o.out.fail("ERR invalid expire time in '" + o.name() + "' command")
			return
		}
		// For GT and LT, a key without an expiry counts as having an infinite one.
		is := func(later, before bool) bool {
			switch {
			case later && (v.expiry == 0 || at <= v.expiry):
				return false
			case before && v.expiry != 0 && at >= v.expiry:
				return false
			}
			return true
		}
		if v.stream {
			o.out.fail(errStreamTTL)
			return
		}
		if !v.found || nx && v.expiry != 0 || xx && v.expiry == 0 || !is(gt, lt) {
			o.out.int(0)
			return
		}
		v.expire(at)
		o.out.int(1)
	}
}

func expireFlags(options [][]byte) (nx, xx, gt, lt bool, fault string) {
	for _, option := range options {
		switch strings.ToLower(string(option)) {
		case "nx":
			nx = true
		case "xx":
			xx = true
		case "gt":
			gt = true
		case "lt":
			lt = true
		default:
			return nx, xx, gt, lt, "ERR Unsupported option " + string(option)
		}
	}
	switch {
	case nx && (xx || gt || lt):
		fault = errExpiryMode
	case gt && lt:
		fault = errGTandLT
	}
	return nx, xx, gt, lt, fault
}

// ttl returns the handler of TTL, PTTL, EXPIRETIME or PEXPIRETIME.
func ttl(u timeUnit) func(*op, *value) {
	return func(o *op, v *value) {
		switch {
		case v.stream:
			o.out.int(-1)
			return
		case !v.found:
			o.out.int(-2)
			return
		case v.expiry == 0:
			o.out.int(-1)
			return
		}
		left := int64(v.expiry)
		if !u.absolute {
			left = max(left-int64(v.now()), 0)
		}
		if u.us == seconds.us {
			left += u.us / 2 // rounded, as Redis does
		}
		o.out.int(left / u.us)
	}
}

func persist(o *op, v *value) {
	had := v.found && v.expiry != 0
	if had {
		v.expire(0)
	}
	o.out.bool(had)
}

// unitOf returns the time unit of the option EX, PX, EXAT or PXAT.
func unitOf(option []byte) (u timeUnit, ok bool) {
	for name, u := range map[string]timeUnit{"ex": seconds, "px": millis, "exat": atSeconds, "pxat": atMillis} {
		if bytes.EqualFold(option, []byte(name)) {
			return u, true
		}
	}
	return u, false
}
