package lua

import (
	"fmt"
	"math"
	"math/bits"
	"strings"
)

func mathLibrary() *Table {
	functions := map[string]Native{
		"random": mathRandom,
		"randomseed": func(th *Thread, args []Value) []Value {
			th.Seed = uint64(ToInteger(th.numberArg(args, 0)))<<16 | 0x330e // as srand48 does
			return nil
		},
		"modf": func(th *Thread, args []Value) []Value {
			whole, fraction := math.Modf(th.numberArg(args, 0))
			if math.IsInf(whole, 0) {
				fraction = math.Copysign(0, whole)
			}
			return []Value{whole, fraction}
		},
		"frexp": func(th *Thread, args []Value) []Value {
			fraction, exponent := math.Frexp(th.numberArg(args, 0))
			return []Value{fraction, float64(exponent)}
		},
		"ldexp": func(th *Thread, args []Value) []Value {
			return one(math.Ldexp(th.numberArg(args, 0), th.intArg(args, 1)))
		},
	}
	for name, f := range map[string]func(float64) float64{
		"abs": math.Abs, "ceil": math.Ceil, "floor": math.Floor, "sqrt": math.Sqrt,
		"sinh": math.Sinh, "cosh": math.Cosh, "tanh": math.Tanh,
		"deg": func(x float64) float64 { return x / (math.Pi / 180) }, "rad": func(x float64) float64 { return x * (math.Pi / 180) },
	} {
		functions[name] = func(th *Thread, args []Value) []Value { return one(f(th.numberArg(args, 0))) }
	}
	for name, f := range map[string]func(float64) float64{
		"exp": exp, "log": log, "log10": log10, "sin": sin, "cos": cos, "tan": tan, "asin": asin, "acos": acos, "atan": atan,
	} {
		functions[name] = func(th *Thread, args []Value) []Value {
			th.Charge(elementarySteps)
			return one(f(th.numberArg(args, 0)))
		}
	}
	fmod := func(a, b float64) float64 { return special(math.Mod(a, b), a, b) }
	for name, f := range map[string]func(a, b float64) float64{"pow": pow, "fmod": fmod, "mod": fmod, "atan2": atan2} {
		functions[name] = func(th *Thread, args []Value) []Value {
			th.Charge(100) // math.Mod takes a step for each bit of the quotient
			return one(f(th.numberArg(args, 0), th.numberArg(args, 1)))
		}
	}
	// Unlike math.Min and math.Max, these ignore a NaN that is not the first argument.
	for name, beats := range map[string]func(a, b float64) bool{
		"min": func(a, b float64) bool { return a < b },
		"max": func(a, b float64) bool { return a > b },
	} {
		functions[name] = func(th *Thread, args []Value) []Value {
			n := th.numberArg(args, 0)
			for i := range args {
				if next := th.numberArg(args, i); beats(next, n) {
					n = next
				}
			}
			return one(n)
		}
	}
	return Library(functions, map[string]Value{"pi": math.Pi, "huge": math.Inf(1)})
}

// mathRandom uses the generator lrand48 of POSIX, so that a seed gives the same numbers as in Redis.
func mathRandom(th *Thread, args []Value) []Value {
	th.Seed = (th.Seed*0x5deece66d + 0xb) & (1<<48 - 1)
	r, low := float64(th.Seed>>17%math.MaxInt32)/math.MaxInt32, 1
	switch len(args) {
	case 0:
		return one(r)
	case 1:
	case 2:
		low = th.intArg(args, 0)
	default:
		th.Fail("wrong number of arguments")
	}
	high := th.intArg(args, len(args)-1)
	if high < low {
		th.failArgument(len(args)-1, "interval is empty")
	}
	return one(math.Floor(r*float64(high-low+1)) + float64(low))
}

// bitsArg returns an argument, rounded to an integer, modulo 2^32. Beyond 2^51 the result is not the remainder, but
// it is the same as in Redis, on which hash functions such as FNV depend: adding the constant moves the integer to the
// low bits of the float.
func (th *Thread) bitsArg(args []Value, i int) uint32 {
	return uint32(math.Float64bits(th.numberArg(args, i) + (1<<52 + 1<<51)))
}

// bitLibrary returns the "bit" library of bitwise operations, whose results are signed 32-bit integers.
func bitLibrary() *Table {
	signed := func(n uint32) []Value { return one(float64(int32(n))) }
	functions := map[string]Native{
		"tobit": func(th *Thread, args []Value) []Value { return signed(th.bitsArg(args, 0)) },
		"bnot":  func(th *Thread, args []Value) []Value { return signed(^th.bitsArg(args, 0)) },
		"bswap": func(th *Thread, args []Value) []Value { return signed(bits.ReverseBytes32(th.bitsArg(args, 0))) },
		"tohex": func(th *Thread, args []Value) []Value {
			text, digits := fmt.Sprintf("%08x", th.bitsArg(args, 0)), 8
			if len(args) > 1 {
				digits = int(max(int32(th.bitsArg(args, 1)), -8))
			}
			if digits < 0 {
				text, digits = strings.ToUpper(text), -digits
			}
			return one(text[8-min(digits, 8):])
		},
	}
	for name, f := range map[string]func(a, b uint32) uint32{
		"band": func(a, b uint32) uint32 { return a & b },
		"bor":  func(a, b uint32) uint32 { return a | b },
		"bxor": func(a, b uint32) uint32 { return a ^ b },
	} {
		functions[name] = func(th *Thread, args []Value) []Value {
			n := th.bitsArg(args, 0)
			for i := 1; i < len(args); i++ {
				n = f(n, th.bitsArg(args, i))
			}
			return signed(n)
		}
	}
	for name, f := range map[string]func(a uint32, by int) uint32{
		"lshift":  func(a uint32, by int) uint32 { return a << by },
		"rshift":  func(a uint32, by int) uint32 { return a >> by },
		"arshift": func(a uint32, by int) uint32 { return uint32(int32(a) >> by) },
		"rol":     bits.RotateLeft32,
		"ror":     func(a uint32, by int) uint32 { return bits.RotateLeft32(a, -by) },
	} {
		functions[name] = func(th *Thread, args []Value) []Value {
			return signed(f(th.bitsArg(args, 0), int(th.bitsArg(args, 1)&31)))
		}
	}
	return Library(functions, nil)
}
