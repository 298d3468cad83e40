package lua

import "github.com/yuin/gopher-lua/ast"

// flow is how a statement ended.
type flow uint8

const (
	proceed flow = iota
	breakLoop
	returned
)

type statement func(*frame) flow

// afterLoop converts the flow of a loop's body to the flow of the loop: a break ends only the loop, and a return
// propagates.
func (f flow) afterLoop() flow {
	if f == breakLoop {
		return proceed
	}
	return f
}

// scope opens a lexical scope for local variables, and returns the function that closes it.
func (c *compiler) scope() (leave func()) {
	n := len(c.locals)
	return func() { c.locals = c.locals[:n] }
}

func (c *compiler) block(list []ast.Stmt) statement {
	defer c.scope()()
	return c.statements(list)
}

func (c *compiler) statements(list []ast.Stmt) statement {
	type compiled struct {
		run         statement
		line, steps int
	}
	all, outer := make([]compiled, len(list)), c.steps
	for i, s := range list {
		c.steps = 0
		run := c.statement(s)
		all[i] = compiled{run, s.Line(), c.steps}
	}
	c.steps = outer
	return func(f *frame) flow {
		for i := range all {
			s := &all[i]
			f.th.line = s.line
			f.th.Charge(s.steps)
			if how := s.run(f); how != proceed {
				return how
			}
		}
		return proceed
	}
}

func (c *compiler) statement(s ast.Stmt) statement {
	defer c.descend(s, 0)()
	switch s := s.(type) {
	case *ast.AssignStmt:
		return c.assignment(s)
	case *ast.LocalAssignStmt:
		return c.declaration(s)
	case *ast.FuncDefStmt:
		return c.definition(s)
	case *ast.FuncCallStmt:
		call := c.list([]ast.Expr{s.Expr})
		return func(f *frame) flow {
			call(f)
			return proceed
		}
	case *ast.DoBlockStmt:
		return c.block(s.Stmts)
	case *ast.IfStmt:
		condition, then, otherwise := c.expression(s.Condition), c.block(s.Then), c.block(s.Else)
		return func(f *frame) flow {
			if isTrue(condition(f)) {
				return then(f)
			}
			return otherwise(f)
		}
	case *ast.ReturnStmt:
		results := c.results(s.Exprs)
		return func(f *frame) flow {
			f.results = results(f)
			return returned
		}
	case *ast.BreakStmt:
		if c.loops == 0 {
			c.fail("no loop to break")
		}
		return func(*frame) flow { return breakLoop }
	}
	return c.loop(s)
}

// results compiles the expressions of a return statement.
func (c *compiler) results(list []ast.Expr) expressionList {
	if len(list) == 1 {
		if call, ok := list[0].(*ast.FuncCallExpr); ok && !call.AdjustRet {
			defer c.descend(call, 0)()
			return c.call(call, true)
		}
	}
	return c.list(list)
}

func (c *compiler) loop(s ast.Stmt) statement {
	c.loops++
	defer func() { c.loops-- }()
	defer c.scope()()
	switch s := s.(type) {
	case *ast.WhileStmt:
		condition, body := c.expression(s.Condition), c.statements(s.Stmts)
		steps := c.steps
		return func(f *frame) flow {
			for ; isTrue(condition(f)); f.th.Charge(steps) {
				if how := body(f); how != proceed {
					return how.afterLoop()
				}
			}
			return proceed
		}
	case *ast.RepeatStmt:
		body := c.statements(s.Stmts)
		condition := c.expression(s.Condition)
		steps := c.steps
		return func(f *frame) flow {
			for ; ; f.th.Charge(steps) {
				if how := body(f); how != proceed || isTrue(condition(f)) {
					return how.afterLoop()
				}
			}
		}
	case *ast.NumberForStmt:
		return c.numericFor(s)
	case *ast.GenericForStmt:
		return c.genericFor(s)
	}
	c.fail("Lua 5.1 has no goto or labels")
	return nil
}

func (c *compiler) numericFor(s *ast.NumberForStmt) statement {
	bound := func(e ast.Expr, what string) func(*frame) float64 {
		if e == nil {
			return func(*frame) float64 { return 1 }
		}
		value := c.expression(e)
		return func(f *frame) float64 {
			n, ok := f.th.toNumber(value(f))
			if !ok {
				f.th.Fail("'for' %s must be a number", what)
			}
			return n
		}
	}
	start, limit, step := bound(s.Init, "initial value"), bound(s.Limit, "limit"), bound(s.Step, "step")
	variable, body := c.declare(s.Name), c.statements(s.Stmts)
	return func(f *frame) flow {
		i, last, by := start(f), limit(f), step(f)
		// Lua steps back once before the loop, which can round a fractional start.
		for i = i - by + by; by > 0 && i <= last || by <= 0 && i >= last; i += by {
			f.th.Charge(2)
			f.declare(variable, i)
			if how := body(f); how != proceed {
				return how.afterLoop()
			}
		}
		return proceed
	}
}

func (c *compiler) genericFor(s *ast.GenericForStmt) statement {
	start, variables, body := c.list(s.Exprs), c.declareAll(s.Names), c.statements(s.Stmts)
	return func(f *frame) flow {
		values := start(f)
		for iterator, state, control := first(values), nth(values, 1), nth(values, 2); ; {
			values = f.th.Call(iterator, state, control)
			if control = first(values); control == nil {
				return proceed
			}
			f.declareAll(variables, values)
			if how := body(f); how != proceed {
				return how.afterLoop()
			}
		}
	}
}

func (c *compiler) declareAll(names []string) (variables []*local) {
	for _, name := range names {
		variables = append(variables, c.declare(name))
	}
	return variables
}

func (f *frame) declareAll(variables []*local, values []Value) {
	f.th.Charge(len(variables))
	for i, l := range variables {
		f.declare(l, nth(values, i))
	}
}

func (c *compiler) declaration(s *ast.LocalAssignStmt) statement {
	if len(s.Names) != 1 || len(s.Exprs) != 1 {
		values, variables := c.list(s.Exprs), c.declareAll(s.Names)
		return func(f *frame) flow {
			f.declareAll(variables, values(f))
			return proceed
		}
	}
	// The parser sets the last line only for "local function f", in whose body f is in scope.
	if _, ok := s.Exprs[0].(*ast.FunctionExpr); ok && s.LastLine() != 0 {
		variable, value := c.declare(s.Names[0]), c.expression(s.Exprs[0])
		target := c.target(&ast.IdentExpr{Value: s.Names[0]})
		return func(f *frame) flow {
			f.declare(variable, nil)
			target.store(f, nil, nil, value(f))
			return proceed
		}
	}
	value, variable := c.expression(s.Exprs[0]), c.declare(s.Names[0])
	return func(f *frame) flow {
		f.declare(variable, value(f))
		return proceed
	}
}

// target is the left side of an assignment. Its object and key are nil unless it is a field of a table.
type target struct {
	object, key expression
	store       func(f *frame, object, key, value Value)
}

func (t *target) locate(f *frame) (object, key Value) {
	if t.object == nil {
		return nil, nil
	}
	return t.object(f), t.key(f)
}

func (c *compiler) target(e ast.Expr) target {
	if field, ok := e.(*ast.AttrGetExpr); ok {
		name := c.describe(field.Object)
		return target{c.expression(field.Object), c.expression(field.Key), func(f *frame, object, key, value Value) {
			f.th.assign(object, key, value, name)
		}}
	}
	variable, ok := e.(*ast.IdentExpr)
	if !ok {
		c.fail("syntax error: cannot assign to this expression")
	}
	c.steps++
	l, upvalue := c.resolve(variable.Value)
	return target{store: func(f *frame, _, _, value Value) {
		switch {
		case l != nil && l.captured:
			*f.slots[l.slot].(*Value) = value
		case l != nil:
			f.slots[l.slot] = value
		case upvalue >= 0:
			*f.upvalues[upvalue] = value
		default:
			f.th.checkWritable(f.th.Globals)
		}
	}}
}

func assignOne(t target, value expression) statement {
	return func(f *frame) flow {
		object, key := t.locate(f)
		t.store(f, object, key, value(f))
		return proceed
	}
}

func (c *compiler) assignment(s *ast.AssignStmt) statement {
	if len(s.Lhs) == 1 && len(s.Rhs) == 1 {
		return assignOne(c.target(s.Lhs[0]), c.expression(s.Rhs[0]))
	}
	defer c.descend(s, 2*len(s.Lhs))()
	var targets []target
	for _, e := range s.Lhs {
		targets = append(targets, c.target(e))
	}
	list := c.list(s.Rhs)
	return func(f *frame) flow {
		places := make([]entry, len(targets))
		for i := range targets {
			places[i].key, places[i].value = targets[i].locate(f)
		}
		values := list(f)
		for i := len(targets) - 1; i >= 0; i-- {
			targets[i].store(f, places[i].key, places[i].value, nth(values, i))
		}
		return proceed
	}
}

func (c *compiler) definition(s *ast.FuncDefStmt) statement {
	name := s.Name.Func
	if name == nil {
		name = &ast.AttrGetExpr{Object: s.Name.Receiver, Key: &ast.StringExpr{Value: s.Name.Method}}
	}
	return assignOne(c.target(name), c.closure(s.Func, s.Name.Func == nil))
}
