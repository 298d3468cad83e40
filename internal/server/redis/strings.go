package redis

import (
	"bytes"
	"math"

	"github.com/quirelog/quire/internal/server/api"
)

// This file translates the string commands. A parse function turns the arguments into a key operation, which is
// a get unless it is changed, or returns an error reply. A respond function turns the outcome into the reply.

// Error replies. Their text follows Redis, because clients and their tests match on it.
const (
	errSyntax     = "ERR syntax error"
	errInteger    = "ERR value is not an integer or out of range"
	errOffset     = "ERR offset is out of range"
	errTooLong    = "ERR string exceeds maximum allowed size (proto-max-bulk-len)"
	errWrongType  = "WRONGTYPE Operation against a key holding the wrong kind of value"
	errDecrement  = "ERR decrement would overflow"
	errStreamTTL  = "ERR expiry is not supported for streams"
	errExpiryMode = "ERR NX and XX, GT or LT options at the same time are not compatible"
	errGTandLT    = "ERR GT and LT options at the same time are not compatible"
)

// integer parses a decimal integer as strictly as Redis does.
func integer(b []byte) (int64, bool) { return api.ParseInteger(b) }

// stringCommands returns the commands that the key pipeline executes.
func stringCommands() []command {
	return []command{
		singleKey("get", 2, reads, nil, replyValue),
		singleKey("set", -3, writes, parseSet, replyOK).acceptingAnyType(),
		singleKey("setnx", 3, writes, parseSetNX, replyApplied).acceptingAnyType(),
		singleKey("setex", 4, writes, parseSetEX(seconds), replyOK).acceptingAnyType(),
		singleKey("psetex", 4, writes, parseSetEX(millis), replyOK).acceptingAnyType(),
		singleKey("getset", 3, writes, parseGetSet, replyValue),
		singleKey("getdel", 2, writes, parseGetDel, replyValue),
		singleKey("getex", -2, writes, parseGetEX, replyValue),
		singleKey("append", 3, writes, withValue(api.KeyAppend), replyNewLength),
		singleKey("strlen", 2, reads, nil, replyLength),
		singleKey("getrange", 4, reads, parseGetRange, replyRange),
		singleKey("substr", 4, reads, parseGetRange, replyRange),
		singleKey("setrange", 4, writes, parseSetRange, replyNewLength),
		singleKey("incr", 2, writes, parseIncr(1), replyInteger),
		singleKey("decr", 2, writes, parseIncr(-1), replyInteger),
		singleKey("incrby", 3, writes, parseIncr(1), replyInteger),
		singleKey("decrby", 3, writes, parseIncr(-1), replyInteger),
		singleKey("incrbyfloat", 3, writes, withValue(api.KeyIncrementFloat), replyFloat),
		singleKey("expire", -3, writes, parseExpire(seconds), replyExpire).acceptingAnyType(),
		singleKey("pexpire", -3, writes, parseExpire(millis), replyExpire).acceptingAnyType(),
		singleKey("expireat", -3, writes, parseExpire(atSeconds), replyExpire).acceptingAnyType(),
		singleKey("pexpireat", -3, writes, parseExpire(atMillis), replyExpire).acceptingAnyType(),
		singleKey("ttl", 2, reads, nil, replyTTL(seconds)).acceptingAnyType(),
		singleKey("pttl", 2, reads, nil, replyTTL(millis)).acceptingAnyType(),
		singleKey("expiretime", 2, reads, nil, replyTTL(atSeconds)).acceptingAnyType(),
		singleKey("pexpiretime", 2, reads, nil, replyTTL(atMillis)).acceptingAnyType(),
		singleKey("persist", 2, writes, parsePersist, replyApplied).acceptingAnyType(),
		multiKey("mget", -2, reads, 1, nil, replyElement, joinArray).ignoringStreams(),
		multiKey("mset", -3, writes, 2, withValue(api.KeyPut), countApplied, joinOK),
		multiKey("del", -2, writes, 1, parseDel, countApplied, joinSum).onTypeOnly(),
		multiKey("unlink", -2, writes, 1, parseDel, countApplied, joinSum).onTypeOnly(),
		multiKey("exists", -2, reads, 1, nil, countExisting, joinSum).onTypeOnly(),
		singleKey("type", 2, reads, nil, replyType).onTypeOnly(),
	}
}

// withValue returns the parser of a command whose only argument after the key is the operation's value.
func withValue(change api.KeyChange) parser {
	return func(o *op, w *api.KeyWrite) string {
		w.Change, w.Value = change, o.args[2]
		return ""
	}
}

// setOptions holds the parsed options of SET.
type setOptions struct {
	nx, xx, get, keep bool
	unit              timeUnit
	expiry            []byte // nil if no expiry was given
}

func parseSetOptions(options [][]byte) (s setOptions, ok bool) {
	for i := 0; i < len(options); i++ {
		option := options[i]
		switch u, expires := unitOf(option); {
		case expires && (s.expiry == nil || s.unit == u) && !s.keep && i+1 < len(options):
			i++
			s.unit, s.expiry = u, options[i]
		case bytes.EqualFold(option, []byte("nx")) && !s.xx:
			s.nx = true
		case bytes.EqualFold(option, []byte("xx")) && !s.nx:
			s.xx = true
		case bytes.EqualFold(option, []byte("get")):
			s.get = true
		case bytes.EqualFold(option, []byte("keepttl")) && s.expiry == nil:
			s.keep = true
		default:
			return s, false
		}
	}
	return s, true
}

func parseSet(o *op, w *api.KeyWrite) string {
	s, ok := parseSetOptions(o.args[3:])
	if !ok {
		return errSyntax
	}
	w.Change, w.Value, w.IfAbsent, w.Expiry.Keep, w.ReturnOld = api.KeyPut, o.args[2], s.nx, s.keep, s.get
	if s.xx {
		w.If = api.IfExists
	}
	if s.get {
		o.respond = replyValue
	}
	if s.expiry != nil {
		return parseExpiry(o, w, s.unit, s.expiry)
	}
	return ""
}

func parseSetNX(o *op, w *api.KeyWrite) string {
	w.Change, w.Value, w.IfAbsent = api.KeyPut, o.args[2], true
	return ""
}

func parseSetEX(u timeUnit) parser {
	return func(o *op, w *api.KeyWrite) string {
		w.Change, w.Value = api.KeyPut, o.args[3]
		return parseExpiry(o, w, u, o.args[2])
	}
}

func parseGetSet(o *op, w *api.KeyWrite) string {
	w.Change, w.Value, w.ReturnOld = api.KeyPut, o.args[2], true
	return ""
}

func parseDel(_ *op, w *api.KeyWrite) string {
	w.Change, w.If = api.KeyDelete, api.IfExists
	return ""
}

func parseGetDel(o *op, w *api.KeyWrite) string {
	w.ReturnOld = true
	return parseDel(o, w)
}

func parseGetEX(o *op, w *api.KeyWrite) string {
	var unit timeUnit
	var expiry []byte
	persist := false
	for options := o.args[2:]; len(options) > 0; options = options[1:] {
		switch u, expires := unitOf(options[0]); {
		case bytes.EqualFold(options[0], []byte("persist")) && expiry == nil:
			persist = true
		case expires && (expiry == nil || unit == u) && !persist && len(options) > 1:
			options = options[1:]
			unit, expiry = u, options[0]
		default:
			return errSyntax
		}
	}
	if w.ReturnOld = true; persist {
		return parsePersist(o, w)
	}
	if expiry == nil {
		return ""
	}
	fault := parseExpiry(o, w, unit, expiry)
	if fault == "" {
		w.Change, w.If = api.KeyTouch, api.IfExists
		return ""
	}
	// As in Redis, report an invalid expiry time only if the key exists.
	o.respond = func(o *op, out *api.KeyOutcome) {
		if out.Existed {
			o.call.reply.fail(fault)
		} else {
			o.call.reply.null()
		}
	}
	return ""
}

func parseGetRange(o *op, _ *api.KeyWrite) string {
	_, from := integer(o.args[2])
	if _, to := integer(o.args[3]); !from || !to {
		return errInteger
	}
	return ""
}

func parseSetRange(o *op, w *api.KeyWrite) string {
	offset, ok := integer(o.args[2])
	switch {
	case !ok:
		return errInteger
	case offset < 0:
		return errOffset
	case len(o.args[3]) == 0:
		o.respond = replyLength
	default:
		w.Change, w.Offset, w.Value = api.KeySetRange, offset, o.args[3]
	}
	return ""
}

// parseIncr returns the parser of INCR, DECR, INCRBY or DECRBY.
func parseIncr(sign int64) parser {
	return func(o *op, w *api.KeyWrite) string {
		n, ok := int64(1), true
		if len(o.args) > 2 {
			n, ok = integer(o.args[2])
		}
		switch {
		case !ok:
			return errInteger
		case sign < 0 && n == math.MinInt64:
			return errDecrement
		}
		w.Change, w.Delta = api.KeyIncrement, sign*n
		return ""
	}
}

// replyValue writes the value that the key had before the operation.
func replyValue(o *op, out *api.KeyOutcome) {
	if !out.Existed {
		o.call.reply.null()
		return
	}
	o.call.reply.bulk(out.Bytes)
}

func replyElement(o *op, out *api.KeyOutcome) {
	countExisting(o, out)
	replyValue(o, out)
}

func replyOK(o *op, out *api.KeyOutcome) {
	if out.Err != nil {
		o.call.reply.null()
		return
	}
	o.call.reply.ok()
}

func replyApplied(o *op, out *api.KeyOutcome)   { o.call.reply.bool(out.Err == nil) }
func replyLength(o *op, out *api.KeyOutcome)    { o.call.reply.int(int64(len(out.Bytes))) }
func replyNewLength(o *op, out *api.KeyOutcome) { o.call.reply.int(out.Sum) }
func replyFloat(o *op, out *api.KeyOutcome)     { o.call.reply.bulk(out.Bytes) }

func replyInteger(o *op, out *api.KeyOutcome) {
	// The range's leader formatted this integer, so parsing cannot fail.
	n, _ := integer(out.Bytes)
	o.call.reply.int(n)
}

// replyRange writes the bytes between two inclusive indexes. Negative indexes count from the end.
func replyRange(o *op, out *api.KeyOutcome) {
	from, _ := integer(o.args[2])
	to, _ := integer(o.args[3])
	n, reversed := int64(len(out.Bytes)), from < 0 && to < 0 && from > to
	if from < 0 {
		from = max(n+from, 0)
	}
	if to < 0 {
		to = max(n+to, 0)
	}
	if to = min(to, n-1); reversed || from > to {
		from, to = 0, -1
	}
	o.call.reply.bulk(out.Bytes[from : to+1])
}

func replyType(o *op, out *api.KeyOutcome) {
	switch {
	case out.Existed:
		o.call.reply.simple("string")
	case o.stream:
		o.call.reply.simple("stream")
	default:
		o.call.reply.simple("none")
	}
}

func countApplied(o *op, out *api.KeyOutcome) {
	if out.Err == nil {
		o.call.sum++
	}
}

func countExisting(o *op, out *api.KeyOutcome) {
	if out.Existed || o.stream {
		o.call.sum++
	}
}

// joinArray completes the reply to MGET, whose elements are written as they are read. An error replaces the
// whole reply only if none of it has been sent. Otherwise the error appears as an element of the array.
func joinArray(k *call) {
	if !k.partlySent {
		k.failed()
	}
}

func joinOK(k *call) {
	if !k.failed() {
		k.reply.ok()
	}
}

func joinSum(k *call) {
	if !k.failed() {
		k.reply.int(k.sum)
	}
}
