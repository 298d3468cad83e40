package lua

import (
	"fmt"

	"github.com/yuin/gopher-lua/ast"
)

type (
	// expression evaluates to one value.
	expression func(*frame) Value
	// expressionList evaluates to any number of values, in a slice that the caller may keep.
	expressionList func(*frame) []Value
)

func constant(v Value) expression { return func(*frame) Value { return v } }

func (c *compiler) expression(e ast.Expr) expression {
	defer c.descend(e, 0)()
	switch e := e.(type) {
	case *ast.NilExpr:
		return constant(nil)
	case *ast.TrueExpr:
		return constant(true)
	case *ast.FalseExpr:
		return constant(false)
	case *ast.StringExpr:
		return constant(spelling(e.Value))
	case *ast.NumberExpr:
		n, ok := parseNumber(e.Value)
		if !ok {
			c.fail(fmt.Sprintf("malformed number near '%.80s'", e.Value))
		}
		return constant(n)
	case *ast.IdentExpr:
		return c.variable(e.Value)
	case *ast.AttrGetExpr:
		object, key, name := c.expression(e.Object), c.expression(e.Key), c.describe(e.Object)
		c.steps += 2
		return func(f *frame) Value { return f.th.index(object(f), key(f), name) }
	case *ast.FuncCallExpr:
		call := c.call(e, false)
		return func(f *frame) Value { return first(call(f)) }
	case *ast.Comma3Expr:
		c.checkVariadic()
		return func(f *frame) Value { return first(f.varargs) }
	case *ast.FunctionExpr:
		return c.closure(e, false)
	case *ast.TableExpr:
		return c.constructor(e)
	}
	return c.operation(e)
}

func (c *compiler) operation(e ast.Expr) expression {
	switch e := e.(type) {
	case *ast.LogicalOpExpr:
		left, right, stopAt := c.expression(e.Lhs), c.expression(e.Rhs), e.Operator == "or"
		return func(f *frame) Value {
			if v := left(f); isTrue(v) == stopAt {
				return v
			}
			return right(f)
		}
	case *ast.RelationalOpExpr:
		return c.comparison(e)
	case *ast.ArithmeticOpExpr:
		op, left, right := arithmeticOf(e.Operator), c.expression(e.Lhs), c.expression(e.Rhs)
		nameA, nameB := c.describe(e.Lhs), c.describe(e.Rhs)
		if e.Operator == "^" {
			c.steps += elementarySteps
		}
		return func(f *frame) Value {
			a, b := left(f), right(f)
			if x, ok := a.(float64); ok {
				if y, ok := b.(float64); ok {
					return op.apply(x, y)
				}
			}
			return f.th.calculate(op, a, b, nameA, nameB)
		}
	case *ast.StringConcatOpExpr:
		left, right, nameA, nameB := c.expression(e.Lhs), c.expression(e.Rhs), c.describe(e.Lhs), c.describe(e.Rhs)
		return func(f *frame) Value { return f.th.concat(left(f), right(f), nameA, nameB) }
	case *ast.UnaryMinusOpExpr:
		op, operand, name := arithmeticOf("negate"), c.expression(e.Expr), c.describe(e.Expr)
		return func(f *frame) Value {
			v := operand(f)
			return f.th.calculate(op, v, v, name, name)
		}
	case *ast.UnaryNotOpExpr:
		operand := c.expression(e.Expr)
		return func(f *frame) Value { return !isTrue(operand(f)) }
	case *ast.UnaryLenOpExpr:
		operand, name := c.expression(e.Expr), c.describe(e.Expr)
		return func(f *frame) Value { return f.th.length(operand(f), name) }
	}
	c.fail(fmt.Sprintf("unsupported expression %T", e))
	return nil
}

func (c *compiler) comparison(e *ast.RelationalOpExpr) expression {
	left, right, orEqual := c.expression(e.Lhs), c.expression(e.Rhs), len(e.Operator) == 2
	switch e.Operator {
	case "==", "~=":
		want := e.Operator == "=="
		return func(f *frame) Value { return f.th.equal(left(f), right(f)) == want }
	case "<", "<=":
		return func(f *frame) Value { return f.th.less(left(f), right(f), orEqual) }
	}
	return func(f *frame) Value {
		a, b := left(f), right(f)
		return f.th.less(b, a, orEqual)
	}
}

func (c *compiler) variable(name string) expression {
	switch l, upvalue := c.resolve(name); {
	case l != nil:
		return func(f *frame) Value {
			if l.captured {
				return *f.slots[l.slot].(*Value)
			}
			return f.slots[l.slot]
		}
	case upvalue >= 0:
		return func(f *frame) Value { return *f.upvalues[upvalue] }
	}
	name = spelling(name)
	key := Value(name)
	c.steps += 2
	return func(f *frame) Value {
		v := f.th.Inputs.Get(key)
		if v == nil {
			v = f.th.Globals.Get(key)
		}
		if v == nil {
			f.th.Fail("Script attempted to access nonexistent global variable '%s'", name)
		}
		return v
	}
}

// describe names the variable or field that an expression refers to, for error messages, or returns "".
func (c *compiler) describe(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.IdentExpr:
		switch l, upvalue := c.resolve(e.Value); {
		case l != nil:
			return "local '" + spelling(e.Value) + "'"
		case upvalue >= 0:
			return "upvalue '" + spelling(e.Value) + "'"
		}
		return "global '" + spelling(e.Value) + "'"
	case *ast.AttrGetExpr:
		if key, ok := e.Key.(*ast.StringExpr); ok {
			return "field '" + spelling(key.Value) + "'"
		}
		return "field '?'"
	}
	return ""
}

func (c *compiler) checkVariadic() {
	if !c.proto.variadic {
		c.fail("cannot use '...' outside a vararg function")
	}
	c.proto.usesDots = true
}

// expansion compiles a function call or "...", which expands to all of its values when it is last in a list. It returns
// nil for any other expression, and for one in parentheses.
func (c *compiler) expansion(e ast.Expr) expressionList {
	if call, ok := e.(*ast.FuncCallExpr); ok && !call.AdjustRet {
		defer c.descend(e, 0)()
		return c.call(call, false)
	}
	if dots, ok := e.(*ast.Comma3Expr); ok && !dots.AdjustRet {
		c.checkVariadic()
		return func(f *frame) []Value {
			f.th.Charge(len(f.varargs))
			return append([]Value(nil), f.varargs...)
		}
	}
	return nil
}

func (c *compiler) list(list []ast.Expr) expressionList {
	defer c.descend(nil, len(list))()
	var fixed []expression
	var rest expressionList
	for i, e := range list {
		if i == len(list)-1 {
			if rest = c.expansion(e); rest != nil {
				break
			}
		}
		fixed = append(fixed, c.expression(e))
	}
	if rest != nil && len(fixed) == 0 {
		return rest
	}
	return func(f *frame) []Value {
		values := make([]Value, len(fixed))
		for i, e := range fixed {
			values[i] = e(f)
		}
		if rest != nil {
			values = append(values, rest(f)...)
		}
		return values
	}
}

// call compiles a function call. A tail call of a Lua function only evaluates to its arguments, and leaves the function
// in Thread.tailCallee.
func (c *compiler) call(e *ast.FuncCallExpr, isTail bool) expressionList {
	line := c.line
	invoke := func(th *Thread, callee Value, args []Value, name string) []Value {
		th.line = line
		if fn, ok := callee.(*Function); ok && isTail && fn.proto != nil {
			th.tailCallee = fn
			return args
		} else if !ok && metamethod(callee, "__call") == nil {
			th.failType("call", callee, name)
		}
		results := th.Call(callee, args...)
		th.line = line
		return results
	}
	if e.Func != nil {
		callee, args, name := c.expression(e.Func), c.list(e.Args), c.describe(e.Func)
		return func(f *frame) []Value { return invoke(f.th, callee(f), args(f), name) }
	}
	receiver, args, receiverName := c.expression(e.Receiver), c.list(e.Args), c.describe(e.Receiver)
	method, name := Value(spelling(e.Method)), "method '"+spelling(e.Method)+"'"
	return func(f *frame) []Value {
		self := receiver(f)
		return invoke(f.th, f.th.index(self, method, receiverName), append([]Value{self}, args(f)...), name)
	}
}

func (c *compiler) closure(e *ast.FunctionExpr, isMethod bool) expression {
	p := c.function(e, isMethod)
	return func(f *frame) Value {
		f.th.Allocate(closureBytes + slotBytes*len(p.captures))
		f.th.objects++
		fn := &Function{proto: p, upvalues: make([]*Value, len(p.captures)), id: f.th.objects}
		for i, u := range p.captures {
			if u.local != nil {
				fn.upvalues[i] = f.slots[u.local.slot].(*Value)
			} else {
				fn.upvalues[i] = f.upvalues[u.upvalue]
			}
		}
		return fn
	}
}

func (c *compiler) constructor(e *ast.TableExpr) expression {
	defer c.descend(e, 2*len(e.Fields))()
	type field struct{ key, value expression }
	var fields []field
	var rest expressionList
	for i, x := range e.Fields {
		if x.Key != nil {
			fields = append(fields, field{c.expression(x.Key), c.expression(x.Value)})
			continue
		}
		if i == len(e.Fields)-1 {
			if rest = c.expansion(x.Value); rest != nil {
				break
			}
		}
		fields = append(fields, field{nil, c.expression(x.Value)})
	}
	return func(f *frame) Value {
		var elements []Value
		var keyed []entry
		for _, x := range fields {
			if x.key == nil {
				elements = append(elements, x.value(f))
			} else {
				keyed = append(keyed, entry{x.key(f), x.value(f)})
			}
		}
		if rest != nil {
			elements = append(elements, rest(f)...)
		}
		t := f.th.NewTable(elements...)
		for _, x := range keyed {
			if i := arrayIndex(x.key); i < 0 || i >= len(elements) { // a positional value takes precedence
				f.th.Set(t, x.key, x.value)
			}
		}
		return t
	}
}
