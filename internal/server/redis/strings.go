package redis

import (
	"bytes"
	"math"
)

// This file has the handlers of the string commands. A handler sees the value as the previous command left it.
// It runs again with a newer value if the key was changed concurrently, so it must have no effects other than
// on the value and its own result.

func get(o *op, v *value) {
	if !v.found {
		o.out.null()
		return
	}
	o.out.bulk(v.bytes)
}

// setOptions holds the parsed options of SET.
type setOptions struct {
	nx, xx, get, keep bool
	unit              timeUnit
	expiry            []byte // nil if no expiry was given
}

func parseSet(options [][]byte) (s setOptions, ok bool) {
	for i := 0; i < len(options); i++ {
		option := options[i]
		u, expires := unitOf(option)
		switch {
		case bytes.EqualFold(option, []byte("nx")) && !s.xx:
			s.nx = true
		case bytes.EqualFold(option, []byte("xx")) && !s.nx:
			s.xx = true
		case bytes.EqualFold(option, []byte("get")):
			s.get = true
		case bytes.EqualFold(option, []byte("keepttl")) && s.expiry == nil:
			s.keep = true
		case expires && (s.expiry == nil || s.unit == u) && !s.keep && i+1 < len(options):
			i++
			s.unit, s.expiry = u, options[i]
		default:
			return s, false
		}
	}
	return s, true
}

// setBlind reports whether a SET is independent of the key's current value.
func setBlind(args [][]byte) bool {
	if len(args) == 3 {
		return true
	}
	s, ok := parseSet(args[3:])
	return ok && !s.nx && !s.xx && !s.get && !s.keep
}

// setReturnsOld reports whether a SET has the option GET.
func setReturnsOld(args [][]byte) bool {
	s, _ := parseSet(args[3:])
	return s.get
}

func set(o *op, v *value) {
	s, ok := parseSet(o.args[3:])
	if !ok {
		o.out.fail(errSyntax)
		return
	}
	expiry := v.expiry
	if !s.keep {
		expiry = 0
	}
	if s.expiry != nil {
		if expiry, ok = setExpiry(o, v, s.unit, s.expiry); !ok {
			return
		}
	}
	there := v.found || v.stream
	if s.get && v.stream {
		o.out.fail(errWrongType)
		return
	}
	done := !(s.nx && there || s.xx && !there)
	switch {
	case s.get:
		get(o, v)
	case done:
		o.out.ok()
	default:
		o.out.null()
	}
	if done {
		v.set(o.args[2])
		v.expire(expiry)
	}
}

func setNX(o *op, v *value) {
	done := !v.found && !v.stream
	if done {
		v.set(o.args[2])
	}
	o.out.bool(done)
}

func setEX(u timeUnit) func(*op, *value) {
	return func(o *op, v *value) {
		if at, ok := setExpiry(o, v, u, o.args[2]); ok {
			v.set(o.args[3])
			v.expire(at)
			o.out.ok()
		}
	}
}

func getSet(o *op, v *value) {
	get(o, v)
	v.set(o.args[2])
	v.expire(0)
}

func getDel(o *op, v *value) {
	get(o, v)
	v.remove()
}

// rejectStream reports whether the key holds a stream, and if so writes the error. Handlers call it when Redis
// checks their arguments before the key's type.
func rejectStream(o *op, v *value) bool {
	if v.stream {
		o.out.fail(errWrongType)
	}
	return v.stream
}

func getEX(o *op, v *value) {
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
			o.out.fail(errSyntax)
			return
		}
	}
	switch {
	case rejectStream(o, v):
	case v.found && expiry != nil:
		if at, ok := setExpiry(o, v, unit, expiry); ok {
			get(o, v)
			v.expire(at)
		}
	default:
		if get(o, v); persist && v.found && v.expiry != 0 {
			v.expire(0)
		}
	}
}

func appendTo(o *op, v *value) {
	if len(v.bytes)+len(o.args[2]) > o.maxBytes {
		o.out.fail(errTooLong)
		return
	}
	v.set(append(v.bytes[:len(v.bytes):len(v.bytes)], o.args[2]...))
	o.out.int(int64(len(v.bytes)))
}

func strLen(o *op, v *value) { o.out.int(int64(len(v.bytes))) }

func getRange(o *op, v *value) {
	from, ok := integer(o.args[2])
	to, both := integer(o.args[3])
	if !ok || !both {
		o.out.fail(errInteger)
		return
	}
	if !rejectStream(o, v) {
		o.out.bulk(slice(v.bytes, from, to))
	}
}

func setRange(o *op, v *value) {
	offset, ok := integer(o.args[2])
	if !ok {
		o.out.fail(errInteger)
		return
	}
	if offset < 0 || !rejectStream(o, v) { // setRange reports the negative offset
		v.setRange(offset, o.args[3], o.maxBytes, o.out)
	}
}

func incr(by int64) func(*op, *value) {
	return func(o *op, v *value) { v.add(by, o.out) }
}

func incrBy(sign int64) func(*op, *value) {
	return func(o *op, v *value) {
		n, ok := integer(o.args[2])
		switch {
		case !ok:
			o.out.fail(errInteger)
		case sign < 0 && n == math.MinInt64:
			o.out.fail(errDecrement)
		case !rejectStream(o, v):
			v.add(sign*n, o.out)
		}
	}
}

func incrByFloat(o *op, v *value) { v.addFloat(o.args[2], o.out) }

// The following handlers belong to multi-key commands. They store their result in o.n, and the command's join
// function writes the reply.

func remove(o *op, v *value) {
	exists(o, v)
	v.remove()
}

func exists(o *op, v *value) {
	if o.n = 0; v.found {
		o.n = 1
	}
}

func mset(o *op, v *value) {
	o.n = 1
	v.set(o.args[2])
	v.expire(0)
}
