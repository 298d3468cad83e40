package lua

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// This file implements the cjson library with its default settings. It cannot use encoding/json, because Lua strings
// are arbitrary bytes and allocations must count against the memory limit during decoding.

const (
	maxJSONDepth = 1000
	// The bytes in jsonEscaped are written as a backslash and the corresponding byte of jsonEscapes.
	jsonEscaped = "\"\\/\b\f\n\r\t"
	jsonEscapes = `"\/bfnrt`
)

func jsonLibrary() *Table {
	return Library(map[string]Native{
		"encode": func(th *Thread, args []Value) []Value {
			out := buffer{th: th}
			th.encodeJSON(&out, th.anyArg(args, 0), 1)
			return one(out.String())
		},
		"decode": func(th *Thread, args []Value) []Value {
			d := jsonDecoder{th: th, text: th.stringArg(args, 0)}
			th.Charge(len(d.text))
			v := d.value(1)
			if d.skipSpace(); d.at < len(d.text) {
				d.fail("the end")
			}
			return one(v)
		},
	}, map[string]Value{"null": Null{}})
}

func (th *Thread) encodeJSON(out *buffer, v Value, depth int) {
	th.Charge(8)
	switch v := v.(type) {
	case nil, Null:
		out.add("null")
	case bool:
		out.add(strconv.FormatBool(v))
	case float64:
		if math.IsNaN(v) || math.IsInf(v, 0) {
			th.Fail("Cannot serialise number: must not be NaN or Inf")
		}
		out.add(FormatNumber(v, 14))
	case string:
		encodeJSONString(out, v)
	case *Table:
		if depth > maxJSONDepth {
			th.Fail("Cannot serialise, excessive nesting (%d)", depth)
		}
		th.encodeJSONTable(out, v, depth)
	default:
		th.Fail("Cannot serialise %s: type not supported", TypeName(v))
	}
}

func encodeJSONString(out *buffer, s string) {
	out.th.Charge(len(s))
	out.add(`"`)
	for i := range len(s) {
		if e := strings.IndexByte(jsonEscaped, s[i]); e >= 0 {
			out.add(`\`)
			out.add(jsonEscapes[e : e+1])
		} else if s[i] < ' ' || s[i] == 0x7f {
			out.add(fmt.Sprintf(`\u%04x`, s[i]))
		} else {
			out.add(s[i : i+1])
		}
	}
	out.add(`"`)
}

// jsonArrayLen returns the highest key of a table that has only positive integer keys, and otherwise 0.
func (th *Thread) jsonArrayLen(t *Table) int {
	highest, count := 0, 0
	for key, _ := th.Next(t, nil); key != nil; key, _ = th.Next(t, key) {
		i := arrayIndex(key)
		if i < 0 {
			return 0
		}
		highest, count = max(highest, i+1), count+1
	}
	if highest > 2*count && highest > 10 {
		th.Fail("Cannot serialise table: excessively sparse array")
	}
	return highest
}

func (th *Thread) encodeJSONTable(out *buffer, t *Table, depth int) {
	if n := th.jsonArrayLen(t); n > 0 {
		for i, separator := 1, "["; i <= n; i, separator = i+1, "," {
			out.add(separator)
			th.encodeJSON(out, t.At(i), depth+1)
		}
		out.add("]")
		return
	}
	out.add("{")
	separator := ""
	for key, value := th.Next(t, nil); key != nil; key, value = th.Next(t, key) {
		name, ok := ToString(key)
		if !ok {
			th.Fail("Cannot serialise %s: table key must be a number or string", TypeName(key))
		}
		out.add(separator)
		encodeJSONString(out, name)
		out.add(":")
		th.encodeJSON(out, value, depth+1)
		separator = ","
	}
	out.add("}")
}

type jsonDecoder struct {
	th   *Thread
	text string
	at   int
}

func (d *jsonDecoder) fail(expected string) {
	d.th.Fail("Expected %s but found invalid token at character %d", expected, d.at+1)
}

func (d *jsonDecoder) skipSpace() {
	d.at = len(d.text) - len(strings.TrimLeft(d.text[d.at:], " \t\r\n"))
}

// accept consumes a token if it comes next.
func (d *jsonDecoder) accept(token string) bool {
	d.skipSpace()
	found := strings.HasPrefix(d.text[d.at:], token)
	if found {
		d.at += len(token)
	}
	return found
}

func (d *jsonDecoder) expect(token, what string) {
	if !d.accept(token) {
		d.fail(what)
	}
}

func (d *jsonDecoder) value(depth int) Value {
	switch d.th.Charge(16); {
	case d.accept(`"`):
		return d.string()
	case d.accept("["):
		return d.table(depth, "]")
	case d.accept("{"):
		return d.table(depth, "}")
	case d.accept("true"):
		return true
	case d.accept("false"):
		return false
	case d.accept("null"):
		return Null{}
	}
	// Like cjson, accept every number that strtod does, such as NaN, Infinity and 0x1F, unless it starts with a point.
	end := d.at
	for end < len(d.text) && (isWordByte(d.text[end]) || strings.IndexByte("+-.", d.text[end]) >= 0) {
		end++
	}
	n, ok := parseNumber(d.text[d.at:end])
	if !ok || d.text[d.at] == '.' {
		d.fail("value")
	}
	d.at = end
	return n
}

// table decodes a JSON array or object whose opening bracket has been consumed.
func (d *jsonDecoder) table(depth int, closing string) *Table {
	if depth > maxJSONDepth {
		d.th.Fail("Found too many nested data structures (%d) at character %d", depth, d.at)
	}
	t := d.th.NewTable()
	for n := 1; !d.accept(closing); n++ {
		if n > 1 {
			d.expect(",", "comma or "+closing)
		}
		key := Value(float64(n))
		if closing == "}" {
			d.expect(`"`, "object key string")
			key = d.string()
			d.expect(":", "colon")
		}
		d.th.Set(t, key, d.value(depth+1))
	}
	return t
}

// string decodes a JSON string whose opening quote has been consumed.
func (d *jsonDecoder) string() string {
	out := buffer{th: d.th}
	for {
		n := strings.IndexAny(d.text[d.at:], `"\`)
		if n < 0 {
			d.fail("the end of a string")
		}
		out.add(d.text[d.at:][:n])
		if d.at += n + 1; d.text[d.at-1] == '"' {
			return out.String()
		}
		if e := strings.Index(jsonEscapes, d.text[d.at:min(d.at+1, len(d.text))]); e >= 0 && d.at < len(d.text) {
			out.add(jsonEscaped[e : e+1])
			d.at++
			continue
		}
		r := d.codeUnit("u")
		if utf16.IsSurrogate(r) {
			if r = utf16.DecodeRune(r, d.codeUnit(`\u`)); r == utf8.RuneError {
				d.fail("a surrogate pair")
			}
		}
		out.add(string(r))
	}
}

// codeUnit decodes the given prefix and four hexadecimal digits.
func (d *jsonDecoder) codeUnit(prefix string) rune {
	digits, ok := strings.CutPrefix(d.text[d.at:], prefix)
	n, err := strconv.ParseUint(digits[:min(4, len(digits))], 16, 16)
	if !ok || len(digits) < 4 || err != nil {
		d.fail("an escape code")
	}
	d.at += len(prefix) + 4
	return rune(n)
}
