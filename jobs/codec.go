package jobs

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/quirelog/quire/status"
)

// codec is the encoding of a definition that does not use JSON.
type codec struct {
	marshal   func(any) ([]byte, error)
	unmarshal func([]byte, any) error
}

// WithCodec returns a definition that encodes its arguments with the given functions instead of JSON. marshal receives a T,
// and unmarshal a *T.
func (d Definition[T]) WithCodec(marshal func(any) ([]byte, error), unmarshal func([]byte, any) error) Definition[T] {
	d.codec = &codec{marshal, unmarshal}
	return d
}

func (d Definition[T]) encode(args T) (payload []byte, err error) {
	if d.codec != nil {
		payload, err = d.codec.marshal(args)
	} else if payload, err = json.Marshal(&args); err == nil {
		err = checkNull[T](payload)
	}
	if err == nil {
		err = validate(&args)
	}
	if err != nil {
		return nil, status.New(status.InvalidArgument, "invalid arguments for a job of %s: %w", d.Topic, err)
	}
	return payload, nil
}

func (d Definition[T]) decode(payload []byte, args *T) (err error) {
	if d.codec != nil {
		err = d.codec.unmarshal(payload, args)
	} else if err = json.Unmarshal(payload, args); err != nil {
		err = locateFault(payload, err, func(probe []byte) error { return json.Unmarshal(probe, new(T)) })
	} else {
		err = checkNull[T](payload)
	}
	if err == nil {
		err = validate(args)
	}
	if err != nil {
		return fmt.Errorf("invalid payload: %w", err)
	}
	return nil
}

// validate calls the method Validate of the arguments, if they have one.
func validate[T any](args *T) error {
	type validator interface{ Validate() error }
	if v, ok := any(args).(validator); ok {
		return v.Validate()
	}
	if kind := reflect.TypeFor[T]().Kind(); kind == reflect.Pointer || kind == reflect.Interface {
		if v, ok := any(*args).(validator); ok {
			return v.Validate()
		}
	}
	return nil
}

// checkNull rejects the JSON value null, which encoding/json accepts for every type, unless it is the encoding of an empty T.
func checkNull[T any](payload []byte) error {
	t := reflect.TypeFor[T]()
	if k := t.Kind(); k == reflect.Slice || k == reflect.Map || k == reflect.Interface || string(bytes.TrimSpace(payload)) != "null" {
		return nil
	}
	return fmt.Errorf("expected %s, got null", jsonTypeName(t))
}

// locateFault adds the path of the field at fault to err, the error of decoding payload. encoding/json names no field for the
// errors of types such as time.Time, and no index in an array. So locateFault decodes payloads that have only one member of
// an object or array, and descends into the first member that fails.
func locateFault(payload []byte, err error, decode func([]byte) error) error {
	const maxDepth = 16
	var path []string
	var before, after string // the JSON text around the value at path
	for len(path) < maxDepth {
		members, empty := membersOf(payload)
		if len(members) == 0 || decode([]byte(before+empty+after)) != nil { // no object or array belongs here
			break
		}
		i := slices.IndexFunc(members, func(m member) bool {
			cause := decode([]byte(before + empty[:1] + m.label + string(m.value) + empty[1:] + after))
			if cause != nil {
				err = cause
			}
			return cause != nil
		})
		if i < 0 {
			break
		}
		m := members[i]
		path, payload, before, after = append(path, m.name), m.value, before+empty[:1]+m.label, empty[1:]+after
	}
	if e, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		err = fmt.Errorf("expected %s, got %s", jsonTypeName(e.Type), e.Value)
	}
	if len(path) == 0 {
		return err
	}
	return fmt.Errorf("field %.200q: %w", strings.Join(path, "."), err)
}

// member is a field of a JSON object or an element of an array.
type member struct {
	name string
	// label is the JSON text between the bracket and the value.
	label string
	value json.RawMessage
}

// membersOf returns the members of a JSON object or array, and the text of an empty one.
func membersOf(value []byte) (members []member, empty string) {
	var fields map[string]json.RawMessage
	if json.Unmarshal(value, &fields) == nil {
		for _, name := range slices.Sorted(maps.Keys(fields)) {
			quoted, _ := json.Marshal(name) // a string always encodes
			members = append(members, member{name, string(quoted) + ":", fields[name]})
		}
		return members, "{}"
	}
	var elements []json.RawMessage
	if json.Unmarshal(value, &elements) == nil {
		for i, element := range elements {
			members = append(members, member{name: strconv.Itoa(i), value: element})
		}
	}
	return members, "[]"
}

// jsonTypeName names a Go type for a reader who sees only the JSON.
func jsonTypeName(t reflect.Type) string {
	switch t.Kind() {
	case reflect.Pointer:
		return jsonTypeName(t.Elem())
	case reflect.Struct, reflect.Map:
		return "object"
	case reflect.Slice, reflect.Array:
		return "array"
	}
	return t.Kind().String()
}
