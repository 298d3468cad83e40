package redis

import (
	"bytes"
	"math"
	"strconv"
	"strings"

	"github.com/quirelog/quire/internal/base/lua"
)

// This file converts between replies and Lua values, by the rules of Redis.

// readValue converts the first RESP reply in b to a Lua value, and returns the rest of b. It does not validate the
// reply, which must have been written by this server.
func readValue(th *lua.Thread, b []byte) (v lua.Value, rest []byte) {
	line, rest, _ := bytes.Cut(b[1:], []byte("\r\n"))
	if b[0] == '+' || b[0] == '-' {
		th.Allocate(len(line))
		if b[0] == '+' {
			return field(th, "ok", string(line)), rest
		}
		return field(th, "err", string(line)), rest
	}
	switch n, _ := integer(line); {
	case b[0] == '_':
		return nil, rest
	case b[0] == ':':
		return float64(n), rest
	case n < 0:
		return false, rest
	case b[0] == '$':
		th.Allocate(int(n))
		return string(rest[:n]), rest[n+2:]
	default:
		elements := make([]lua.Value, n)
		for i := range elements {
			elements[i], rest = readValue(th, rest)
		}
		return th.NewTable(elements...), rest
	}
}

// formatDouble returns the shortest text that converts back to n.
func formatDouble(n float64) string {
	switch size := math.Abs(n); {
	case n == math.Trunc(n) && size <= 1<<62:
		return strconv.FormatInt(int64(n), 10)
	case size >= 1e-6 && size < 1<<62:
		return strconv.FormatFloat(n, 'f', -1, 64)
	case math.IsInf(n, 0) || math.IsNaN(n):
		return lua.FormatNumber(n, 17)
	}
	return strings.Replace(strconv.FormatFloat(n, 'e', -1, 64), "e-0", "e-", 1)
}

// maxReplyDepth limits the nesting of a script's result, which may refer to itself.
const maxReplyDepth = 1000

// writeValue writes the result of a script.
func (r *scriptRun) writeValue(out *reply, v lua.Value, depth int) {
	r.thread.Allocate(32)
	switch v := v.(type) {
	case string:
		r.thread.Allocate(len(v))
		out.text(v)
	case float64:
		out.int(lua.ToInteger(v))
	case bool:
		switch {
		case r.resp3 && out.resp3:
			out.line('#', strconv.FormatBool(v)[:1])
		case r.resp3 || v:
			out.bool(v)
		default:
			out.null()
		}
	case *lua.Table:
		if depth == maxReplyDepth {
			out.fail("ERR reached lua stack limit")
		} else if !r.writeScalar(out, v) {
			r.writeCollection(out, v, depth+1)
		}
	default:
		out.null()
	}
}

// writeScalar writes a Lua table that represents an error, a status, or a RESP3 double or big number. For any other
// table it writes nothing and returns false.
func (r *scriptRun) writeScalar(out *reply, t *lua.Table) bool {
	line := func(v lua.Value) (string, bool) {
		text, ok := v.(string)
		r.thread.Allocate(len(text))
		if strings.ContainsAny(text, "\r\n") {
			text = strings.NewReplacer("\r", " ", "\n", " ").Replace(text)
		}
		return text, ok
	}
	typed := func(kind byte, text string) {
		if out.resp3 {
			out.line(kind, text)
		} else {
			out.text(text)
		}
	}
	if text, ok := line(t.Get("err")); ok {
		out.line('-', text)
	} else if text, ok := line(t.Get("ok")); ok {
		out.simple(text)
	} else if n, ok := t.Get("double").(float64); ok {
		typed(',', formatDouble(n))
	} else if text, ok := line(t.Get("big_number")); ok {
		typed('(', text)
	} else {
		return false
	}
	return true
}

// writeCollection writes a table as a map, a set, or an array that ends before the first nil.
func (r *scriptRun) writeCollection(out *reply, t *lua.Table, depth int) {
	var elements []lua.Value
	pairs, isMap := t.Get("map").(*lua.Table)
	if !isMap {
		pairs, _ = t.Get("set").(*lua.Table)
	}
	add := func(v lua.Value) {
		r.thread.Allocate(32)
		elements = append(elements, v)
	}
	if pairs == nil {
		for i := 1; t.At(i) != nil; i++ {
			add(t.At(i))
		}
	} else {
		for key, value := r.thread.Next(pairs, nil); key != nil; key, value = r.thread.Next(pairs, key) {
			if add(key); isMap {
				add(value)
			}
		}
	}
	switch {
	case isMap:
		out.mapHeader(len(elements) / 2)
	case pairs != nil && out.resp3:
		out.head('~', len(elements))
	default:
		out.array(len(elements))
	}
	for _, v := range elements {
		r.writeValue(out, v, depth)
	}
}
