package lua

import (
	"cmp"
	"math"
)

// maxMetaChain limits how many tables a lookup follows through __index or __newindex.
const maxMetaChain = 100

func metamethod(v Value, event string) Value {
	if t, ok := v.(*Table); ok && t.meta != nil {
		return t.meta.Get(event)
	}
	return nil
}

// either returns a's metamethod for event, or b's if a has none.
func either(a, b Value, event string) Value {
	return cmp.Or(metamethod(a, event), metamethod(b, event))
}

// failType raises the error for an operation on a value of the wrong type. name describes the variable, if known.
func (th *Thread) failType(operation string, v Value, name string) {
	if name == "" {
		th.Fail("attempt to %s a %s value", operation, TypeName(v))
	}
	th.Fail("attempt to %s %s (a %s value)", operation, name, TypeName(v))
}

func (th *Thread) index(object, key Value, name string) Value {
	for range maxMetaChain {
		th.chargeString(key)
		t, ok := object.(*Table)
		if !ok {
			if _, ok := object.(string); !ok {
				th.failType("index", object, name)
			}
			t, _ = th.Globals.Get("string").(*Table)
		}
		if v := t.Get(key); v == nil && t == th.Globals {
			return th.Inputs.Get(key)
		} else if v != nil || t.meta == nil {
			return v
		}
		th.Charge(4)
		switch handler := t.meta.Get("__index").(type) {
		case nil:
			return nil
		case *Function:
			return first(th.Call(handler, object, key))
		default:
			object, name = handler, ""
		}
	}
	th.Fail("loop in gettable")
	return nil
}

func (th *Thread) assign(object, key, value Value, name string) {
	for range maxMetaChain {
		t, ok := object.(*Table)
		if !ok {
			th.failType("index", object, name)
		}
		handler := metamethod(t, "__newindex")
		if handler == nil || t.Get(key) != nil {
			th.Set(t, key, value)
			return
		}
		th.Charge(4)
		th.chargeString(key)
		if _, ok := handler.(*Function); ok {
			th.Call(handler, object, key, value)
			return
		}
		object, name = handler, ""
	}
	th.Fail("loop in settable")
}

// arithmetic is an arithmetic operator.
type arithmetic struct {
	event string
	apply func(a, b float64) float64
}

func arithmeticOf(operator string) arithmetic {
	switch operator {
	case "+":
		return arithmetic{"__add", func(a, b float64) float64 { return a + b }}
	case "-":
		return arithmetic{"__sub", func(a, b float64) float64 { return a - b }}
	case "*":
		return arithmetic{"__mul", func(a, b float64) float64 { return a * b }}
	case "/":
		return arithmetic{"__div", func(a, b float64) float64 { return a / b }}
	case "%":
		// The conversion prevents a fused multiply-add, which would round differently on some processors.
		return arithmetic{"__mod", func(a, b float64) float64 { return a - float64(math.Floor(a/b)*b) }}
	case "^":
		return arithmetic{"__pow", pow}
	}
	return arithmetic{"__unm", func(a, _ float64) float64 { return -a }}
}

// calculate applies an operator to operands that are not both numbers.
func (th *Thread) calculate(op arithmetic, a, b Value, nameA, nameB string) Value {
	x, okA := th.toNumber(a)
	y, okB := th.toNumber(b)
	if okA && okB {
		return op.apply(x, y)
	}
	handler := either(a, b, op.event)
	if handler == nil && okA {
		th.failType("perform arithmetic on", b, nameB)
	} else if handler == nil {
		th.failType("perform arithmetic on", a, nameA)
	}
	return first(th.Call(handler, a, b))
}

func (th *Thread) concat(a, b Value, nameA, nameB string) Value {
	x, okA := ToString(a)
	y, okB := ToString(b)
	if th.Charge(8); okA && okB {
		th.Allocate(len(x) + len(y))
		return x + y
	}
	handler := either(a, b, "__concat")
	if handler == nil && okA {
		th.failType("concatenate", b, nameB)
	} else if handler == nil {
		th.failType("concatenate", a, nameA)
	}
	return first(th.Call(handler, a, b))
}

// shared returns the comparison metamethod for event if a and b have the same one, and otherwise nil.
func shared(a, b Value, event string) Value {
	if handler := metamethod(a, event); handler != nil && handler == metamethod(b, event) {
		return handler
	}
	return nil
}

func (th *Thread) equal(a, b Value) bool {
	if th.chargeString(a); a == b {
		return true
	}
	handler := shared(a, b, "__eq")
	return handler != nil && isTrue(first(th.Call(handler, a, b)))
}

// less reports whether a < b, or a <= b if orEqual is set.
func (th *Thread) less(a, b Value, orEqual bool) bool {
	switch x := a.(type) {
	case float64:
		if y, ok := b.(float64); ok {
			return x < y || orEqual && x == y
		}
	case string:
		if y, ok := b.(string); ok {
			th.chargeString(a)
			return x < y || orEqual && x == y
		}
	}
	if handler := shared(a, b, "__le"); handler != nil && orEqual {
		return isTrue(first(th.Call(handler, a, b)))
	}
	switch handler := shared(a, b, "__lt"); {
	case handler != nil && orEqual:
		return !isTrue(first(th.Call(handler, b, a)))
	case handler != nil:
		return isTrue(first(th.Call(handler, a, b)))
	case TypeName(a) == TypeName(b):
		th.Fail("attempt to compare two %s values", TypeName(a))
	}
	th.Fail("attempt to compare %s with %s", TypeName(a), TypeName(b))
	return false
}

func (th *Thread) length(v Value, name string) Value {
	if s, ok := v.(string); ok {
		return float64(len(s))
	}
	t, ok := v.(*Table)
	if !ok {
		th.failType("get length of", v, name)
	}
	return float64(t.Len())
}
