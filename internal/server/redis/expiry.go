package redis

import (
	"bytes"
	"math"
	"strings"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/server/api"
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

// at converts a time argument of n units to an expiry timestamp. Times in the past are clamped to the earliest
// expiry, and times too far ahead to lastExpiryMillis. Like Redis, it reports false if the milliseconds
// overflow 64 bits.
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

// parseExpiry sets the expiry of w from the argument of an option such as EX, which must be positive.
func parseExpiry(o *op, w *api.KeyWrite, u timeUnit, arg []byte) (fault string) {
	n, ok := integer(arg)
	switch {
	case !ok:
		return errInteger
	case n <= 0:
		return expiryError(o)
	}
	return u.setExpiry(o, w, n)
}

func expiryError(o *op) string {
	return "ERR invalid expire time in '" + o.call.command.name + "' command"
}

// setExpiry sets the expiry of w from a time argument of n units, which is either a duration or a Unix time. A
// duration is measured by the clock of the range's leader.
func (u timeUnit) setExpiry(o *op, w *api.KeyWrite, n int64) (fault string) {
	now := o.call.now()
	at, ok := u.at(n, now)
	switch {
	case !ok:
		return expiryError(o)
	case u.absolute || at == lastExpiryMillis*1_000:
		w.Expiry.At = at
	case at <= now:
		w.Expiry.At = 1
	default:
		w.Expiry.TTL = api.TTL(at - now)
	}
	return ""
}

// parseExpire returns the parser of EXPIRE, PEXPIRE, EXPIREAT or PEXPIREAT.
func parseExpire(u timeUnit) parser {
	return func(o *op, w *api.KeyWrite) (fault string) {
		if w.If, fault = expireFlags(o.args[3:]); fault != "" {
			return fault
		}
		n, ok := integer(o.args[2])
		if !ok {
			return errInteger
		}
		w.Change, w.If = api.KeyTouch, w.If|api.IfExists
		return u.setExpiry(o, w, n)
	}
}

func replyExpire(o *op, out *api.KeyOutcome) {
	if o.stream {
		o.call.reply.fail(errStreamTTL)
		return
	}
	replyApplied(o, out)
}

func expireFlags(options [][]byte) (set api.KeyCondition, fault string) {
	for _, option := range options {
		switch strings.ToLower(string(option)) {
		case "nx":
			set |= api.IfPersistent
		case "xx":
			set |= api.IfExpires
		case "gt":
			set |= api.IfLater
		case "lt":
			set |= api.IfEarlier
		default:
			return set, "ERR Unsupported option " + string(option)
		}
	}
	switch {
	case set&api.IfPersistent != 0 && set != api.IfPersistent:
		fault = errExpiryMode
	case set&api.IfLater != 0 && set&api.IfEarlier != 0:
		fault = errGTandLT
	}
	return set, fault
}

// replyTTL returns the reply function of TTL, PTTL, EXPIRETIME or PEXPIRETIME.
func replyTTL(u timeUnit) func(*op, *api.KeyOutcome) {
	return func(o *op, out *api.KeyOutcome) {
		switch left := int64(out.Expiry); {
		case !out.Existed && !o.stream:
			o.call.reply.int(-2)
		case left == 0:
			o.call.reply.int(-1)
		default:
			if !u.absolute {
				left = max(left-int64(o.call.now()), 0)
			}
			if u.us == seconds.us {
				left += u.us / 2 // rounded, as Redis does
			}
			o.call.reply.int(left / u.us)
		}
	}
}

func parsePersist(_ *op, w *api.KeyWrite) string {
	w.Change, w.If = api.KeyTouch, api.IfExists|api.IfExpires
	return ""
}

// unitOf returns the time unit of the option EX, PX, EXAT or PXAT.
func unitOf(option []byte) (u timeUnit, ok bool) {
	switch {
	case bytes.EqualFold(option, []byte("ex")):
		return seconds, true
	case bytes.EqualFold(option, []byte("px")):
		return millis, true
	case bytes.EqualFold(option, []byte("exat")):
		return atSeconds, true
	case bytes.EqualFold(option, []byte("pxat")):
		return atMillis, true
	}
	return u, false
}
