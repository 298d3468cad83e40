// Package lua runs untrusted Lua 5.1 scripts with limits on their work and memory.
//
// It uses gopher-lua's parser but not its virtual machine, which cannot account for memory: a concatenation or one
// assignment to a table can allocate a gigabyte. This package compiles the syntax tree into Go closures instead
// (compile.go), and every operation whose cost depends on its operands is charged against the limits before it runs.
//
// A script has no access to files, the network, the process or the clock, and cannot load code. The libraries and
// globals are read-only, so all threads share them, and nothing that one script does is visible to another. Given the
// same input and seed, a script does the same on every run. Coroutines are not implemented.
package lua

import (
	"errors"
	"fmt"
)

// Limits are the resources that one run of a script may use.
type Limits struct {
	// Steps limits the work. A step is the evaluation of one expression, or a similar amount of work in a library.
	Steps int64
	// Bytes limits the total size of the strings, tables and closures that are created, including discarded ones.
	Bytes int64
	// Check, if not nil, is called regularly with the bytes allocated so far. An error from it aborts the script.
	Check func(bytes int64) error
}

// The errors of a script that has exceeded its Limits. A script cannot catch them.
var (
	ErrSteps  = errors.New("the script exceeded its limit of execution steps")
	ErrMemory = errors.New("the script exceeded its memory limit")
)

const (
	// Limits.Check is called after this many steps or bytes.
	checkSteps = 1 << 16
	checkBytes = 1 << 16
	// maxStackBytes limits the estimated size of the call stack, which allows a few thousand nested calls.
	maxStackBytes = 4 << 20
	// maxResults limits the number of values that a library function returns.
	maxResults = 8000
	// bytesPerStep is the number of bytes that can be copied, compared or hashed in one step.
	bytesPerStep = 32
)

// Error is an error that a script has raised and not caught.
type Error struct {
	// Value is the value that the script passed to error(), or the interpreter's error message.
	Value Value
	Line  int
}

func (e *Error) Error() string {
	if s, ok := ToString(e.Value); ok {
		return s
	}
	return "error object is a " + TypeName(e.Value) + " value"
}

// abort is the panic value that ends a script regardless of pcall.
type abort struct{ err error }

// Thread is one run of a script. Its methods report errors by panicking, so they may be called only during Run.
type Thread struct {
	// Host is for use by the caller's native functions.
	Host any
	// Globals holds the shared global variables, and must be read-only. Inputs holds additional global variables for
	// this run only.
	Globals *Table
	Inputs  Table
	Limits  Limits
	// Seed is the state of math.random.
	Seed uint64

	steps, bytes                 int64
	nextStepCheck, nextByteCheck int64
	stackBytes, line, objects    int
	// native is the native function that was called last, for error messages.
	native *Function
	// callers has an element for each active call: the line from which it was made, or 0 if a native function or a tail
	// call made it. inLua reports whether the innermost call is of a Lua function.
	callers []int
	inLua   bool
	// tailCallee is the function that continues a call that has just returned, if any.
	tailCallee *Function
}

// Run calls f, which may use the thread. It returns an *Error if the script raised one. Any other error means that
// the script was aborted.
func (th *Thread) Run(f func()) (err error) {
	defer func() {
		switch e := recover().(type) {
		case nil:
		case *Error:
			err = e
		case abort:
			err = e.err
		default:
			// The script has changed only its own memory, so a bug in the interpreter need not end the process.
			err = fmt.Errorf("internal error in the Lua interpreter: %v", e)
		}
	}()
	f()
	return nil
}

// Abort ends the script. Run returns err.
func (th *Thread) Abort(err error) { panic(abort{err}) }

// Raise raises a Lua error with the given value.
func (th *Thread) Raise(v Value) { panic(&Error{v, th.line}) }

// Fail raises a Lua error whose message starts with the current line or, in a native function, the line of its call.
func (th *Thread) Fail(format string, args ...any) {
	line := th.line
	if !th.inLua && len(th.callers) > 0 {
		line = th.callerLine(1)
	}
	th.failAt(line, fmt.Sprintf(format, args...))
}

// failAt raises a Lua error whose message starts with a line, unless that is 0.
func (th *Thread) failAt(line int, message string) {
	if line > 0 {
		message = fmt.Sprintf("%s:%d: %s", ChunkName, line, message)
	}
	th.Charge(raiseSteps)
	th.Allocate(len(message))
	th.Raise(message)
}

// raiseSteps is the cost of raising and catching an error.
const raiseSteps = 200

// callerLine returns the line of the active call at a level, where 1 is the innermost, or 0 if there is none.
func (th *Thread) callerLine(level int) int {
	if level > len(th.callers) {
		return 0
	}
	return th.callers[len(th.callers)-level]
}

// Charge counts steps against Limits.Steps, and aborts the script if the limit is exceeded.
func (th *Thread) Charge(steps int) {
	if th.steps += int64(steps); th.steps > th.nextStepCheck {
		th.check()
	}
}

// Allocate counts bytes against Limits.Bytes, and aborts the script if the limit is exceeded. Call it before allocating
// the memory.
func (th *Thread) Allocate(bytes int) {
	th.steps += int64(bytes / bytesPerStep)
	if th.bytes += int64(bytes); th.bytes > th.nextByteCheck {
		th.check()
	}
}

func (th *Thread) check() {
	switch l := &th.Limits; {
	case th.bytes > l.Bytes:
		th.Abort(ErrMemory)
	case th.steps > l.Steps:
		th.Abort(ErrSteps)
	case l.Check != nil:
		if err := l.Check(th.bytes); err != nil {
			th.Abort(err)
		}
	}
	th.nextStepCheck, th.nextByteCheck = min(th.steps+checkSteps, th.Limits.Steps), min(th.bytes+checkBytes, th.Limits.Bytes)
}

// chargeString charges for hashing or comparing v, if it is a string.
func (th *Thread) chargeString(v Value) {
	if s, ok := v.(string); ok && len(s) >= bytesPerStep {
		th.Charge(len(s) / bytesPerStep)
	}
}

// enter adds a frame of the given size to th.stackBytes, and raises an error on stack overflow. The caller must
// subtract the size when the call returns.
func (th *Thread) enter(bytes int) {
	if th.stackBytes += bytes; th.stackBytes > maxStackBytes {
		th.Fail("stack overflow")
	}
}

// Call calls a function, or a table with the metamethod __call. The callee may keep and modify args.
func (th *Thread) Call(callee Value, args ...Value) []Value {
	fn, ok := callee.(*Function)
	if !ok {
		if fn, ok = metamethod(callee, "__call").(*Function); !ok {
			th.Fail("attempt to call a %s value", TypeName(callee))
		}
		args = append([]Value{callee}, args...)
	}
	line, inLua := 0, th.inLua
	if inLua {
		line = th.line
	}
	th.callers = append(th.callers, line)
	results := th.activate(fn, args)
	for th.tailCallee != nil {
		fn, th.tailCallee, th.callers[len(th.callers)-1] = th.tailCallee, nil, 0
		results = th.activate(fn, results)
	}
	th.callers, th.inLua = th.callers[:len(th.callers)-1], inLua
	th.Charge(len(results))
	return results
}

// activate runs a function in a new stack frame.
func (th *Thread) activate(fn *Function, args []Value) (results []Value) {
	th.Charge(callSteps + len(args))
	size := nativeFrameBytes + slotBytes*len(args)
	if th.inLua = fn.native == nil; th.inLua {
		size += fn.proto.frameBytes
		th.enter(size)
		results = fn.run(th, args)
	} else {
		th.enter(size)
		th.native = fn
		results = fn.native(th, args)
	}
	th.stackBytes -= size
	return results
}

const (
	callSteps        = 8
	nativeFrameBytes = 512
)

// protect calls f and returns the Lua error that it raises, if any. Any other panic is returned as an Error whose value
// is an escaped, so that Try can panic again.
func (th *Thread) protect(f func()) (err *Error) {
	stackBytes, calls, inLua := th.stackBytes, len(th.callers), th.inLua
	defer func() {
		if e := recover(); e != nil {
			var ok bool
			if err, ok = e.(*Error); !ok {
				// Try panics again after this deferred call has returned, because nested panics take quadratic time in
				// a deep stack.
				err = &Error{Value: escaped{e}}
			}
			th.stackBytes, th.callers, th.inLua = stackBytes, th.callers[:calls], inLua
		}
	}()
	f()
	return nil
}

// escaped wraps a panic value that is not a Lua error, such as an abort. A script must not be able to catch it.
type escaped struct{ value any }

// Try calls f and returns the Lua error that it raises, if any.
func (th *Thread) Try(f func()) *Error {
	err := th.protect(f)
	if err != nil {
		if e, ok := err.Value.(escaped); ok {
			panic(e.value)
		}
		th.Charge(raiseSteps)
	}
	return err
}

// buffer builds a string within a thread's memory limit.
type buffer struct {
	th *Thread
	b  []byte
}

func (b *buffer) add(s string) {
	b.th.Allocate(len(s))
	b.b = append(b.b, s...)
}

func (b *buffer) String() string { return string(b.b) }
