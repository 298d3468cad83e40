package lua

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// NewGlobals returns the global variables for threads: the standard libraries and the given values.
func NewGlobals(extra map[string]Value) *Table {
	next, nextElement := &Function{name: "next", native: baseNext}, &Function{name: "ipairs", native: baseNextElement}
	values := map[string]Value{
		"_VERSION": "Lua 5.1", "next": next, "string": stringLibrary(), "table": tableLibrary(), "math": mathLibrary(),
		"bit": bitLibrary(), "cjson": jsonLibrary(),
	}
	maps.Copy(values, extra)
	globals := Library(map[string]Native{
		"assert": baseAssert, "error": baseError, "pcall": basePcall, "xpcall": baseXpcall, "select": baseSelect,
		"getmetatable": baseGetmetatable, "setmetatable": baseSetmetatable, "tonumber": baseTonumber, "unpack": baseUnpack,
		"pairs":    func(th *Thread, args []Value) []Value { return []Value{next, th.tableArg(args, 0), nil} },
		"ipairs":   func(th *Thread, args []Value) []Value { return []Value{nextElement, th.tableArg(args, 0), 0.0} },
		"type":     func(th *Thread, args []Value) []Value { return one(TypeName(th.anyArg(args, 0))) },
		"tostring": func(th *Thread, args []Value) []Value { return one(th.display(th.anyArg(args, 0))) },
		"rawequal": func(th *Thread, args []Value) []Value {
			th.chargeString(th.anyArg(args, 0))
			return one(args[0] == th.anyArg(args, 1))
		},
		"rawget": func(th *Thread, args []Value) []Value {
			th.chargeString(th.anyArg(args, 1))
			return one(th.tableArg(args, 0).Get(args[1]))
		},
		"rawset": func(th *Thread, args []Value) []Value {
			th.Set(th.tableArg(args, 0), th.anyArg(args, 1), th.anyArg(args, 2))
			return args[:1]
		},
	}, values)
	globals.set("_G", globals)
	return globals
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

func baseNext(th *Thread, args []Value) []Value {
	key, value := th.Next(th.tableArg(args, 0), nth(args, 1))
	if key == nil {
		return one(nil)
	}
	return []Value{key, value}
}

func baseNextElement(th *Thread, args []Value) []Value {
	i := th.intArg(args, 1) + 1
	if v := th.tableArg(args, 0).At(i); v != nil {
		return []Value{float64(i), v}
	}
	return nil
}

func baseAssert(th *Thread, args []Value) []Value {
	switch {
	case isTrue(th.anyArg(args, 0)):
	case nth(args, 1) == nil:
		th.Fail("assertion failed!")
	default:
		th.Fail("%s", th.stringArg(args, 1))
	}
	return args
}

func baseError(th *Thread, args []Value) []Value {
	level := th.optionalInt(args, 1, 1)
	if message, ok := ToString(first(args)); ok && level > 0 {
		th.failAt(th.callerLine(level), message)
	}
	th.Raise(first(args))
	return nil
}

// basePcall implements pcall. As in Redis, it converts an error table to the message in its field err.
func basePcall(th *Thread, args []Value) (results []Value) {
	callee := th.anyArg(args, 0)
	err := th.Try(func() { results = th.Call(callee, args[1:]...) })
	if err == nil {
		return append(one(true), results...)
	}
	if t, ok := err.Value.(*Table); ok {
		if message, ok := t.Get("err").(string); ok {
			return []Value{false, message}
		}
	}
	return []Value{false, err.Value}
}

func baseXpcall(th *Thread, args []Value) (results []Value) {
	handler := th.anyArg(args, 1)
	err := th.Try(func() { results = th.Call(args[0]) })
	if err == nil {
		return append(one(true), results...)
	}
	if th.Try(func() { results = th.Call(handler, err.Value) }) != nil {
		return []Value{false, "error in error handling"}
	}
	return []Value{false, first(results)}
}

func baseSelect(th *Thread, args []Value) []Value {
	if s, _ := first(args).(string); strings.HasPrefix(s, "#") {
		return one(float64(len(args) - 1))
	}
	i := th.intArg(args, 0)
	if i < 0 {
		i += len(args)
	}
	if i < 1 {
		th.failArgument(0, "index out of range")
	}
	return args[min(i, len(args)):]
}

func baseGetmetatable(th *Thread, args []Value) []Value {
	if _, ok := th.anyArg(args, 0).(string); ok {
		meta := th.NewTable() // a copy, because the real one would be shared with other scripts
		th.Set(meta, "__index", th.Globals.Get("string"))
		meta.frozen = true
		return one(meta)
	}
	t, ok := args[0].(*Table)
	if !ok || t.meta == nil {
		return one(nil)
	}
	if shown := t.meta.Get("__metatable"); shown != nil {
		return one(shown)
	}
	return one(t.meta)
}

func baseSetmetatable(th *Thread, args []Value) []Value {
	t := th.tableArg(args, 0)
	meta, ok := nth(args, 1).(*Table)
	if !ok && (len(args) < 2 || args[1] != nil) {
		th.failArgument(1, "nil or table expected")
	}
	if th.checkWritable(t); metamethod(t, "__metatable") != nil {
		th.Fail("cannot change a protected metatable")
	}
	t.meta = meta
	return args[:1]
}

func baseTonumber(th *Thread, args []Value) []Value {
	base := th.optionalInt(args, 1, 10)
	if base == 10 {
		if n, ok := th.toNumber(th.anyArg(args, 0)); ok {
			return one(n)
		}
		return one(nil)
	}
	if base < 2 || base > 36 {
		th.failArgument(1, "base out of range")
	}
	text := th.stringArg(args, 0)
	th.Charge(len(text))
	if n, ok := parseUnsigned(text, base); ok {
		return one(float64(n))
	}
	return one(nil)
}

func baseUnpack(th *Thread, args []Value) []Value {
	t := th.tableArg(args, 0)
	from, to := th.optionalInt(args, 1, 1), th.optionalInt(args, 2, t.Len())
	if to-from >= maxResults {
		th.Fail("too many results to unpack")
	}
	results := make([]Value, max(to-from+1, 0))
	for i := range results {
		results[i] = t.At(from + i)
	}
	return results
}

// display implements tostring. Objects are shown with a serial number instead of their address.
func (th *Thread) display(v Value) Value {
	if handler := metamethod(v, "__tostring"); handler != nil {
		return first(th.Call(handler, v))
	}
	th.Allocate(32)
	switch v := v.(type) {
	case nil:
		return "nil"
	case bool:
		return strconv.FormatBool(v)
	case *Table:
		return fmt.Sprintf("table: 0x%08x", v.id)
	case *Function:
		return fmt.Sprintf("function: 0x%08x", v.id)
	case Null:
		return "userdata: (nil)"
	}
	s, _ := ToString(v)
	return s
}
