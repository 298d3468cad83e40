package lua

import "math"

// The functions in this file validate the arguments of native functions. Argument indexes start at 0.

func (th *Thread) failArgument(i int, problem string) {
	th.Fail("bad argument #%d to '%s' (%s)", i+1, th.native.name, problem)
}

func (th *Thread) failArgumentType(args []Value, i int, want string) {
	got := "no value"
	if i < len(args) {
		got = TypeName(args[i])
	}
	th.failArgument(i, want+" expected, got "+got)
}

func (th *Thread) anyArg(args []Value, i int) Value {
	if i >= len(args) {
		th.failArgument(i, "value expected")
	}
	return args[i]
}

func (th *Thread) tableArg(args []Value, i int) *Table {
	t, ok := nth(args, i).(*Table)
	if !ok {
		th.failArgumentType(args, i, "table")
	}
	return t
}

func (th *Thread) functionArg(args []Value, i int) *Function {
	f, ok := nth(args, i).(*Function)
	if !ok {
		th.failArgumentType(args, i, "function")
	}
	return f
}

func (th *Thread) stringArg(args []Value, i int) string {
	s, ok := ToString(nth(args, i))
	if !ok {
		th.failArgumentType(args, i, "string")
	}
	return s
}

func (th *Thread) numberArg(args []Value, i int) float64 {
	n, ok := th.toNumber(nth(args, i))
	if !ok {
		th.failArgumentType(args, i, "number")
	}
	return n
}

// intArg returns an argument as an integer, clamped to 32 bits so that the caller's arithmetic cannot overflow.
func (th *Thread) intArg(args []Value, i int) int {
	n := th.numberArg(args, i)
	if math.IsNaN(n) {
		return 0
	}
	return int(min(max(n, -math.MaxInt32), math.MaxInt32))
}

func (th *Thread) optionalInt(args []Value, i, otherwise int) int {
	if nth(args, i) == nil {
		return otherwise
	}
	return th.intArg(args, i)
}

func one(v Value) []Value { return []Value{v} }
