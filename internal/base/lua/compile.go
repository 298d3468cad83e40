package lua

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/yuin/gopher-lua/ast"
	"github.com/yuin/gopher-lua/parse"
)

// ChunkName is the name of the script in error messages.
const ChunkName = "user_script"

// Limits on a script's source. The limits on nesting, locals and upvalues are close to those of the reference Lua.
const (
	MaxSourceBytes = 256 << 10
	maxNesting     = 1000
	maxLocals      = 200
	maxUpvalues    = 60
)

// Compile compiles a script into a function. The function has no upvalues, so threads can share it.
func Compile(source string) (fn *Function, err error) {
	if len(source) > MaxSourceBytes {
		return nil, fmt.Errorf("a script must have at most %d bytes, got %d", MaxSourceBytes, len(source))
	}
	defer func() {
		switch e := recover().(type) {
		case nil:
		case syntaxError:
			err = e
		default:
			err = fmt.Errorf("internal error in the Lua compiler: %v", e)
		}
	}()
	source = normalize(source)
	checkNesting(source)
	chunk, err := parse.Parse(strings.NewReader(source), ChunkName)
	if e, ok := errors.AsType[*parse.Error](err); ok {
		if e.Pos.Line == parse.EOF {
			return nil, syntaxError{strings.Count(source, "\n") + 1, e.Message + " near '<eof>'"}
		}
		return nil, syntaxError{e.Pos.Line, fmt.Sprintf("%s near '%.80s'", e.Message, spelling(e.Token))}
	} else if err != nil {
		return nil, err
	}
	c := &compiler{}
	return &Function{proto: c.function(&ast.FunctionExpr{ParList: &ast.ParList{HasVargs: true}, Stmts: chunk}, false)}, nil
}

// checkNesting rejects a script with very deep brackets or very long chains of unary operators before it is parsed,
// because the parser's stack takes hundreds of bytes for each level.
func checkNesting(source string) {
	scanner, lexer := parse.NewScanner(strings.NewReader(source), ChunkName), &parse.Lexer{}
	for depth, unary := 0, 0; ; {
		token, err := scanner.Scan(lexer)
		if err != nil || token.Type == parse.EOF {
			return // the parser reports the error
		}
		switch lexer.PrevTokenType = token.Type; token.Type {
		case '(', '{', '[':
			depth++
		case ')', '}', ']':
			depth--
		case '-', '#', parse.TNot:
			unary++
		default:
			unary = 0
		}
		if depth+unary > maxNesting {
			panic(syntaxError{token.Pos.Line, errNesting})
		}
	}
}

const errNesting = "chunk has too many syntax levels"

type syntaxError struct {
	line    int
	message string
}

func (e syntaxError) Error() string { return fmt.Sprintf("%s:%d: %s", ChunkName, e.line, e.message) }

// prototype is a compiled function.
type prototype struct {
	params   []*local
	variadic bool
	// arg is the implicit local variable of a variadic function. It holds the extra arguments as a table, unless the
	// function uses "...".
	arg      *local
	usesDots bool
	slots    int
	// frameBytes is the estimated stack memory of one call.
	frameBytes int
	// captures lists where a new closure finds its upvalues in the frame that creates it.
	captures []capture
	body     statement
}

// local is a local variable. If a closure captures it, its slot holds a *Value instead of the value. Captures are known
// only after the whole function is compiled, so the compiled code checks the captured field at run time.
type local struct {
	name     string
	slot     int
	captured bool
	// used is set if the code refers to the variable.
	used bool
}

// capture is the source of a closure's upvalue: a local variable of the enclosing function if local is not nil, and
// otherwise one of that function's upvalues.
type capture struct {
	name    string
	local   *local
	upvalue int
}

// frame is the state of one call of a Lua function.
type frame struct {
	th               *Thread
	slots            []Value
	upvalues         []*Value
	varargs, results []Value
}

// declare creates a new instance of a local variable.
func (f *frame) declare(l *local, v Value) {
	if l.captured {
		f.th.Allocate(2 * slotBytes)
		f.slots[l.slot] = new(v)
	} else {
		f.slots[l.slot] = v
	}
}

func (fn *Function) run(th *Thread, args []Value) []Value {
	p := fn.proto
	th.Charge(p.slots)
	f := &frame{th: th, slots: make([]Value, p.slots), upvalues: fn.upvalues}
	for i, l := range p.params {
		f.declare(l, nth(args, i))
	}
	if p.variadic && len(args) > len(p.params) {
		f.varargs = args[len(p.params):]
	}
	if p.arg != nil && p.arg.used {
		var arg Value
		if !p.usesDots {
			t := th.NewTable(slices.Clone(f.varargs)...)
			th.Set(t, "n", float64(len(f.varargs)))
			arg = t
		}
		f.declare(p.arg, arg)
	}
	p.body(f)
	return f.results
}

// compiler holds the state of the function that is being compiled.
type compiler struct {
	parent *compiler
	proto  *prototype
	// locals lists the variables in scope, in the order of their slots.
	locals []*local
	loops  int
	// nesting is the depth in the syntax tree, and stackBytes the estimated stack memory at that depth.
	nesting, stackBytes int
	// steps counts the expressions of the current statement. They are charged against Limits.Steps together, when the
	// statement starts.
	steps int
	line  int
}

func (c *compiler) fail(message string) { panic(syntaxError{c.line, message}) }

// descend enters one level of the syntax tree. It checks the nesting limit, counts a step, and adds the level and its
// temporary values to the stack estimate. Call the returned function to leave the level.
func (c *compiler) descend(node ast.PositionHolder, temporaries int) (leave func()) {
	const levelBytes = 160
	bytes := levelBytes + slotBytes*temporaries
	if node != nil && node.Line() > 0 {
		c.line = node.Line()
	}
	if c.nesting, c.stackBytes, c.steps = c.nesting+1, c.stackBytes+bytes, c.steps+1; c.nesting > maxNesting {
		c.fail(errNesting)
	}
	c.proto.frameBytes = max(c.proto.frameBytes, c.stackBytes)
	return func() { c.nesting, c.stackBytes = c.nesting-1, c.stackBytes-bytes }
}

func (c *compiler) function(e *ast.FunctionExpr, isMethod bool) *prototype {
	p := &prototype{variadic: e.ParList.HasVargs}
	inner := &compiler{parent: c, proto: p, nesting: c.nesting, line: c.line}
	if isMethod {
		p.params = append(p.params, inner.declare("self"))
	}
	for _, name := range e.ParList.Names {
		p.params = append(p.params, inner.declare(name))
	}
	if isChunk := c.proto == nil; p.variadic && !isChunk {
		p.arg = inner.declare("arg")
	}
	p.body = inner.block(e.Stmts)
	p.frameBytes += slotBytes * p.slots
	return p
}

func (c *compiler) declare(name string) *local {
	if len(c.locals) == maxLocals {
		c.fail(fmt.Sprintf("function has more than %d local variables", maxLocals))
	}
	l := &local{name: name, slot: len(c.locals)}
	c.locals = append(c.locals, l)
	c.proto.slots = max(c.proto.slots, len(c.locals))
	return l
}

// resolve looks up a variable by name. It returns the local variable if there is one, and otherwise the index of the
// upvalue. For a global, it returns nil and -1.
func (c *compiler) resolve(name string) (l *local, upvalue int) {
	for _, l := range slices.Backward(c.locals) {
		if l.name == name {
			l.used = true
			return l, -1
		}
	}
	if c.parent == nil || c.parent.proto == nil {
		return nil, -1
	}
	if i := slices.IndexFunc(c.proto.captures, func(u capture) bool { return u.name == name }); i >= 0 {
		return nil, i
	}
	if l, upvalue = c.parent.resolve(name); l != nil {
		l.captured = true
	} else if upvalue < 0 {
		return nil, -1
	}
	if c.proto.captures = append(c.proto.captures, capture{name, l, upvalue}); len(c.proto.captures) > maxUpvalues {
		c.fail(fmt.Sprintf("function has more than %d upvalues", maxUpvalues))
	}
	return nil, len(c.proto.captures) - 1
}
