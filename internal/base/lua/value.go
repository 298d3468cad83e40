package lua

import (
	"errors"
	"math"
	"strconv"
	"strings"
)

// Value is a Lua value: nil, a bool, a float64, a string, a *Table, a *Function or Null.
type Value = any

// Null is the value cjson.null.
type Null struct{}

// Function is a Lua closure or a native function.
type Function struct {
	name     string
	native   Native
	proto    *prototype
	upvalues []*Value
	id       int
}

// Native is a function that is implemented in Go.
type Native func(th *Thread, args []Value) []Value

// TypeName returns the name of v's type, as Lua's type() does.
func TypeName(v Value) string {
	switch v.(type) {
	case nil:
		return "nil"
	case bool:
		return "boolean"
	case float64:
		return "number"
	case string:
		return "string"
	case *Table:
		return "table"
	case *Function:
		return "function"
	}
	return "userdata"
}

func isTrue(v Value) bool {
	b, isBool := v.(bool)
	return b || !isBool && v != nil
}

func first(values []Value) Value { return nth(values, 0) }

func nth(values []Value, i int) Value {
	if i < len(values) {
		return values[i]
	}
	return nil
}

// ToString converts a string or a number to a string.
func ToString(v Value) (string, bool) {
	switch v := v.(type) {
	case string:
		return v, true
	case float64:
		return FormatNumber(v, 14), true
	}
	return "", false
}

// FormatNumber formats n like the conversion %.{digits}g of C.
func FormatNumber(n float64, digits int) string {
	switch {
	case math.IsNaN(n) && math.Signbit(n):
		return "-nan"
	case math.IsNaN(n):
		return "nan"
	case math.IsInf(n, 1):
		return "inf"
	case math.IsInf(n, -1):
		return "-inf"
	case n != 0 && digits >= 14 && math.Abs(n) < 1e14 && n == math.Trunc(n):
		return strconv.FormatInt(int64(n), 10)
	}
	return strconv.FormatFloat(n, 'g', digits, 64)
}

const whitespace = " \t\n\v\f\r"

// parseNumber parses a number like strtod in C, which Lua 5.1 uses. A leading zero does not mean octal.
func parseNumber(s string) (float64, bool) {
	s = strings.Trim(s, whitespace)
	if strings.Contains(s, "_") {
		return 0, false
	}
	switch { // package strconv accepts no sign before nan
	case strings.EqualFold(s, "-nan"):
		return invalid, true
	case strings.EqualFold(s, "+nan"):
		return math.NaN(), true
	}
	if strings.ContainsAny(s, "xX") && !strings.ContainsAny(s, "pP") {
		s += "p0"
	}
	n, err := strconv.ParseFloat(s, 64)
	return n, err == nil || errors.Is(err, strconv.ErrRange)
}

// parseUnsigned parses an integer like strtoul in C: a negative one wraps around, and a large one saturates.
func parseUnsigned(s string, base int) (uint64, bool) {
	s, negative := strings.CutPrefix(strings.ToLower(strings.Trim(s, whitespace)), "-")
	if !negative {
		s = strings.TrimPrefix(s, "+")
	}
	if base == 16 {
		s = strings.TrimPrefix(s, "0x")
	}
	n, err := strconv.ParseUint(s, base, 64)
	if err != nil {
		return n, errors.Is(err, strconv.ErrRange)
	}
	if negative {
		n = -n
	}
	return n, true
}

// toNumber converts a number or a numeric string to a number.
func (th *Thread) toNumber(v Value) (float64, bool) {
	switch v := v.(type) {
	case float64:
		return v, true
	case string:
		th.Charge(4 + len(v))
		return parseNumber(v)
	}
	return 0, false
}

// ToInteger truncates n. Like the conversion in C on amd64, it returns the lowest integer if n is out of range.
func ToInteger(n float64) int64 {
	if n >= -(1<<63) && n < 1<<63 {
		return int64(n)
	}
	return math.MinInt64
}

// toUnsigned truncates n like the conversion to unsigned long in C on amd64.
func toUnsigned(n float64) uint64 {
	if n >= 1<<63 {
		return uint64(ToInteger(n-(1<<63))) ^ 1<<63
	}
	return uint64(ToInteger(n))
}
