package httpfront

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"strings"

	"github.com/quirelog/quire/status"
)

// Limits of a JSON request body. A JSON value can be as short as two bytes but takes far more memory once
// decoded, so the number of values is limited as well as the size.
const (
	maxObjectBytes  = 1 << 20
	maxObjectValues = 20_000
	maxObjectDepth  = 16
)

// decodeJSON decodes the body as one JSON object. It ignores Content-Type, because curl labels bodies as forms
// by default. An empty body counts as an empty object. Unknown and duplicate fields are rejected.
func (q *request) decodeJSON(into any) error {
	body, release, err := q.readBody(maxObjectBytes)
	if err != nil {
		return err
	}
	defer release()
	if len(bytes.TrimSpace(body)) == 0 {
		return nil
	}
	values := 0
	if err := checkJSON(json.NewDecoder(bytes.NewReader(body)), 1, &values); err != nil {
		return invalid("invalid request body: %w", err)
	}
	dec := json.NewDecoder(bytes.NewReader(body))
	dec.DisallowUnknownFields()
	if err = dec.Decode(into); err == nil {
		if _, more := dec.Token(); !errors.Is(more, io.EOF) {
			err = errors.New("expected a single JSON value")
		}
	}
	if wrong := (*json.UnmarshalTypeError)(nil); errors.As(err, &wrong) && wrong.Field != "" {
		err = fmt.Errorf("field %q must be %s, got %s", wrong.Field, kindOf(wrong.Type), wrong.Value)
	}
	if err != nil {
		return invalid("invalid request body: %w", err)
	}
	return nil
}

func kindOf(t reflect.Type) string {
	switch t.Kind() {
	case reflect.String:
		return "a string"
	case reflect.Slice:
		return "a list"
	case reflect.Map, reflect.Struct:
		return "an object"
	}
	return "a number"
}

// checkJSON returns an error if the next JSON value exceeds the limits, or if one of its objects repeats a
// field, ignoring case. encoding/json would silently keep the last one. The values argument is the running
// count of JSON values in the body.
func checkJSON(dec *json.Decoder, depth int, values *int) error {
	if *values++; *values > maxObjectValues || depth > maxObjectDepth {
		return fmt.Errorf("it exceeds the limit of %d values or %d levels of nesting", maxObjectValues, maxObjectDepth)
	}
	t, err := dec.Token()
	if err != nil {
		return err
	}
	open, _ := t.(json.Delim)
	seen := map[string]bool{}
	for open != 0 && dec.More() {
		if open == '{' {
			name, err := dec.Token()
			if err != nil {
				return err
			}
			folded := strings.ToLower(name.(string))
			if seen[folded] {
				return fmt.Errorf("duplicate field %q", name)
			}
			seen[folded] = true
		}
		if err := checkJSON(dec, depth+1, values); err != nil {
			return err
		}
	}
	if open != 0 {
		_, err = dec.Token()
	}
	return err
}

// writeJSON marshals a value and sends it as the response.
func (q *request) writeJSON(answer any) error {
	body, err := json.Marshal(answer)
	if err != nil {
		return status.New(status.Internal, "%w", err)
	}
	return q.writeJSONBytes(append(body, '\n'))
}

// list sends a paginated listing as JSON Lines, calling the given function for each page. It holds one page in
// memory at a time.
func list[T any](q *request, next func() (page []T, more bool, err error)) error {
	q.w.Header().Set("Content-Type", linesType)
	q.w.Header().Set("Cache-Control", "no-store")
	out := newLineWriter(q.w)
	defer out.release()
	for {
		page, more, err := next()
		if err != nil {
			return err
		}
		for _, item := range page {
			line, err := json.Marshal(item)
			if err != nil {
				return status.New(status.Internal, "%w", err)
			}
			out.buf = append(out.buf, line...)
			out.endLine()
		}
		if !more || out.err != nil {
			return out.flush()
		}
	}
}

// fromJSONNames converts setting names from the snake_case used in JSON to the broker's kebab-case.
func fromJSONNames(values map[string]string) map[string]string {
	out := make(map[string]string, len(values))
	for name, value := range values {
		out[strings.ReplaceAll(name, "_", "-")] = value
	}
	return out
}
