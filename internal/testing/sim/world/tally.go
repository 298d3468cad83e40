package world

import (
	"fmt"
	"reflect"
	"strings"
)

// The helpers in this file work on tallies: structs of int counters, possibly nested, that record the events of
// a run.

// number is one event counter and its name.
type number struct {
	name  string
	value reflect.Value
}

func numbers(v reflect.Value) (list []number) {
	for i := range v.NumField() {
		switch f := v.Field(i); f.Kind() {
		case reflect.Int:
			list = append(list, number{v.Type().Field(i).Name, f})
		case reflect.Struct:
			list = append(list, numbers(f)...)
		}
	}
	return list
}

// Add adds each field of one struct of event counters to the same field of the destination.
func Add[T any](to, more *T) {
	from := numbers(reflect.ValueOf(more).Elem())
	for i, n := range numbers(reflect.ValueOf(to).Elem()) {
		n.value.SetInt(n.value.Int() + from[i].value.Int())
	}
}

// Missing returns the names of the counters in t that are zero.
func Missing[T any](t *T) (names []string) {
	for _, n := range numbers(reflect.ValueOf(t).Elem()) {
		if n.value.Int() == 0 {
			names = append(names, n.name)
		}
	}
	return names
}

// Text formats the counters in t as a comma-separated list.
func Text[T any](t *T) string {
	var b strings.Builder
	for _, n := range numbers(reflect.ValueOf(t).Elem()) {
		fmt.Fprintf(&b, "%s %d, ", strings.ToLower(n.name), n.value.Int())
	}
	return strings.TrimSuffix(b.String(), ", ")
}
