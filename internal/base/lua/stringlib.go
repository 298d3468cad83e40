package lua

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
)

func stringLibrary() *Table {
	return Library(map[string]Native{
		"byte": stringByte, "char": stringChar, "rep": stringRep, "format": stringFormat,
		"gmatch": stringGmatch, "gfind": stringGmatch, "gsub": stringGsub,
		"find":    func(th *Thread, args []Value) []Value { return th.search(args, true) },
		"match":   func(th *Thread, args []Value) []Value { return th.search(args, false) },
		"len":     func(th *Thread, args []Value) []Value { return one(float64(len(th.stringArg(args, 0)))) },
		"lower":   transform(func(b []byte) { shiftLetters(b, 'A', 'a') }),
		"upper":   transform(func(b []byte) { shiftLetters(b, 'a', 'A') }),
		"reverse": transform(slices.Reverse[[]byte]),
		"sub": func(th *Thread, args []Value) []Value {
			return one(substring(th.stringArg(args, 0), th.intArg(args, 1), th.optionalInt(args, 2, -1)))
		},
	}, nil)
}

// transform returns a function that applies f to a copy of its argument.
func transform(f func([]byte)) Native {
	return func(th *Thread, args []Value) []Value {
		out := buffer{th: th}
		out.add(th.stringArg(args, 0))
		f(out.b)
		return one(out.String())
	}
}

func shiftLetters(b []byte, from, to byte) {
	for i, c := range b {
		if c-from < 26 {
			b[i] = c - from + to
		}
	}
}

// position converts a Lua string index, which counts from the end of s if it is negative, to a 1-based index.
func position(s string, i int) int {
	if i < 0 {
		return max(len(s)+i+1, 0)
	}
	return i
}

func substring(s string, from, to int) string {
	from, to = max(position(s, from), 1), min(position(s, to), len(s))
	if from > to {
		return ""
	}
	return s[from-1 : to]
}

func stringByte(th *Thread, args []Value) []Value {
	from := th.optionalInt(args, 1, 1)
	s := substring(th.stringArg(args, 0), from, th.optionalInt(args, 2, from))
	if len(s) > maxResults {
		th.Fail("string slice too long")
	}
	results := make([]Value, len(s))
	for i := range results {
		results[i] = float64(s[i])
	}
	return results
}

func stringChar(th *Thread, args []Value) []Value {
	th.Allocate(len(args))
	out := make([]byte, len(args))
	for i := range args {
		c := th.intArg(args, i)
		if c < 0 || c > 255 {
			th.failArgument(i, "invalid value")
		}
		out[i] = byte(c)
	}
	return one(string(out))
}

func stringRep(th *Thread, args []Value) []Value {
	s, n := th.stringArg(args, 0), max(th.intArg(args, 1), 0)
	if int64(len(s))*int64(n) > th.Limits.Bytes {
		th.Abort(ErrMemory)
	}
	th.Allocate(len(s) * n)
	return one(strings.Repeat(s, n))
}

func stringFormat(th *Thread, args []Value) []Value {
	format, out := th.stringArg(args, 0), buffer{th: th}
	for arg := 1; ; {
		text, rest, found := strings.Cut(format, "%")
		if out.add(text); !found {
			return one(out.String())
		}
		th.Charge(20)
		if strings.HasPrefix(rest, "%") {
			out.add("%")
			format = rest[1:]
			continue
		}
		var c conversion
		c, format = th.parseConversion(rest)
		out.add(th.convert(c, args, arg))
		arg++
	}
}

// conversion is a conversion specification of string.format. precision is -1 if there is none.
type conversion struct {
	flags            string
	width, precision int
	verb             byte
}

// parseConversion parses the specification that follows a percent sign, and returns the rest of the format.
func (th *Thread) parseConversion(s string) (c conversion, rest string) {
	number := func() (n int) {
		for digits := 0; s != "" && isDigit(s[0]); digits, s = digits+1, s[1:] {
			if n = 10*n + int(s[0]-'0'); digits == 2 {
				th.Fail("invalid format (width or precision too long)")
			}
		}
		return n
	}
	rest = strings.TrimLeft(s, "-+ #0")
	if c.flags, s = s[:len(s)-len(rest)], rest; len(c.flags) > 5 {
		th.Fail("invalid format (repeated flags)")
	}
	if c.width, c.precision = number(), -1; strings.HasPrefix(s, ".") {
		s = s[1:]
		c.precision = number()
	}
	if s == "" {
		th.Fail("invalid option '%%' to 'format'")
	}
	c.verb = s[0]
	return c, s[1:]
}

// sign returns the sign that precedes a number.
func (c conversion) sign(negative bool) string {
	switch {
	case negative:
		return "-"
	case strings.Contains(c.flags, "+"):
		return "+"
	case strings.Contains(c.flags, " "):
		return " "
	}
	return ""
}

// integer formats a sign and a magnitude as printf in C does. Package fmt treats several flags differently.
func (c conversion) integer(prefix string, n uint64) string {
	digits, alternate := "", strings.Contains(c.flags, "#")
	switch {
	case n == 0 && c.precision == 0:
	case c.verb == 'o':
		digits = strconv.FormatUint(n, 8)
	case c.verb == 'x' || c.verb == 'X':
		if digits = fmt.Sprintf("%"+string(c.verb), n); alternate && n != 0 {
			prefix = "0" + string(c.verb)
		}
	default:
		digits = strconv.FormatUint(n, 10)
	}
	length := c.precision
	if length < 0 && strings.Contains(c.flags, "0") && !strings.Contains(c.flags, "-") {
		length = c.width - len(prefix)
	}
	if digits = strings.Repeat("0", max(length-len(digits), 0)) + digits; alternate && c.verb == 'o' && !strings.HasPrefix(digits, "0") {
		digits = "0" + digits
	}
	return c.pad(prefix + digits)
}

// pad pads s with spaces. Package fmt would count characters instead of bytes.
func (c conversion) pad(s string) string {
	spaces := strings.Repeat(" ", max(c.width-len(s), 0))
	if strings.Contains(c.flags, "-") {
		return s + spaces
	}
	return spaces + s
}

func (th *Thread) convert(c conversion, args []Value, i int) string {
	switch c.verb {
	case 'd', 'i':
		n := ToInteger(th.numberArg(args, i))
		magnitude := uint64(n)
		if n < 0 {
			magnitude = -magnitude
		}
		return c.integer(c.sign(n < 0), magnitude)
	case 'u', 'o', 'x', 'X':
		return c.integer("", toUnsigned(th.numberArg(args, i)))
	case 'c':
		return c.pad(string([]byte{byte(th.intArg(args, i))}))
	case 'e', 'E', 'f', 'g', 'G':
		n := th.numberArg(args, i)
		if th.Charge(10 * max(c.precision, 0)); math.IsInf(n, 0) || math.IsNaN(n) {
			text := FormatNumber(math.Abs(n), 14)
			if c.verb == 'E' || c.verb == 'G' {
				text = strings.ToUpper(text)
			}
			return c.pad(c.sign(math.Signbit(n)) + text)
		}
		if c.precision < 0 {
			c.precision = 6
		}
		return fmt.Sprintf("%"+c.flags+"*.*"+string(c.verb), c.width, c.precision, n)
	case 's':
		s := th.stringArg(args, i)
		if c.precision >= 0 {
			s = s[:min(len(s), c.precision)]
		}
		return c.pad(s)
	case 'q':
		s := th.stringArg(args, i)
		th.Allocate(4*len(s) + 8<<10) // the escaped copy and the replacer's table
		return `"` + strings.NewReplacer(`"`, `\"`, `\`, `\\`, "\n", "\\\n", "\r", `\r`, "\x00", `\000`).Replace(s) + `"`
	}
	th.Fail("invalid option '%%%c' to 'format'", c.verb)
	return ""
}

// search implements string.find, which returns positions, and string.match.
func (th *Thread) search(args []Value, positions bool) []Value {
	s, pattern := th.stringArg(args, 0), th.stringArg(args, 1)
	from := min(max(position(s, th.optionalInt(args, 2, 1))-1, 0), len(s))
	if th.Charge(len(pattern)); positions && (isTrue(nth(args, 3)) || !strings.ContainsAny(pattern, "^$*+?.([%-")) {
		i := strings.Index(s[from:], pattern)
		if i < 0 {
			th.Charge((len(s) - from) / 2)
			return one(nil)
		}
		th.Charge(i / 2)
		return []Value{float64(from + i + 1), float64(from + i + len(pattern))}
	}
	m := newMatcher(th, s, pattern)
	for ; from <= len(s); from++ {
		if end := m.matchAt(from); end >= 0 && positions {
			return append([]Value{float64(from + 1), float64(end)}, m.captured()...)
		} else if end >= 0 {
			return m.results(from, end)
		} else if m.anchored {
			break
		}
	}
	return one(nil)
}

func stringGmatch(th *Thread, args []Value) []Value {
	m, from := &matcher{th: th, subject: th.stringArg(args, 0), pattern: th.stringArg(args, 1)}, 0
	th.Allocate(closureBytes + maxCaptures*2*slotBytes)
	return one(&Function{name: "gmatch", native: func(*Thread, []Value) []Value {
		for ; from <= len(m.subject); from++ {
			if start, end := from, m.matchAt(from); end >= 0 {
				from = max(end, start+1)
				return m.results(start, end)
			}
		}
		return nil
	}})
}

func stringGsub(th *Thread, args []Value) []Value {
	s, replacement := th.stringArg(args, 0), nth(args, 2)
	m, limit := newMatcher(th, s, th.stringArg(args, 1)), th.optionalInt(args, 3, len(s)+1)
	if kind := TypeName(replacement); kind == "nil" || kind == "boolean" || kind == "userdata" {
		th.failArgument(2, "string/function/table expected")
	}
	out, at, count := buffer{th: th}, 0, 0
	for more := true; more && count < limit; more = more && !m.anchored {
		end := m.matchAt(at)
		if end >= 0 {
			count++
			m.replace(&out, replacement, at, end)
		}
		if end > at {
			at = end
		} else if more = at < len(s); more {
			out.add(s[at : at+1])
			at++
		}
	}
	out.add(s[at:])
	return []Value{out.String(), float64(count)}
}

// replace adds the replacement for the match from start to end.
func (m *matcher) replace(out *buffer, replacement Value, start, end int) {
	th, whole, captures := m.th, m.subject[start:end], m.results(start, end)
	var v Value
	switch replacement.(type) {
	case *Table:
		v = th.index(replacement, captures[0], "")
	case *Function:
		v = first(th.Call(replacement, captures...))
	default:
		template, _ := ToString(replacement)
		m.expand(out, template, whole, captures)
		return
	}
	text, ok := ToString(v)
	if !isTrue(v) {
		text = whole
	} else if !ok {
		th.Fail("invalid replacement value (a %s)", TypeName(v))
	}
	out.add(text)
}

// expand adds a replacement string in which %0 stands for the whole match and %1 to %9 for the captures.
func (m *matcher) expand(out *buffer, template, whole string, captures []Value) {
	for {
		m.th.Charge(4)
		text, rest, _ := strings.Cut(template, "%")
		if out.add(text); rest == "" {
			return
		}
		switch c := rest[0]; {
		case !isDigit(c):
			text = rest[:1]
		case c == '0':
			text = whole
		case int(c-'1') >= len(captures):
			m.th.Fail("invalid capture index")
		default:
			text, _ = ToString(captures[c-'1'])
		}
		out.add(text)
		template = rest[1:]
	}
}
