package lua

import (
	"errors"
	"runtime"
	"strings"
	"testing"
)

// The results of scripts are compared with those of Redis in internal/server/redis/testdata: eval.txt and lua.txt.

var testLimits = Limits{Steps: 300_000, Bytes: 1 << 20}

func run(globals *Table, source string, args ...Value) (results []Value, err error) {
	fn, err := Compile(source)
	if err != nil {
		return nil, err
	}
	th := &Thread{Globals: globals, Limits: testLimits}
	err = th.Run(func() { results = th.Call(fn, args...) })
	return results, err
}

const large = "local s = ('x'):rep(100000) "

var runaways = map[string]error{
	"while true do end":                                                      ErrSteps,
	"repeat until false":                                                     ErrSteps,
	"local function f() return f() end f()":                                  ErrSteps,
	"for i = 1, 2, 0 do end for i = 1, math.huge do end":                     ErrSteps,
	"while true do pcall(function() while true do end end) end":              ErrSteps,
	"xpcall(error, function() while true do end end)":                        ErrSteps,
	"string.find(('a'):rep(50), ('a*'):rep(50) .. 'b')":                      ErrSteps,
	"string.find(('('):rep(10000), '%b()')":                                  ErrSteps,
	"table.insert({}, -2e9, 1)":                                              ErrSteps,
	large + "local u = s:sub(1) for i = 1, 1000 do local _ = s <= u end":     ErrSteps,
	large + "local t = {} for i = 1, 1000 do t[s] = i end":                   ErrSteps,
	"local t = {} for i = 1, 60 do t = {t, t} end cjson.encode(t)":           ErrSteps,
	"local s = 'x' while true do s = s .. s end":                             ErrMemory,
	"pcall(string.rep, 'abc', 1e300)":                                        ErrMemory,
	"local t = {} for i = 1, 1e9 do t[i] = i end":                            ErrMemory,
	"local t = {} for i = 1, 1e9 do t[-i] = i end":                           ErrMemory,
	"local t while true do t = {t} end":                                      ErrMemory,
	"local f while true do local g = f f = function() return g end end":      ErrMemory,
	large + "s:gsub('.', s)":                                                 ErrMemory,
	large + "s:gsub('.+', ('%0'):rep(1000))":                                 ErrMemory,
	large + "local t = {} for i = 1, 1000 do t[i] = s end table.concat(t)":   ErrMemory,
	large + "string.format(('%s'):rep(12), s, s, s, s, s, s, s, s, s, s, s)": ErrMemory,
	large + "local t = {} for i = 1, 100 do t[i] = s:upper() end":            ErrMemory,
	large + "local t = {} for i = 1, 100 do t[i] = {pcall(error, s)} end":    ErrMemory,
	"cjson.decode('[' .. ('[],'):rep(20000) .. '1]')":                        ErrMemory,
}

func TestRunawayScriptsAreStopped(t *testing.T) {
	globals := NewGlobals(nil)
	for source, want := range runaways {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := run(globals, source)
		runtime.ReadMemStats(&after)
		if !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", source, err, want)
		}
		if allocated := after.TotalAlloc - before.TotalAlloc; want == ErrMemory && int64(allocated) > 8*testLimits.Bytes {
			t.Errorf("%s allocated %d bytes with a limit of %d", source, allocated, testLimits.Bytes)
		}
	}
}

func TestDeepNestingIsRejected(t *testing.T) {
	globals := NewGlobals(nil)
	for source, want := range map[string]string{
		"local function f() return 1 + f() end f()":                                "stack overflow",
		"local t = setmetatable({}, {__index = function(t) return t.x end}) t.x()": "stack overflow",
		"local t = {} t[1] = t cjson.encode(t)":                                    "excessive nesting",
		"cjson.decode(('['):rep(5000))":                                            "too many nested",
		"string.find(('a'):rep(300), ('a?'):rep(300))":                             "pattern too complex",
		"unpack({}, 1, 1e9)":                                                       "too many results",
		"string.format('%999999d', 1)":                                             "too long",
		"return " + strings.Repeat("(", 5000):                                      errNesting,
		"return 1" + strings.Repeat("+1", 5000):                                    errNesting,
		strings.Repeat(" ", MaxSourceBytes+1):                                      "at most",
	} {
		if _, err := run(globals, source); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.80s: got %v, want %q", source, err, want)
		}
	}
}

func TestScriptCannotLeaveSandboxOrChangeLibraries(t *testing.T) {
	globals := NewGlobals(nil)
	for _, name := range strings.Fields("os io require package load loadstring loadfile dofile print debug getfenv setfenv") {
		if _, err := run(globals, "return "+name); err == nil || !strings.Contains(err.Error(), "nonexistent global") {
			t.Errorf("%s: got %v", name, err)
		}
	}
	for _, source := range []string{
		"x = 1", "_G.x = 1", "rawset(_G, 'x', 1)", "math.pi = 3", "table.insert(string, 1)", "table.remove(math)", "table.sort(bit)",
		"getmetatable('').__index = {}", "setmetatable(cjson, {})", "setmetatable({}, {__newindex = _G}).x = 1",
	} {
		if _, err := run(globals, source); err == nil || !strings.Contains(err.Error(), "readonly table") {
			t.Errorf("%s: got %v", source, err)
		}
	}
}

func checkNoInternalError(t *testing.T, err error) {
	if err != nil && strings.HasPrefix(err.Error(), "internal error in the Lua") && !errors.As(err, new(*Error)) {
		t.Fatal(err)
	}
}

func FuzzScript(f *testing.F) {
	f.Add("local t = {1, a = 2, ...} for k, v in pairs(t) do t[k] = nil end return #t, -t.a")
	f.Add("local function f(a, ...) repeat a = a .. 1 until #a > 3 return select(2, ...) end return f('', 1, 2)")
	f.Add("local t = {3, 1} table.sort(t, function(a, b) t[1] = nil return a < b end) return unpack(t)")
	globals := NewGlobals(nil)
	f.Fuzz(func(t *testing.T, source string) {
		_, err := run(globals, source)
		checkNoInternalError(t, err)
	})
}

func FuzzLibraries(f *testing.F) {
	f.Add("key:12 (a)", "^(%a+):()[%d-]*%s?%b()%f[%z]%1$")
	f.Add(`{"a": [1.5, "\ud83d\ude00", null]}`, "%5.2s %q %d")
	globals := NewGlobals(nil)
	f.Fuzz(func(t *testing.T, a, b string) {
		results, err := run(globals, `local a, b = ...
			pcall(string.find, a, b) pcall(string.gsub, a, b, b) pcall(string.format, b, a, 1.5, -1)
			pcall(function() for _ in a:gmatch(b) do end end) pcall(cjson.decode, a) tonumber(a)
			return cjson.decode(cjson.encode(a))`, a, b)
		if checkNoInternalError(t, err); err == nil && results[0] != a {
			t.Errorf("%q became %q in JSON", a, results[0])
		}
	})
}
